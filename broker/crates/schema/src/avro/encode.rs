//! Converts plain JSON to an Avro value, which the library then encodes.
//!
//! A union value uses the first branch that it fits. To select another branch, name its type as Avro's JSON encoding does:
//! `{"long": 3}`. The library's own conversion is not used because it ignores unknown fields and replaces unknown symbols.

use apache_avro::schema::{InnerDecimalSchema, NamesRef, RecordField};
use apache_avro::types::Value as Avro;
use apache_avro::writer::datum::GenericDatumWriter;
use apache_avro::{BigDecimal, Decimal, Schema};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use super::{AvroSchema, DECIMAL_MAX, DEFAULT_ATTRIBUTE, parse};
use crate::{Budget, DEPTH_MAX, ValueError};

impl AvroSchema {
    /// Encodes `json`. Converted values and failed attempts to match a union are charged to `budget`.
    pub(crate) fn to_bytes(&self, json: &Value, budget: Budget) -> Result<Vec<u8>, ValueError> {
        let (root, resolved) = self.resolve()?;
        let mut converter = Converter { names: resolved.get_names(), budget, is_default: false };
        let value = converter.value(root, json, 0)?;
        let writer =
            GenericDatumWriter::builder(root).resolved_schemata(resolved).validate(false).build();
        Ok(writer?.write_value_to_vec(value)?)
    }
}

struct Converter<'a> {
    names: &'a NamesRef<'a>,
    budget: Budget,
    /// True within a default value, where each character of a string stands for one byte.
    is_default: bool,
}

