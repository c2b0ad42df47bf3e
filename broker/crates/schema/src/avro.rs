//! Converts between Avro's binary encoding and plain JSON with `apache-avro`.
//!
//! In plain JSON, a union value appears without its type name, a decimal is a string, and bytes that are not UTF-8 are
//! `{"base64": "..."}`. Other logical types appear as their underlying type.

mod decode;
mod encode;

use std::collections::HashMap;
use std::sync::{Arc, Once};

use apache_avro::schema::ResolvedSchema;
use apache_avro::{AvroResult, Schema, util, validator};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{Budget, DEPTH_MAX, SchemaError, ValueError, check_name};

/// The longest string, bytes or fixed value. The library allocates the declared length before it reads.
const LENGTH_MAX: usize = 32 << 20;

/// The largest size and scale of a decimal that is shown as a number. Converting one takes quadratic time.
const DECIMAL_MAX: usize = 512;

/// The deepest JSON nesting in a schema. This is also the limit of `serde_json`.
const SCHEMA_DEPTH_MAX: usize = 128;

/// The estimated memory of one parsed type, field or name.
const NODE_BYTES: usize = 256;

/// The custom field attribute that holds the default value as JSON text.
const DEFAULT_ATTRIBUTE: &str = "barnabas.default";

/// A record schema whose fields are the referenced schemas and, last, the schema itself.
#[derive(Clone, Debug)]
pub(super) struct AvroSchema(Arc<Schema>);

impl AvroSchema {
    /// Parses `texts`, in which each schema follows the schemas that it references. The last one describes the values.
    pub(super) fn parse(texts: &[String], budget: &mut Budget) -> Result<Self, SchemaError> {
        configure_library();
        let mut fields = Vec::new();
        for (index, text) in texts.iter().enumerate() {
            fields.push(
                json!({ "name": format!("f{index}"), "type": reduce(parse(text)?, 1, budget)? }),
            );
        }
        // The library's own support for references recurses from one schema into the next.
        let all = json!({ "type": "record", "name": "BarnabasSchemas", "fields": fields });
        Ok(Self(Arc::new(Schema::parse(all).map_err(ValueError::Avro)?)))
    }

    /// Returns the schema of the values and all named types.
    fn resolve(&self) -> Result<(&Schema, ResolvedSchema<'_>), ValueError> {
        let missing = ValueError::Malformed("the schema is missing");
        let Schema::Record(all) = &*self.0 else { return Err(missing) };
        let root = all.fields.last().ok_or(missing)?;
        Ok((&root.schema, ResolvedSchema::new(&self.0)?))
    }
}

/// Copies the attributes of a type or field that affect its encoding, and charges their memory to `budget`.
///
/// The library cannot safely parse an untrusted schema: it copies a type for each alias and each enclosing record, and it
/// expands nested default values in exponential time.
fn reduce(schema: &RawValue, depth: usize, budget: &mut Budget) -> Result<Value, SchemaError> {
    if depth > SCHEMA_DEPTH_MAX {
        return Err(SchemaError::TooDeep { limit: SCHEMA_DEPTH_MAX });
    }
    // Each enclosing record adds three levels: the type, its list of fields and the field.
    let copies = 1 + depth / 3;
    budget.charge(NODE_BYTES * copies)?;
    let text = schema.get();
    if text.starts_with('"') {
        return Ok(check_name(&parse::<String>(text)?)?.into());
    }
    if text.starts_with('[') {
        let items = parse::<Vec<&RawValue>>(text)?;
        return items.into_iter().map(|item| reduce(item, depth + 1, budget)).collect();
    }
    let object: HashMap<String, &RawValue> = parse(text)?;
    let string = |key| object.get(key).and_then(|value| parse::<String>(value.get()).ok());
    let number = |key| object.get(key).and_then(|value| parse::<usize>(value.get()).ok());
    // These keys are always present, because the library copies an earlier type if one is missing.
    let mut reduced = json!({ "fields": null, "symbols": null, "size": number("size") });
    for key in ["type", "name", "namespace", "fields", "symbols", "items", "values"] {
        if let Some(value) = object.get(key).filter(|value| value.get() != "null") {
            reduced[key] = reduce(value, depth + 1, budget)?;
        }
    }
    if reduced["type"] == "error" && object.contains_key("fields") {
        reduced["type"] = "record".into();
    }
    if let Some(default) = object.get("default") {
        budget.charge(default.get().len() * copies)?;
        reduced[DEFAULT_ATTRIBUTE] = default.get().into();
    }
    let (size, scale) = (number("size").unwrap_or(0), number("scale").unwrap_or(0));
    if size > LENGTH_MAX {
        return Err(SchemaError::FixedTooLarge { size, limit: LENGTH_MAX });
    }
    if string("logicalType").as_deref() == Some("decimal")
        && (reduced["type"] == "bytes" || reduced["type"] == "fixed")
        && size.max(scale) <= DECIMAL_MAX
    {
        reduced["logicalType"] = "decimal".into();
        (reduced["scale"], reduced["precision"]) = (scale.into(), DECIMAL_MAX.into());
    }
    Ok(reduced)
}

fn parse<'a, T: serde::Deserialize<'a>>(text: &'a str) -> Result<T, ValueError> {
    serde_json::from_str(text).map_err(ValueError::InvalidAvroSchema)
}

/// Applies the settings that the library keeps per process.
fn configure_library() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        util::max_allocation_bytes(LENGTH_MAX);
        // A union and its branch count as two levels.
        util::max_decode_recursion_depth(2 * DEPTH_MAX);
        // These calls fail only if a validator is already set, and no other code sets one.
        let _ = validator::set_schema_name_validator(Box::new(AnyName));
        let _ = validator::set_schema_namespace_validator(Box::new(AnyName));
        let _ = validator::set_record_field_name_validator(Box::new(AnyName));
    });
}

/// Accepts names that violate the Avro specification but occur in registries, such as namespaces with hyphens.
struct AnyName;

impl validator::SchemaNameValidator for AnyName {
    fn validate(&self, name: &str) -> AvroResult<usize> {
        Ok(name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl validator::SchemaNamespaceValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl validator::RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}
