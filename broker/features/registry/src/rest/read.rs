//! Finds and lists versions. Results contain only the subjects that the caller may read.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use super::access::Caller;
use super::route::{Action, Rendering, Route};
use crate::decide;
use crate::error::{Result, fail};
use crate::records::{KeyType, parse_guid};
use crate::store::{Content, Store, Version};
use crate::subject::{self, DEFAULT_CONTEXT};

const LIST_BYTES_MAX: usize = 32 << 20;

/// The prefix that selects subjects in all contexts.
const ANY_CONTEXT: &str = ":*:";

type Versions<'a> = Box<dyn Iterator<Item = &'a Arc<Version>> + 'a>;

/// An authorized request and the snapshot that it reads.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub store: &'a Store,
    pub caller: &'a Caller<'a>,
    pub route: &'a Route<'a>,
}

impl<'a> Reader<'a> {
    /// Returns the version in the path.
    pub(super) fn version(self) -> Result<&'a Arc<Version>> {
        decide::version(
            self.store,
            &self.route.subject,
            self.route.version()?,
            self.route.flag("deleted"),
        )
    }

    /// Returns the first readable version with the ID or GUID in the path.
    pub(super) fn identified(self) -> Result<&'a Arc<Version>> {
        let id = self.route.argument;
        let principal = self.caller.principal;
        match self.with_identifier().find(|v| self.caller.may_read(&v.subject)) {
            Some(version) => Ok(version),
            None if self.with_identifier().next().is_none() => {
                fail!(SCHEMA_NOT_FOUND, "Schema {id} not found")
            }
            None => fail!(
                FORBIDDEN,
                "{principal} needs the permission Read or Write on a topic that uses schema {id}."
            ),
        }
    }

    fn with_identifier(self) -> Versions<'a> {
        let Self { store, route, .. } = self;
        if matches!(route.action, Action::ByGuid | Action::IdsByGuid) {
            return Box::new(
                parse_guid(route.argument).into_iter().flat_map(move |guid| store.with_guid(guid)),
            );
        }
        let Ok(id) = route.argument.parse::<i32>() else { return Box::new(std::iter::empty()) };
        let hint =
            subject::qualify(route.context(), &route.parameter("subject").unwrap_or_default());
        let (mut context, name) = subject::split(&hint);
        // A deserializer knows the subject, but not necessarily its context.
        if context == DEFAULT_CONTEXT
            && !name.is_empty()
            && store.find_id(name, id).is_none()
            && let Some(other) = store.with_id(id).find(|v| subject::split(&v.subject).1 == name)
        {
            context = other.context();
        }
        let context = context.to_owned();
        Box::new(store.with_id(id).filter(move |v| v.context() == context))
    }

    /// Lists the subjects, versions or IDs of the schema in the path.
    pub(super) fn usages(self) -> Result<String> {
        self.identified()?;
        let mut versions = self.visible(&mut self.with_identifier());
        match self.route.action {
            Action::SubjectsById => self.subjects(versions),
            Action::IdsByGuid => {
                let mut seen = BTreeSet::new();
                versions.retain(|&v| seen.insert((v.context(), v.id)));
                self.page(&versions, &|v| json!({ "context": v.context(), "id": v.id }))
            }
            _ => self.page(&versions, &|v| json!({ "subject": &*v.subject, "version": v.version })),
        }
    }

    pub(super) fn referenced_by(self) -> Result<String> {
        let target = decide::version(self.store, &self.route.subject, self.route.version()?, true)?;
        let mut versions = self.visible(&mut self.store.referrers(target));
        let mut seen = BTreeSet::new();
        versions.retain(|&v| seen.insert((v.context(), v.id)));
        self.page(&versions, &|v| json!(v.id))
    }

    pub(super) fn version_numbers(self) -> Result<String> {
        let deleted = self.route.flag("deleted") || self.route.flag("deletedOnly");
        let versions = decide::versions(self.store, &self.route.subject, deleted)?;
        let sign = if self.route.flag("deletedAsNegative") { -1 } else { 1 };
        let number = |v: &Version| json!(i64::from(v.version) * if v.deleted { sign } else { 1 });
        self.page(&self.visible(&mut versions.into_iter()), &number)
    }

    /// Lists the subjects or schemas that `subjectPrefix` selects. By default, subjects are listed for all contexts.
    pub(super) fn search(self) -> Result<String> {
        let Self { store, route, .. } = self;
        let lists_subjects = route.action == Action::Subjects;
        let default = if lists_subjects && route.subject.is_empty() { ANY_CONTEXT } else { "" };
        let prefix = route.parameter("subjectPrefix").unwrap_or_else(|| default.to_owned());
        let qualified = subject::qualify(route.context(), &prefix);
        let context = subject::split(&qualified).0;
        let mut versions = match prefix.strip_prefix(ANY_CONTEXT) {
            Some(name) => self.visible(
                &mut store
                    .with_prefix("")
                    .filter(|v| subject::split(&v.subject).1.starts_with(name)),
            ),
            None => {
                self.visible(&mut store.with_prefix(&qualified).filter(|v| v.context() == context))
            }
        };
        if lists_subjects {
            return self.subjects(versions);
        }
        if route.flag("latestOnly") {
            versions = versions
                .chunk_by(|a, b| a.subject == b.subject)
                .filter_map(|all| all.last().copied())
                .collect();
        }
        self.page(&versions, &Version::to_json)
    }

    pub(super) fn contexts(self) -> Result<String> {
        let readable = self.store.with_prefix(":.").filter(|v| self.caller.may_read(&v.subject));
        let contexts: BTreeSet<&str> =
            readable.map(|v| v.context()).chain([DEFAULT_CONTEXT]).collect();
        let prefix = self.route.parameter("contextPrefix").unwrap_or_default();
        let contexts: Vec<_> = contexts.into_iter().filter(|it| it.starts_with(&prefix)).collect();
        self.page(&contexts, &|context| json!(context))
    }

    /// Returns the newest version whose metadata has the properties in the query.
    pub(super) fn by_metadata(self) -> Result<&'a Arc<Version>> {
        let Self { store, route, .. } = self;
        let keys = route.parameters("key");
        let values = route.parameters("value");
        let versions = decide::versions(store, &route.subject, route.flag("deleted"))?;
        let found = versions.into_iter().rfind(|v| {
            let metadata = v.content.metadata.value();
            keys.iter().zip(&values).all(|(key, value)| metadata["properties"][key] == *value)
        });
        let Some(version) = found else {
            fail!(SCHEMA_NOT_FOUND, "No version of subject '{}' has this metadata.", route.subject);
        };
        Ok(version)
    }

    pub(super) fn setting(self, kind: KeyType) -> Result<Value> {
        let scope = self.route.subject.as_str();
        let effective = self.store.effective(kind, scope);
        if subject::topic(scope).is_none() || self.route.flag("defaultToGlobal") {
            return Ok(effective);
        }
        match (self.store.setting(kind, scope), kind) {
            (Some(mut config), KeyType::Config) => {
                config["compatibilityLevel"] = effective["compatibilityLevel"].clone();
                Ok(config)
            }
            (Some(mode), _) => Ok(mode),
            (None, KeyType::Config) => {
                fail!(NO_SUBJECT_CONFIG, "Subject '{scope}' has no compatibility level of its own.")
            }
            (None, _) => fail!(NO_SUBJECT_MODE, "Subject '{scope}' has no mode of its own."),
        }
    }

    /// Returns the schema in the requested format.
    pub(super) fn text(self, version: &Version) -> Result<String> {
        match self.route.rendering().filter(|it| it.applies_to(&version.content)) {
            Some(rendering) => {
                self.authorize(rendering, version.context(), &version.content)?;
                rendering.apply(self.store.parsed(version)?.as_ref())
            }
            None => Ok(version.content.text.clone()),
        }
    }

    /// Requires the permission to read each direct or indirect reference that `rendering` includes.
    pub(super) fn authorize(
        self,
        rendering: Rendering,
        context: &str,
        content: &Content,
    ) -> Result<()> {
        if !matches!(rendering, Rendering::Resolved) {
            return Ok(());
        }
        let mut seen = BTreeSet::new();
        let mut pending = vec![(context, content)];
        while let Some((context, content)) = pending.pop() {
            for reference in &content.references {
                self.caller.require_read(&subject::qualify(context, &reference.subject))?;
                let target = self.store.referenced(context, reference)?;
                if seen.insert((&*target.subject, target.version)) {
                    pending.push((target.context(), &*target.content));
                }
            }
        }
        Ok(())
    }

    pub(super) fn show(self, version: &Version) -> Result<Value> {
        let mut json = version.to_json();
        if self.route.rendering().is_some() {
            json["schema"] = Value::String(self.text(version)?);
        }
        if self.route.has("referenceFormat", "qualified") {
            let mut references = version.content.references.clone();
            for reference in &mut references {
                reference.subject = subject::qualify(version.context(), &reference.subject);
            }
            json["references"] = json!(references);
        }
        if self.route.flag("fetchMaxId") {
            json["maxId"] = json!(self.store.max_id());
        }
        Ok(json)
    }

    fn subjects(self, mut versions: Vec<&Version>) -> Result<String> {
        versions.dedup_by(|a, b| a.subject == b.subject);
        if self.route.flag("deletedOnly") {
            versions.retain(|v| self.store.latest(&v.subject).is_none());
        }
        self.page(&versions, &|v| json!(&*v.subject))
    }

    fn visible<'v>(self, versions: &mut dyn Iterator<Item = &'v Arc<Version>>) -> Vec<&'v Version> {
        let deleted = self.route.flag("deleted");
        let only = self.route.flag("deletedOnly");
        let selected = versions.filter(|v| if v.deleted { deleted || only } else { !only });
        selected.filter(|v| self.caller.may_read(&v.subject)).map(|v| &**v).collect()
    }

    /// Returns the JSON array of the items that `offset` and `limit` select. A limit below 1 selects all.
    fn page<T: ?Sized>(self, items: &[&T], item: &dyn Fn(&T) -> Value) -> Result<String> {
        let number = |name: &str| self.route.parameter(name)?.parse::<usize>().ok();
        let offset = number("offset").unwrap_or(0);
        let limit = number("limit").filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let mut list = String::from("[");
        for entry in items.iter().copied().skip(offset).take(limit) {
            if list.len() > 1 {
                list.push(',');
            }
            list.push_str(&item(entry).to_string());
            if list.len() > LIST_BYTES_MAX {
                fail!(
                    TOO_LARGE,
                    "The list has more than {LIST_BYTES_MAX} bytes. Request it in parts with 'offset' and 'limit'."
                );
            }
        }
        list.push(']');
        Ok(list)
    }
}
