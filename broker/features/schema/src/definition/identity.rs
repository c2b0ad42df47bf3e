//! Decides which schemas are the same, although serializers and registries print them differently.
//!
//! Everything that a reader can observe still counts, such as defaults, documentation, custom attributes and the indexes of
//! Protobuf messages.

use std::collections::BTreeSet;

use super::{Definition, Format, ParsedSchema, Texts};
use crate::document::{Json, Number};
use crate::proto_file::ProtoFile;
use crate::{Budget, SCHEMA_BYTES_MAX, avro};

impl ParsedSchema {
    /// Returns a text that is equal for two schemas of one format if they have the same structure.
    ///
    /// It does not depend on the order of keys or of Protobuf fields, on the notation of numbers, on the subjects of the
    /// references, or on whether an Avro type is referenced or inlined.
    pub fn identity(&self) -> String {
        match &*self.definition {
            Definition::Avro(_, texts) => match inlined(texts) {
                Some(root) => spelling(&avro::print(&root, true), Format::Avro),
                None => with_references(texts, Format::Avro),
            },
            Definition::Json(_, texts) => with_references(texts, Format::Json),
            Definition::Protobuf(file) => file.identity(),
        }
    }

    /// Returns any text without its layout, and JSON with sorted keys. It identifies a schema that cannot be parsed.
    pub fn spelling(text: &str) -> String {
        spelling(text, Format::Json)
    }

    /// Returns an Avro schema with the definitions from its references.
    ///
    /// Returns `None` for the other formats, if a name has several definitions, or if the result is nested too deeply.
    pub fn resolved(&self) -> Option<String> {
        let Definition::Avro(_, texts) = &*self.definition else { return None };
        Some(avro::print(&inlined(texts)?, false))
    }

    /// Returns a Protobuf descriptor as Karapace stores it, or `None` for the other formats. It lacks the services, the
    /// extensions, and the options of messages and fields, including the one that distinguishes a map.
    pub fn without_options(&self) -> Option<String> {
        let Definition::Protobuf(file) = &*self.definition else { return None };
        Some(file.without_options())
    }

    /// Returns whether this is a Protobuf schema that declares a map.
    pub fn has_maps(&self) -> bool {
        matches!(&*self.definition, Definition::Protobuf(file) if file.has_maps())
    }

    /// Returns whether this is a Protobuf schema in which normalization would change the index of a message.
    pub fn has_explicit_maps(&self) -> bool {
        matches!(&*self.definition, Definition::Protobuf(file) if file.has_explicit_maps)
    }

    /// Returns the names of the top-level fields or properties.
    pub fn field_names(&self) -> Vec<String> {
        let (texts, is_avro) = match &*self.definition {
            Definition::Avro(_, texts) => (texts, true),
            Definition::Json(_, texts) => (texts, false),
            Definition::Protobuf(file) => return file.field_names(),
        };
        let budget = &mut Budget::new(SCHEMA_BYTES_MAX);
        let root = Json::parse(&texts.canonical, budget).unwrap_or(Json::Null);
        if is_avro {
            let fields = root.get("fields").and_then(Json::as_array).unwrap_or_default();
            fields.iter().filter_map(|field| field.text("name")).map(str::to_owned).collect()
        } else {
            let properties = root.get("properties").map(Json::members).unwrap_or_default();
            properties.iter().map(|member| member.key.to_string()).collect()
        }
    }
}

fn inlined(texts: &Texts) -> Option<Json<'_>> {
    let mut budget = Budget::new(SCHEMA_BYTES_MAX);
    let all = texts.references.iter().map(|(_, text)| text).chain([&texts.canonical]);
    avro::inline(all.map(|text| Json::parse(text, &mut budget).ok()).collect::<Option<_>>()?).ok()
}

fn with_references(texts: &Texts, format: Format) -> String {
    let mut references = BTreeSet::new();
    for (name, text) in &texts.references {
        references.insert(format!("\0{name}\0{}", spelling(text, format)));
    }
    let mut out = spelling(&texts.canonical, format);
    out.extend(references);
    out
}

fn spelling(text: &str, format: Format) -> String {
    let Ok(mut json) = Json::parse(text, &mut Budget::new(SCHEMA_BYTES_MAX)) else {
        return ProtoFile::spelling(text);
    };
    unify_numbers(&mut json, format);
    json.print(true)
}

/// Gives equal numbers one notation, because JavaScript prints 1.0 as 1.
fn unify_numbers(json: &mut Json<'_>, format: Format) {
    match json {
        Json::Number(number) => {
            // Java's Avro library rounds these numbers, so its serializers never send the other digits.
            if format == Format::Avro
                && number.text().contains(['.', 'e', 'E'])
                && number.float().is_finite()
                && let Some(rounded) = Number::new(format!("{:e}", number.float()).into())
            {
                *number = rounded;
            }
            *number = number.unified();
        }
        Json::Array(items) => items.iter_mut().for_each(|item| unify_numbers(item, format)),
        Json::Object(members) => {
            members.iter_mut().for_each(|member| unify_numbers(&mut member.value, format))
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses the last text, which references all others.
    fn avro_schema(texts: &[String]) -> ParsedSchema {
        let mut references = Vec::new();
        for text in texts {
            let schema = ParsedSchema::parse(Format::Avro, text, &references).unwrap();
            references = vec![(references.len().to_string(), schema)];
        }
        references.remove(0).1
    }

    fn record(name: &str, types: &[&str]) -> String {
        let fields =
            types.iter().zip('a'..).map(|(it, name)| format!(r#"{{"name":"{name}","type":{it}}}"#));
        format!(
            r#"{{"type":"record","name":"{name}","fields":[{}]}}"#,
            Vec::from_iter(fields).join(",")
        )
    }

    #[test]
    fn a_referenced_type_is_defined_at_its_first_use() {
        let inner = record("Inner", &[r#"["null","Outer"]"#]);
        let bare = record("Bare", &[]);
        let root = record("r.Root", &[r#""n.Inner""#, r#""n.Outer""#, r#""Bare""#]);
        let schema = avro_schema(&[bare, record("n.Outer", &[&inner]), root]);
        let outer = record("Outer", &[r#""Inner""#]);
        let inner = record("n.Inner", &[&format!(r#"["null",{outer}]"#)]);
        let inlined = record("r.Root", &[&inner, r#""n.Outer""#, &record(".Bare", &[])]);
        let inlined = avro_schema(&[inlined]);
        assert_eq!(schema.resolved().unwrap(), inlined.canonical());
        assert_eq!(schema.identity(), inlined.identity());
    }

    #[test]
    fn a_redefined_name_and_a_long_chain_are_not_inlined() {
        let redefined = |kind: &str| {
            let root = record("Root", &[r#""N""#, &record("N", &[kind])]);
            avro_schema(&[record("N", &[r#""int""#]), root])
        };
        assert!(redefined(r#""int""#).resolved().is_some());
        assert_eq!(redefined(r#""long""#).resolved(), None);
        assert_ne!(redefined(r#""long""#).identity(), redefined(r#""float""#).identity());

        let links = (1..5000).map(|n| record(&format!("R{n}"), &[&format!(r#""R{}""#, n - 1)]));
        let chain = format!("[{},{}]", record("R0", &[]), Vec::from_iter(links).join(","));
        assert_eq!(avro_schema(&[chain, r#""R4999""#.to_owned()]).resolved(), None);
    }
}
