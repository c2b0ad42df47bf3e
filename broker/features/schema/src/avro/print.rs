//! Prints a schema in the form of Java's `Schema.toString`, so that the spellings of different clients become equal.
//!
//! Unlike the Parsing Canonical Form, this form keeps defaults, aliases, documentation and custom attributes.

use super::{Type, is_definition, qualify, split};
use crate::document::Json;

/// Prints a valid schema. `is_sorted` also sorts aliases and custom attributes.
pub(crate) fn print(json: &Json<'_>, is_sorted: bool) -> String {
    Printer { is_sorted, namespace: "" }.schema(json)
}

#[derive(Clone, Copy)]
struct Printer<'a> {
    is_sorted: bool,
    namespace: &'a str,
}

/// A key and its printed value. `None` omits the attribute.
type Attribute<'a> = (&'a str, Option<String>);

impl Printer<'_> {
    fn schema(self, json: &Json<'_>) -> String {
        if let Some(branches) = json.as_array() {
            return list(branches.iter().map(|branch| self.schema(branch)).collect());
        }
        let kind = json.as_str().or(json.text("type")).unwrap_or_default();
        let mut first = vec![("type", Some(quote(self.relative(kind))))];
        let child = |key| (key, json.get(key).map(|child| self.schema(child)));
        match kind {
            _ if is_definition(json) => return self.definition(kind, json),
            "array" => first.push(child("items")),
            "map" => first.push(child("values")),
            _ if json.members().len() <= 1 => return quote(self.relative(kind)),
            _ => {}
        }
        self.object(json, first, Vec::new())
    }

    fn definition(self, kind: &str, json: &Json<'_>) -> String {
        let full = qualify(
            json.text("name").unwrap_or_default(),
            json.text("namespace").unwrap_or(self.namespace),
        );
        let (namespace, name) = split(&full);
        let inner = Printer { namespace, is_sorted: self.is_sorted };
        let mut first = vec![
            ("type", Some(quote(kind))),
            ("name", Some(quote(name))),
            ("namespace", (namespace != self.namespace).then(|| quote(namespace))),
            ("doc", json.text("doc").map(quote)),
        ];
        match kind {
            "fixed" => first.push(self.copy(json, "size")),
            "enum" => first.extend([self.copy(json, "symbols"), self.copy(json, "default")]),
            _ => {
                let fields = json.get("fields").and_then(Json::as_array).unwrap_or_default();
                first.push((
                    "fields",
                    Some(list(fields.iter().map(|field| inner.field(field)).collect())),
                ));
            }
        }
        self.object(json, first, vec![inner.aliases(json)])
    }

    fn field(self, json: &Json<'_>) -> String {
        let field_type = json.get("type").map(|child| self.schema(child));
        let default = match (field_type.as_deref(), json.get("default")) {
            // JavaScript prints 1.0 as 1.
            (Some("\"float\"" | "\"double\""), Some(Json::Number(number)))
                if number.float().is_finite() =>
            {
                ("default", Some(serde_json::Value::from(number.float()).to_string()))
            }
            _ => self.copy(json, "default"),
        };
        let first = vec![
            self.copy(json, "name"),
            ("type", field_type),
            ("doc", json.text("doc").map(quote)),
            default,
            ("order", json.text("order").filter(|order| *order != "ascending").map(quote)),
            Printer { namespace: "", ..self }.aliases(json),
        ];
        self.object(json, first, Vec::new())
    }

    fn aliases(self, json: &Json<'_>) -> Attribute<'static> {
        let aliases = json.get("aliases").and_then(Json::as_strings).unwrap_or_default();
        let mut aliases: Vec<_> = aliases.iter().map(|alias| quote(self.relative(alias))).collect();
        if self.is_sorted {
            aliases.sort_unstable();
        }
        ("aliases", (!aliases.is_empty()).then(|| list(aliases)))
    }

    /// Removes the current namespace from a name, unless the rest would denote a built-in type.
    fn relative(self, name: &str) -> &str {
        let (namespace, simple) = split(name);
        let is_reserved = Type::primitive(simple, &Json::Null).is_some()
            || matches!(simple, "array" | "map" | "record" | "error" | "enum" | "fixed");
        if namespace == self.namespace && !is_reserved { simple } else { name }
    }

    fn copy(self, json: &Json<'_>, key: &'static str) -> Attribute<'static> {
        (key, json.get(key).map(|value| value.print(self.is_sorted)))
    }

    /// Prints `first`, the other attributes of `json`, and `last`.
    fn object(
        self,
        json: &Json<'_>,
        first: Vec<Attribute<'_>>,
        last: Vec<Attribute<'_>>,
    ) -> String {
        let mut custom = json.ordered_members(self.is_sorted);
        custom.retain(|member| first.iter().chain(&last).all(|(key, _)| *key != member.key));
        let custom =
            custom.iter().map(|member| (&*member.key, Some(member.value.print(self.is_sorted))));
        let all = first.into_iter().chain(custom).chain(last);
        let all: Vec<_> =
            all.filter_map(|(key, value)| Some(format!("{}:{}", quote(key), value?))).collect();
        format!("{{{}}}", all.join(","))
    }
}

fn quote(text: &str) -> String {
    Json::String(text.into()).print(false)
}

fn list(items: Vec<String>) -> String {
    format!("[{}]", items.join(","))
}
