//! Generates each struct's `write_json` method, for the tools that dump files. Names and values match Kafka's JSON
//! converters, so that tools written for Kafka's output can read ours.

use std::fmt::Write as _;

use crate::emit::{Context, Result, ident};
use crate::emit_encode::differs;
use crate::model::{Field, Kind, Struct};

/// Generates the `write_json` method of a struct.
pub fn body(out: &mut String, context: &Context, s: &Struct) -> Result<()> {
    writeln!(out, "/// Writes the fields that this version has.")?;
    writeln!(
        out,
        "#[inline]\npub fn write_json(&self, w: &mut crate::json::JsonWriter, version: i16) {{"
    )?;
    writeln!(out, "w.begin_object();")?;
    for field in &s.fields {
        let mut write = format!("w.key({:?}); {}", camel(&field.name), write_field(field));
        // Omit a tagged field that has its default value, as on the wire.
        if field.tag.is_some() {
            write = format!("if {} {{ {write} }}", differs(field));
        }
        match context.condition(field.versions) {
            Some(condition) => writeln!(out, "if {condition} {{ {write} }}")?,
            None => writeln!(out, "{write}")?,
        }
    }
    writeln!(out, "w.end_object();\n}}")
}

fn write_field(field: &Field) -> String {
    let expr = format!("self.{}", ident(&field.name));
    if !field.is_option() {
        return write_plain(&field.kind, &expr, false);
    }
    let present = write_plain(&field.kind, "value", true);
    format!("match &{expr} {{ Some(value) => {{ {present} }} None => w.null() }}")
}

fn write_plain(kind: &Kind, expr: &str, is_reference: bool) -> String {
    let reference = if is_reference { "" } else { "&" };
    let copied = if is_reference { "*" } else { "" };
    match kind {
        Kind::Struct(_) => format!("{expr}.write_json(w, version);"),
        Kind::Array(element) => format!(
            "w.begin_array(); for element in {reference}{expr} {{ {} }} w.end_array();",
            write_plain(element, "element", true)
        ),
        Kind::String => format!("w.string({reference}{expr});"),
        Kind::Bytes => format!("w.base64({reference}{expr});"),
        Kind::Uuid => format!("w.string(&{expr}.to_string());"),
        Kind::Bool => format!("w.bool({copied}{expr});"),
        Kind::Float64 => format!("w.float({copied}{expr});"),
        // No stored structure has a records field.
        Kind::Records => "w.null();".to_owned(),
        Kind::Int8 | Kind::Int16 | Kind::Int32 | Kind::Int64 | Kind::Uint16 | Kind::Uint32 => {
            format!("w.int(i64::from({copied}{expr}));")
        }
    }
}

/// Converts `topic_id` to `topicId`.
fn camel(name: &str) -> String {
    let mut camel = String::new();
    for (at, part) in name.split('_').enumerate() {
        let mut chars = part.chars();
        match chars.next() {
            Some(first) if at > 0 => camel.extend(first.to_uppercase()),
            Some(first) => camel.push(first),
            None => {}
        }
        camel.push_str(chars.as_str());
    }
    camel
}
