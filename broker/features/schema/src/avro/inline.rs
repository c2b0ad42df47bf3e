//! Replaces the names from referenced schemas with their definitions, as Java's serializer does.
//!
//! Definitions are moved and never copied, so the result is not larger than the documents.

use std::collections::BTreeMap;

use super::{Type, is_definition, qualify, split};
use crate::document::Json;

/// The deepest nesting of types in the result. A chain of references can be much deeper than any document.
const DEPTH_MAX: usize = 128;

/// The definitions by their full name. They refer to each other by name. A value is `None` while its fields are visited.
type Definitions<'a> = BTreeMap<String, Option<Json<'a>>>;

/// Returns the last of these valid schemas, with each type defined where it is first used.
///
/// Returns `None` if a name has different definitions, or if the result is too deep.
pub(crate) fn inline(mut documents: Vec<Json<'_>>) -> Option<Json<'_>> {
    let mut definitions = Definitions::new();
    for document in &mut documents {
        extract(document, "", &mut definitions)?;
    }
    let mut root = documents.pop()?;
    insert(&mut root, 0, &mut definitions)?;
    Some(root)
}

/// Replaces each named type with its full name.
fn extract<'a>(json: &mut Json<'a>, namespace: &str, found: &mut Definitions<'a>) -> Option<()> {
    if is_definition(json) {
        let full = qualify(json.text("name")?, json.text("namespace").unwrap_or(namespace));
        let earlier = found.insert(full.clone(), None).flatten();
        for child in children(json) {
            extract(child, split(&full).0, found)?;
        }
        // The dot keeps a type without a namespace from inheriting one.
        let name = if full.contains('.') { full.clone() } else { format!(".{full}") };
        *member(json, "name")? = Json::String(name.into());
        let definition = std::mem::replace(json, Json::String(full.clone().into()));
        if earlier.is_some_and(|it| super::print(&it, true) != super::print(&definition, true)) {
            return None;
        }
        found.insert(full, Some(definition));
    } else if let Some(name) = json.as_str().or(json.text("type"))
        && !matches!(name, "array" | "map")
    {
        if Type::primitive(name, &Json::Null).is_none() {
            let full = Some(qualify(name, namespace)).filter(|full| found.contains_key(full));
            let full = full.unwrap_or_else(|| name.to_owned());
            *json = Json::String(full.into());
        }
    } else {
        for child in children(json) {
            extract(child, namespace, found)?;
        }
    }
    Some(())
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
