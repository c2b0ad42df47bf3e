//! Copies another registry with its IDs, versions and configs. A repeated copy adds the missing versions.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use broker_client::cluster::ClusterError;
use broker_schema::FetchError;
use broker_schema::source::{Source, escape, get_existing, get_json};
use protocol_codec::ErrorCode;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::{config_path, optional, parse};

/// The fields of a version that a registration accepts.
const FIELDS: [&str; 8] =
    ["id", "guid", "version", "schema", "schemaType", "references", "metadata", "ruleSet"];

/// The number of versions that one request lists, unless they exceed the size limit of a response.
const PAGE_VERSIONS: usize = 1024;

/// The number of versions that one request lists from a source, whose responses have a small size limit.
const SOURCE_PAGE_VERSIONS: usize = 8;

/// The request body of each config by its path.
type Configs = BTreeMap<String, Map<String, Value>>;

/// A registry that receives a copy.
pub trait Destination {
    /// Sends a request for a path without the leading slash, and blocks. `body` is null if there is none.
    ///
    /// # Errors
    /// The request fails. See also [`super::response_body`].
    fn send(&self, method: &str, path: &str, body: &Value) -> Result<String, ClusterError>;
}

/// The contents of a registry.
#[derive(Debug, Default)]
pub struct Export {
    subjects: BTreeSet<String>,
    /// Each version follows those that it references. Old records still need the soft-deleted ones.
    versions: Vec<Version>,
    configs: Configs,
    /// The subjects whose own mode is READONLY. The global mode is not copied, because operators set it to migrate.
    read_only: BTreeSet<String>,
}

#[derive(Debug)]
struct Version {
    subject: String,
    number: i64,
    is_deleted: bool,
    body: Value,
}

impl Export {
    /// Reads all subjects. It blocks.
    ///
    /// # Errors
    /// A request fails.
    pub fn read(source: &dyn Source) -> Result<Self, FetchError> {
        let mut export = Self::default();
        // A registry without contexts takes the wildcard literally.
        for path in ["subjects?deleted=true", "subjects?deleted=true&subjectPrefix=:*:"] {
            export.subjects.extend(all_subjects(source, path)?);
        }
        let subjects = export.subjects.iter().map(String::as_str);
        let contexts: HashSet<&str> = subjects.clone().filter_map(context_prefix).collect();
        for scope in subjects.chain(contexts).map(Some).chain([None]) {
            let path = config_path(scope);
            if let Some(mut config) = get_json::<Map<String, Value>>(source, &path)? {
                if let Some(level) = config.remove("compatibilityLevel") {
                    config.insert("compatibility".to_owned(), level);
                }
                export.configs.insert(path, config);
            }
        }
        let mut versions = Vec::new();
        for subject in &export.subjects {
            let mode: Option<Value> = get_json(source, &format!("mode/{}", escape(subject)))?;
            if mode.is_some_and(|mode| mode["mode"] == "READONLY") {
                export.read_only.insert(subject.clone());
            }
            let config = export.configs.get(&config_path(Some(subject.as_str())));
            let alias = config.and_then(|config| config.get("alias")?.as_str());
            versions.extend(if alias.is_some_and(|alias| !alias.is_empty()) {
                versions_behind_alias(source, subject)?
            } else {
                versions_of(source, subject)?
            });
        }
        export.versions = in_dependency_order(versions);
        Ok(export)
    }

    /// Returns the number of subjects and the number of versions.
    pub fn counts(&self) -> (usize, usize) {
        (self.subjects.len(), self.versions.len())
    }

    /// Returns the subjects that an import writes or references.
    pub fn used_subjects(&self) -> BTreeSet<String> {
        let referenced = self.versions.iter().flat_map(Version::references);
        referenced.map(|(subject, _)| subject).chain(self.subjects.iter().cloned()).collect()
    }

    /// Returns the subject and the ID of each version.
    pub fn ids(&self) -> impl Iterator<Item = (&str, i32)> {
        self.versions.iter().filter_map(|version| {
            Some((version.subject.as_str(), i32::try_from(version.body["id"].as_i64()?).ok()?))
        })
    }