impl Converter<'_> {
    fn value(&mut self, schema: &Schema, json: &Value, depth: usize) -> Result<Avro, ValueError> {
        self.budget.charge(size_of::<Avro>())?;
        if depth > 2 * DEPTH_MAX {
            return Err(ValueError::Malformed("the value is nested too deeply"));
        }
        let names = self.names;
        let schema = match schema {
            Schema::Ref { name } => names.get(name).copied().unwrap_or(schema),
            other => other,
        };
        let converted = match (schema, json) {
            (Schema::Null, Value::Null) => Some(Avro::Null),
            (Schema::Boolean, Value::Bool(value)) => Some(Avro::Boolean(*value)),
            (Schema::Int, _) => json.as_i64().and_then(|n| n.try_into().ok()).map(Avro::Int),
            (Schema::Long, _) => json.as_i64().map(Avro::Long),
            (Schema::Float, _) => float(json).map(|number| Avro::Float(number as f32)),
            (Schema::Double, _) => float(json).map(Avro::Double),
            (Schema::String, Value::String(text)) => Some(Avro::String(text.clone())),
            (Schema::Bytes, _) => self.bytes(json).map(Avro::Bytes),
            (Schema::Fixed(fixed), _) => {
                let bytes = self.bytes(json).filter(|bytes| bytes.len() == fixed.size);
                bytes.map(|bytes| Avro::Fixed(fixed.size, bytes))
            }
            (Schema::Decimal(decimal), _) => {
                let is_bytes = self.is_default || json.is_object();
                let bytes = if is_bytes { self.bytes(json) } else { unscaled(json, decimal.scale) };
                let bytes = bytes.filter(|bytes| match &decimal.inner {
                    InnerDecimalSchema::Fixed(fixed) => bytes.len() <= fixed.size,
                    InnerDecimalSchema::Bytes => true,
                });
                bytes.and_then(|bytes| Decimal::new(bytes).ok()).map(Avro::Decimal)
            }
            (Schema::Enum(schema), Value::String(symbol)) => {
                let index = schema.symbols.iter().position(|known| known == symbol);
                index.map(|index| Avro::Enum(index as u32, symbol.clone()))
            }
            (Schema::Union(union), _) => Some(self.union(union.variants(), json, depth)?),
            (Schema::Array(array), Value::Array(items)) => {
                let items = items.iter().enumerate().map(|(index, item)| {
                    self.value(&array.items, item, depth + 1)
                        .map_err(|error| error.within(format!("[{index}]")))
                });
                Some(Avro::Array(items.collect::<Result<_, _>>()?))
            }
            (Schema::Map(map), Value::Object(entries)) => {
                let entries = entries.iter().map(|(key, value)| {
                    let value = self.value(&map.types, value, depth + 1);
                    value.map(|value| (key.clone(), value)).map_err(|error| error.within(key))
                });
                Some(Avro::Map(entries.collect::<Result<_, _>>()?))
            }
            (Schema::Record(record), Value::Object(object)) => {
                if let Some(unknown) = object.keys().find(|key| !record.lookup.contains_key(*key)) {
                    return Err(ValueError::UnknownField(unknown.clone()));
                }
                let fields = record.fields.iter();
                let fields = fields.map(|field| self.field(field, object.get(&field.name), depth));
                Some(Avro::Record(fields.collect::<Result<_, _>>()?))
            }
            _ => None,
        };
        converted.ok_or_else(|| ValueError::WrongType {
            expected: type_name(schema),
            found: json.to_string(),
        })
    }

    fn field(
        &mut self,
        field: &RecordField,
        json: Option<&Value>,
        depth: usize,
    ) -> Result<(String, Avro), ValueError> {
        let name = &field.name;
        let default = field.custom_attributes.get(DEFAULT_ATTRIBUTE).and_then(Value::as_str);
        let value = match (json, default) {
            (Some(json), _) => self.value(&field.schema, json, depth + 1),
            (None, Some(default)) => {
                self.budget.charge(name.len() + default.len())?;
                let default: Value = parse(default)?;
                let was_default = std::mem::replace(&mut self.is_default, true);
                let value = self.value(&field.schema, &default, depth + 1);
                self.is_default = was_default;
                value
            }
            (None, None) => return Err(ValueError::MissingField(name.clone())),
        };
        value.map(|value| (name.clone(), value)).map_err(|error| error.within(name))
    }

    fn union(
        &mut self,
        branches: &[Schema],
        json: &Value,
        depth: usize,
    ) -> Result<Avro, ValueError> {
        let mut attempts: Vec<_> =
            (0_u32..).zip(branches).map(|(index, branch)| (index, branch, json)).collect();
        // An integer prefers a branch that does not round it.
        attempts.sort_by_key(|(_, branch, _)| {
            json.is_i64() && matches!(branch, Schema::Float | Schema::Double)
        });
        if let Some(object) = json.as_object().filter(|object| object.len() == 1) {
            let named = |(index, branch)| Some((index, branch, object.get(&type_name(branch))?));
            attempts.extend((0_u32..).zip(branches).find_map(named));
        }
        let mut last_error = ValueError::Malformed("the value fits no branch of the union");
        for (index, branch, json) in attempts {
            match self.value(branch, json, depth + 1) {
                Ok(value) => return Ok(Avro::Union(index, Box::new(value))),
                // The error of another branch is more helpful than "expected null".
                Err(_) if matches!(branch, Schema::Null) => {}
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    fn bytes(&self, json: &Value) -> Option<Vec<u8>> {
        match json {
            Value::String(text) if self.is_default => {
                text.chars().map(|c| u8::try_from(c).ok()).collect()
            }
            Value::String(text) => Some(text.clone().into_bytes()),
            Value::Object(object) if object.len() == 1 => {
                BASE64_STANDARD.decode(object.get("base64")?.as_str()?).ok()
            }
            _ => None,
        }
    }
}

/// Returns the name of a type in Avro's JSON encoding.
fn type_name(schema: &Schema) -> String {
    match (schema.name(), schema) {
        (Some(name), _) => name.fullname(None),
        (None, Schema::Decimal(_)) => "bytes".to_owned(),
        (None, other) => other.to_string().to_lowercase(),
    }
}

fn float(json: &Value) -> Option<f64> {
    match json.as_str() {
        Some(name @ ("Infinity" | "-Infinity" | "NaN")) => name.parse().ok(),
        _ => json.as_f64(),
    }
}

/// Returns a decimal times 10^`scale` in big-endian two's complement, or `None` if that is not an integer.
fn unscaled(json: &Value, scale: usize) -> Option<Vec<u8>> {
    let number: BigDecimal =
        json.as_str().map_or_else(|| json.to_string(), str::to_owned).parse().ok()?;
    let fits = (-(DECIMAL_MAX as i64)..=scale as i64).contains(&number.fractional_digit_count());
    fits.then(|| number.with_scale(scale as i64).into_bigint_and_exponent().0.to_signed_bytes_be())
}
