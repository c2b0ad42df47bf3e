//! Resolves `$ref` within a schema and its registered references. Nothing is ever fetched.

use std::collections::BTreeMap;
use std::ptr;
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use url::Url;

use crate::document::Json;
use crate::{Budget, SchemaError, check_name};

/// The base for documents without an absolute `$id`.
const BASE: &str = "schema://registry/";

/// The draft of a document without a known `$schema`, as in Confluent's serializers.
const DEFAULT_DRAFT: u16 = 7;

const DRAFTS: [(&str, u16); 5] =
    [("draft-04", 4), ("draft-06", 6), ("draft-07", 7), ("2019-09", 2019), ("2020-12", 2020)];

/// Identifies a value within the documents.
pub(super) type Address<'a> = *const Json<'a>;

/// A document, or a subschema with its own `$id`.
struct Resource<'a> {
    url: Url,
    root: &'a Json<'a>,
    draft: u16,
}

#[derive(Default)]
pub(super) struct Resolver<'a> {
    /// The resources by URL, and the documents also by the name of their reference.
    roots: BTreeMap<String, &'a Json<'a>>,
    anchors: BTreeMap<(Address<'a>, String), &'a Json<'a>>,
    /// The resource that contains each object.
    owners: BTreeMap<Address<'a>, Rc<Resource<'a>>>,
}

impl<'a> Resolver<'a> {
    pub(super) fn add(
        &mut self,
        name: &str,
        root: &'a Json<'a>,
        budget: &mut Budget,
    ) -> Result<(), SchemaError> {
        let url = Url::parse(BASE).and_then(|base| base.join(name));
        let url = url.map_err(|_| SchemaError::attribute("name", name.to_owned()))?;
        self.roots.extend([(check_name(name)?.to_owned(), root), (url.to_string(), root)]);
        let draft = declared_draft(root).unwrap_or(DEFAULT_DRAFT);
        self.scan(root, Rc::new(Resource { url, root, draft }), budget)
    }

    fn scan(
        &mut self,
        json: &'a Json<'a>,
        mut owner: Rc<Resource<'a>>,
        budget: &mut Budget,
    ) -> Result<(), SchemaError> {
        let Json::Object(members) = json else {
            return json
                .as_array()
                .unwrap_or_default()
                .iter()
                .try_for_each(|item| self.scan(item, owner.clone(), budget));
        };
        let draft = declared_draft(json).unwrap_or(owner.draft);
        let is_ignored = draft <= 7 && json.get("$ref").is_some() && !ptr::eq(json, owner.root);
        let id = json.text(if draft == 4 { "id" } else { "$id" }).filter(|_| !is_ignored);
        let (location, fragment) = split(id.unwrap_or_default());
        if !location.is_empty() {
            let url = owner
                .url
                .join(location)
                .map_err(|_| SchemaError::attribute("$id", json.print(false)))?;
            budget.charge(size_of::<Resource<'_>>() + 2 * check_name(url.as_str())?.len())?;
            self.roots.insert(url.to_string(), json);
            owner = Rc::new(Resource { url, root: json, draft });
        }
        let anchors = [Some(fragment), json.text("$anchor"), json.text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            self.anchors.insert((ptr::from_ref(owner.root), anchor.to_owned()), json);
        }
        for member in members {
            match &*member.key {
                "const" | "default" | "enum" | "examples" => {}
                "$defs" | "definitions" | "dependencies" | "dependentSchemas"
                | "patternProperties" | "properties" => {
                    for named in member.value.members() {
                        self.scan(&named.value, owner.clone(), budget)?;
                    }
                }
                _ => self.scan(&member.value, owner.clone(), budget)?,
            }
        }
        self.owners.insert(json, owner);
        Ok(())
    }

    /// Returns the number or year of the draft that applies to a subschema.
    pub(super) fn draft(&self, json: Address<'a>) -> u16 {
        self.owners.get(&json).map_or(DEFAULT_DRAFT, |owner| owner.draft)
    }

    /// Returns the target of a reference in the subschema `from`.
    pub(super) fn resolve(&self, from: Address<'a>, reference: &str) -> Option<&'a Json<'a>> {
        let owner = self.owners.get(&from)?;
        let (location, fragment) = split(reference);
        let root = if location.is_empty() {
            owner.root
        } else {
            let absolute =
                owner.url.join(location).ok().and_then(|url| self.roots.get(url.as_str()));
            *absolute.or(self.roots.get(location)).or(self.roots.get(reference))?
        };
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self.anchors.get(&(ptr::from_ref(root), fragment.into_owned())).copied();
        }
        fragment.split('/').skip(1).try_fold(root, |json, token| match json {
            Json::Array(items) => items.get(token.parse::<usize>().ok()?),
            _ => json.get(&token.replace("~1", "/").replace("~0", "~")),
        })
    }

    /// Returns the subschema of the main document `root` that overrides the target of a dynamic reference.
    ///
    /// Overrides in other resources are not considered, because they depend on the path to the reference.
    pub(super) fn dynamic_override(
        &self,
        root: &'a Json<'a>,
        reference: &str,
        target: &Json<'_>,
    ) -> Option<&'a Json<'a>> {
        let (_, anchor) = split(reference);
        let is_dynamic = |json: &Json<'_>| {
            json.text("$dynamicAnchor") == Some(anchor)
                || matches!(json.get("$recursiveAnchor"), Some(Json::Bool(true)))
        };
        self.resolve(root, &format!("#{anchor}"))
            .filter(|outer| is_dynamic(target) && is_dynamic(outer))
    }
}

fn declared_draft(json: &Json<'_>) -> Option<u16> {
    let url = json.text("$schema")?;
    DRAFTS.iter().find(|(name, _)| url.contains(name)).map(|(_, draft)| *draft)
}

fn split(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}