    /// Removes the fields of configs that `scratch` rejects, and describes them. This changes the config of `scratch`.
    pub fn remove_rejected_settings(&mut self, scratch: &dyn Destination) -> Vec<String> {
        let mut removed = Vec::new();
        for (path, config) in &mut self.configs {
            config.retain(|name, value| {
                let result = scratch.send("PUT", "config", &json!({ name: value }));
                if let Err(error) = &result {
                    removed.push(format!("{name} in /{path} is not copied: {error}"));
                }
                result.is_ok()
            });
        }
        removed
    }

    /// Writes everything, and reads the versions again. The subjects are in IMPORT mode in the meantime.
    ///
    /// Returns a description of everything that `to` has rejected or lacks, such as a version whose ID belongs to another
    /// schema.
    ///
    /// # Errors
    /// A request fails for another reason.
    pub fn import(&self, to: &dyn Destination) -> Result<Vec<String>, ClusterError> {
        let mut writer = Writer { to, modes: Vec::new(), problems: Vec::new() };
        let mut result = self.write(&mut writer);
        for (path, mode) in &writer.modes {
            let restored = match mode {
                Some(mode) => to.send("PUT", path, mode),
                None => to.send("DELETE", path, &Value::Null),
            };
            result = result.and(optional(restored).map(drop));
        }
        result?;
        if writer.problems.is_empty() { self.differences(to) } else { Ok(writer.problems) }
    }

    /// Describes the versions of `scratch` whose ID this registry lacks, or has given to another schema. This adds
    /// versions to `scratch`, which compares the schemas by their structure.
    ///
    /// # Errors
    /// A request fails.
    pub fn lacks(&self, scratch: &dyn Destination) -> Result<Vec<String>, ClusterError> {
        let ids: HashSet<_> =
            self.ids().map(|(subject, id)| (Some(subject), Some(i64::from(id)))).collect();
        let mut writer = Writer { to: scratch, modes: Vec::new(), problems: Vec::new() };
        for version in stored_versions(scratch)? {
            let subject = &version["subject"];
            let id = &version["id"];
            if !ids.contains(&(subject.as_str(), id.as_i64())) {
                writer.problems.push(format!("ID {id} of the subject {subject} is missing"));
            }
        }
        self.write_versions(&mut writer)?;
        Ok(writer.problems)
    }

    fn write_versions(&self, writer: &mut Writer<'_>) -> Result<(), ClusterError> {
        let import = json!({"mode": "IMPORT"});
        for subject in &self.subjects {
            let path = format!("mode/{}", escape(subject));
            // An interrupted copy leaves IMPORT behind, which must not be restored.
            let earlier = optional(get::<Value>(writer.to, &path))?.filter(|mode| *mode != import);
            if writer.change(subject, "PUT", &format!("{path}?force=true"), &import)? {
                let copied = self.read_only.contains(subject).then(|| json!({"mode": "READONLY"}));
                writer.modes.push((path, copied.or(earlier)));
            }
        }
        for version in &self.versions {
            let path = format!("subjects/{}/versions", escape(&version.subject));
            writer.change(&version.name(), "POST", &path, &version.body)?;
        }
        Ok(())
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), ClusterError> {
        self.write_versions(writer)?;
        // A rejected version may have the number of another schema, which must not be deleted.
        if !writer.problems.is_empty() {
            return Ok(());
        }
        for version in self.versions.iter().rev().filter(|version| version.is_deleted) {
            let path = format!("subjects/{}/versions/{}", escape(&version.subject), version.number);
            optional(writer.change(&version.name(), "DELETE", &path, &Value::Null))?;
        }
        for (path, config) in self.configs_for(writer.to)? {
            if !config.is_empty() {
                writer.change(&format!("/{path}"), "PUT", &path, &Value::Object(config))?;
            }
        }
        Ok(())
    }

