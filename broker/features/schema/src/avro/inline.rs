//! Moves the definition of each named type to its first use, as Java's library does when it prints a schema.
//!
//! Definitions are moved and never copied, so the result is not larger than the documents.

use std::collections::BTreeMap;

use super::{Type, is_definition, qualify, split};
use crate::document::Json;
use crate::{SchemaError, ValueError};

/// The deepest nesting of types in the result. A chain of references can be much deeper than any document.
const DEPTH_MAX: usize = 128;

/// The definitions by their full name. They refer to each other by name. A value is `None` if only the name is known.
type Definitions<'a> = BTreeMap<String, Option<Json<'a>>>;

/// Returns the last of these valid schemas, with each type defined where it is first used.
///
/// Fails if a name has different definitions, or if the result is too deep.
pub(crate) fn inline(mut documents: Vec<Json<'_>>) -> Result<Json<'_>, SchemaError> {
    let root = documents.pop().unwrap_or(Json::Null);
    arrange(root, definitions(documents)?)
}

/// Like [`inline`], but the types of the other schemas remain names.
pub(crate) fn reorder(mut documents: Vec<Json<'_>>) -> Result<Json<'_>, SchemaError> {
    let root = documents.pop().unwrap_or(Json::Null);
    arrange(root, definitions(documents)?.into_keys().map(|name| (name, None)).collect())
}

fn definitions(documents: Vec<Json<'_>>) -> Result<Definitions<'_>, SchemaError> {
    let mut found = Definitions::new();
    for mut document in documents {
        extract(&mut document, "", &mut found)?;
    }
    Ok(found)
}

fn arrange<'a>(mut root: Json<'a>, mut known: Definitions<'a>) -> Result<Json<'a>, SchemaError> {
    extract(&mut root, "", &mut known)?;
    insert(&mut root, 0, &mut known).ok_or(ValueError::JsonTooDeep)?;
    Ok(root)
}

/// Replaces each named type with its full name.
fn extract<'a>(
    json: &mut Json<'a>,
    namespace: &str,
    found: &mut Definitions<'a>,
) -> Result<(), SchemaError> {
    if is_definition(json) {
        let name = json.text("name").unwrap_or_default();
        let full = qualify(name, json.text("namespace").unwrap_or(namespace));
        found.entry(full.clone()).or_default();
        for child in children(json) {
            extract(child, split(&full).0, found)?;
        }
        if let Some(name) = member(json, "name") {
            // The dot keeps a type without a namespace from inheriting one.
            let dot = if full.contains('.') { "" } else { "." };
            *name = Json::String(format!("{dot}{full}").into());
        }
        let definition = std::mem::replace(json, Json::String(full.clone().into()));
        let slot = found.entry(full.clone()).or_default();
        if slot.as_ref().is_some_and(|it| super::print(it, true) != super::print(&definition, true))
        {
            return Err(SchemaError::Repeated { kind: "type", name: full });
        }
        *slot = Some(definition);
    } else if let Some(name) = json.as_str().or(json.text("type"))
        && !matches!(name, "array" | "map")
    {
        if Type::primitive(name, &Json::Null).is_none() {
            let full = qualify(name, namespace);
            let is_bare = !found.contains_key(&full) && found.contains_key(name);
            *json = Json::String(if is_bare { name.to_owned() } else { full }.into());
        }
    } else {
        for child in children(json) {
            extract(child, namespace, found)?;
        }
    }
    Ok(())
}

fn insert<'a>(json: &mut Json<'a>, depth: usize, unused: &mut Definitions<'a>) -> Option<()> {
    if depth > DEPTH_MAX {
        return None;
    }
    if let Some(definition) = json.as_str().and_then(|name| unused.remove(name)).flatten() {
        *json = definition;
    }
    children(json).into_iter().try_for_each(|child| insert(child, depth + 1, unused))
}

/// Returns the types of the branches, items, values or fields.
fn children<'a, 'b>(json: &'b mut Json<'a>) -> Vec<&'b mut Json<'a>> {
    let key = match json.text("type") {
        Some("array") => "items",
        Some("map") => "values",
        Some("record" | "error") => "fields",
        _ => return items(json).iter_mut().collect(),
    };
    match member(json, key) {
        Some(fields) if key == "fields" => {
            items(fields).iter_mut().filter_map(|field| member(field, "type")).collect()
        }
        child => child.into_iter().collect(),
    }
}

fn items<'a, 'b>(json: &'b mut Json<'a>) -> &'b mut [Json<'a>] {
    if let Json::Array(items) = json { items } else { &mut [] }
}

fn member<'a, 'b>(json: &'b mut Json<'a>, key: &str) -> Option<&'b mut Json<'a>> {
    let Json::Object(members) = json else { return None };
    members.iter_mut().find(|member| member.key == key).map(|member| &mut member.value)
}