    /// Returns configs that affect no other subject. If there are any, each copied subject gets its inherited config as its
    /// own.
    fn configs_for(&self, to: &dyn Destination) -> Result<Configs, ClusterError> {
        let existing: Vec<String> = get(to, "subjects?subjectPrefix=:*:&deleted=true")?;
        if existing.iter().all(|subject| self.subjects.contains(subject)) {
            return Ok(self.configs.clone());
        }
        let mut configs = Configs::new();
        for subject in &self.subjects {
            let own = Some(subject.as_str());
            let config = configs.entry(config_path(own)).or_default();
            for scope in [None, context_prefix(subject), own] {
                config.extend(self.configs.get(&config_path(scope)).cloned().unwrap_or_default());
            }
        }
        Ok(configs)
    }

    /// Describes the versions that `to` does not have with the same ID and state. The import has compared their schemas.
    fn differences(&self, to: &dyn Destination) -> Result<Vec<String>, ClusterError> {
        let stored = stored_versions(to)?;
        let stored: HashMap<_, _> = stored
            .iter()
            .map(|it| ((it["subject"].as_str(), it["version"].as_i64()), it))
            .collect();
        let mut differences = Vec::new();
        for version in &self.versions {
            let copy = stored.get(&(Some(version.subject.as_str()), Some(version.number)));
            let difference = match copy.filter(|copy| copy["id"] == version.body["id"]) {
                Some(copy) if copy["deleted"] == version.is_deleted => continue,
                Some(_) if version.is_deleted => "is soft-deleted only in the source",
                Some(_) => "is soft-deleted only in this cluster; delete it permanently to copy it",
                None => "is missing in this cluster",
            };
            differences.push(format!("{} {difference}", version.name()));
        }
        Ok(differences)
    }
}

/// The progress of an import.
struct Writer<'a> {
    to: &'a dyn Destination,
    /// The path and the final value of each mode that has been changed.
    modes: Vec<(String, Option<Value>)>,
    problems: Vec<String>,
}

impl Writer<'_> {
    /// Returns whether a change of the object `name` was accepted, and otherwise records the reason.
    fn change(
        &mut self,
        name: &str,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<bool, ClusterError> {
        match self.to.send(method, path, body).map_err(|error| error.with_context(&name)) {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::InvalidRequest | ErrorCode::TopicAuthorizationFailed)
                ) =>
            {
                self.problems.push(error.to_string());
                Ok(false)
            }
            result => result.map(|_| true),
        }
    }
}

fn get<T: DeserializeOwned>(from: &dyn Destination, path: &str) -> Result<T, ClusterError> {
    parse(path, &from.send("GET", path, &Value::Null)?)
}

/// Returns all versions that the user may read, including the soft-deleted ones.
///
/// # Errors
/// A request fails.
pub fn stored_versions(from: &dyn Destination) -> Result<Vec<Value>, ClusterError> {
    let mut versions = Vec::new();
    let mut limit = PAGE_VERSIONS;
    loop {
        let offset = versions.len();
        let path = format!("schemas?subjectPrefix=:*:&deleted=true&offset={offset}&limit={limit}");
        match get::<Vec<Value>>(from, &path) {
            Ok(page) if page.is_empty() => return Ok(versions),
            Ok(page) => versions.extend(page),
            Err(error) if limit > 1 && error.code() == Some(ErrorCode::InvalidRequest) => {
                limit /= 2
            }
            Err(error) => return Err(error),
        }
    }
}

/// Reads all pages of a list of subjects. Confluent's registry limits its length, and Karapace ignores the offset.
fn all_subjects(source: &dyn Source, path: &str) -> Result<BTreeSet<String>, FetchError> {
    let mut subjects = BTreeSet::new();
    loop {
        let offset = subjects.len();
        subjects.extend(get_existing::<Vec<String>>(source, &format!("{path}&offset={offset}"))?);
        if subjects.len() == offset {
            return Ok(subjects);
        }
    }
}

fn versions_of(source: &dyn Source, subject: &str) -> Result<Vec<Version>, FetchError> {
    let path = format!("subjects/{}/versions", escape(subject));
    let all: Vec<i64> = get_existing(source, &format!("{path}?deleted=true"))?;
    let live: Vec<i64> = get_json(source, &path)?.unwrap_or_default();
    let mut versions = Vec::new();
    for number in all {
        let body: Map<String, Value> =
            get_existing(source, &format!("{path}/{number}?deleted=true"))?;
        if let Some(other) = body.get("subject").filter(|other| **other != subject) {
            return Err(FetchError::Request {
                url: source.name().to_owned(),
                reason: format!(
                    "version {number} of {subject} belongs to the subject {other}; remove the alias in the source"
                ),
            });
        }
        versions.push(Version::new(subject, number, !live.contains(&number), body));
    }
    Ok(versions)
}

/// Reads the own versions of a subject whose routes lead to another subject. Only the list of schemas shows them.
fn versions_behind_alias(source: &dyn Source, subject: &str) -> Result<Vec<Version>, FetchError> {
    let list = |deleted: bool| -> Result<BTreeMap<i64, Map<String, Value>>, FetchError> {
        let prefix = escape(subject);
        let mut seen = HashSet::new();
        let mut own = BTreeMap::new();
        loop {
            let offset = seen.len();
            let path = format!(
                "schemas?subjectPrefix={prefix}&deleted={deleted}&offset={offset}&limit={SOURCE_PAGE_VERSIONS}"
            );
            for body in get_existing::<Vec<Map<String, Value>>>(source, &path)? {
                let name = body.get("subject").and_then(Value::as_str);
                let number = body.get("version").and_then(Value::as_i64);
                seen.insert((name.map(str::to_owned), number));
                if let Some(number) = number.filter(|_| name == Some(subject)) {
                    own.insert(number, body);
                }
            }
            if seen.len() == offset {
                return Ok(own);
            }
        }
    };
    let all = list(true)?;
    let live = list(false)?;
    if all.is_empty() {
        return Err(FetchError::Request {
            url: source.name().to_owned(),
            reason: format!("the alias of {subject} hides its versions; remove it in the source"),
        });
    }
    let version = |(number, body)| Version::new(subject, number, !live.contains_key(&number), body);
    Ok(all.into_iter().map(version).collect())
}

/// Moves each version behind its references. Versions in a cycle come last.
fn in_dependency_order(mut pending: Vec<Version>) -> Vec<Version> {
    let mut ordered = Vec::new();
    loop {
        let missing: HashSet<(String, i64)> =
            pending.iter().map(|version| (version.subject.clone(), version.number)).collect();
        let count = ordered.len();
        ordered.extend(
            pending
                .extract_if(.., |version| !version.references().any(|key| missing.contains(&key))),
        );
        if ordered.len() == count {
            ordered.append(&mut pending);
            return ordered;
        }
    }
}

/// Returns the `:.NAME:` at the start of a subject.
fn context_prefix(subject: &str) -> Option<&str> {
    let (_, name) = subject.strip_prefix(":.")?.split_once(':')?;
    subject.strip_suffix(name)
}

impl Version {
    fn new(subject: &str, number: i64, is_deleted: bool, mut body: Map<String, Value>) -> Self {
        body.retain(|name, _| FIELDS.contains(&name.as_str()));
        Self { subject: subject.to_owned(), number, is_deleted, body: body.into() }
    }

    fn name(&self) -> String {
        format!("version {} of {}", self.number, self.subject)
    }

    /// Returns the subject and version of each reference. An unqualified subject is in this version's context.
    fn references(&self) -> impl Iterator<Item = (String, i64)> {
        let context = context_prefix(&self.subject);
        self.body["references"].as_array().into_iter().flatten().filter_map(move |reference| {
            let subject = reference["subject"].as_str()?;
            let subject = match context {
                Some(context) if !subject.starts_with(":.") => format!("{context}{subject}"),
                _ => subject.strip_prefix(":.:").unwrap_or(subject).to_owned(),
            };
            Some((subject, reference["version"].as_i64()?))
        })
    }
}
