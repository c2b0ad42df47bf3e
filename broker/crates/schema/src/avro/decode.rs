//! Renders an Avro value as JSON while the library decodes it.
//!
//! No tree of values is built, and every value adds to the output. The output limit therefore bounds both memory and time,
//! even for an array of values that take no encoded bytes.

use std::cell::Cell;
use std::fmt;

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::NamesRef;
use apache_avro::{BigDecimal, Decimal, Schema};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess,
    VariantAccess as _, Visitor,
};
use serde_json::json;

use super::{AvroSchema, DECIMAL_MAX};
use crate::ValueError;
use crate::output::Output;

thread_local! {
    /// Passes arguments to [`Rendered::deserialize`], because the library does not accept a `DeserializeSeed`.
    static ARGUMENTS: Cell<Option<(AvroSchema, Output)>> = const { Cell::new(None) };
}

impl AvroSchema {
    /// Renders one encoded value, which must take all of `bytes`, as at most `bytes_max` bytes of JSON.
    pub(crate) fn to_json(&self, mut bytes: &[u8], bytes_max: usize) -> Result<String, ValueError> {
        let (root, resolved) = self.resolve()?;
        let reader = GenericDatumReader::builder(root).resolved_writer_schemata(resolved).build();
        ARGUMENTS.set(Some((self.clone(), Output::new(bytes.len(), bytes_max))));
        let rendered = reader.and_then(|reader| reader.read_deser::<Rendered>(&mut bytes));
        let Rendered(output) = rendered?;
        match bytes.len() {
            0 => output.finish(),
            count => Err(ValueError::TrailingBytes(count)),
        }
    }
}

struct Rendered(Output);

impl<'de> Deserialize<'de> for Rendered {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (avro, mut out) =
            ARGUMENTS.take().ok_or_else(|| D::Error::custom("the schema is missing"))?;
        let (schema, resolved) = avro.resolve().map_err(D::Error::custom)?;
        Renderer { schema, names: resolved.get_names(), out: &mut out }
            .deserialize(deserializer)?;
        Ok(Self(out))
    }
}

/// Renders one value. It follows the schema because serde does not report the scale of a decimal.
struct Renderer<'a> {
    schema: &'a Schema,
    names: &'a NamesRef<'a>,
    out: &'a mut Output,
}

impl Renderer<'_> {
    /// Returns the renderer for an item, a field or a union branch.
    fn child<'b, E: Error>(&'b mut self, schema: Option<&'b Schema>) -> Result<Renderer<'b>, E> {
        let schema = schema.ok_or_else(|| E::custom("the value does not match the schema"))?;
        Ok(Renderer { schema, names: self.names, out: self.out })
    }
}

impl<'de> DeserializeSeed<'de> for Renderer<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(mut self, deserializer: D) -> Result<(), D::Error> {
        if let Schema::Ref { name } = self.schema {
            self.schema = self.names.get(name).copied().unwrap_or(self.schema);
        }
        if let Schema::Union(_) = self.schema {
            return deserializer.deserialize_enum("", &[], self);
        }
        self.out.separate().map_err(D::Error::custom)?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Renderer<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an Avro value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.out.raw("null").map_err(E::custom)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.out.value(&value).map_err(E::custom)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.out.value(&value).map_err(E::custom)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.out.float(value).map_err(E::custom)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.out.value(value).map_err(E::custom)
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<(), E> {
        let written = match (self.schema, std::str::from_utf8(bytes)) {
            (Schema::Decimal(decimal), _) if (1..=DECIMAL_MAX).contains(&bytes.len()) => {
                let digits = Decimal::new(bytes).map_err(E::custom)?.into();
                self.out.value(&BigDecimal::new(digits, decimal.scale as i64).to_plain_string())
            }
            (Schema::Bytes | Schema::Fixed(_), Ok(text)) => self.out.value(text),
            _ => self.out.value(&json!({ "base64": BASE64_STANDARD.encode(bytes) })),
        };
        written.map_err(E::custom)
    }

    fn visit_enum<A: EnumAccess<'de>>(mut self, access: A) -> Result<(), A::Error> {
        if let Schema::Union(union) = self.schema {
            let (index, branch) = access.variant::<serde_json::Number>()?;
            let schema = index.as_u64().and_then(|index| union.variants().get(index as usize));
            return branch.newtype_variant_seed(self.child::<A::Error>(schema)?);
        }
        let (symbol, _) = access.variant::<serde_json::Value>()?;
        self.out.value(&symbol).map_err(A::Error::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        let schema =
            if let Schema::Array(array) = self.schema { Some(&*array.items) } else { None };
        self.out.raw("[").map_err(A::Error::custom)?;
        while items.next_element_seed(self.child::<A::Error>(schema)?)?.is_some() {}
        self.out.raw("]").map_err(A::Error::custom)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<(), A::Error> {
        self.out.raw("{").map_err(A::Error::custom)?;
        let mut index = 0;
        // The library provides field names only through `deserialize_any`, which `String` does not call.
        while let Some(serde_json::Value::String(key)) = entries.next_key()? {
            let schema = match self.schema {
                Schema::Record(record) => record.fields.get(index).map(|field| &field.schema),
                Schema::Map(map) => Some(&*map.types),
                _ => None,
            };
            self.out.key(&key).map_err(A::Error::custom)?;
            entries.next_value_seed(self.child::<A::Error>(schema)?)?;
            index += 1;
        }
        self.out.raw("}").map_err(A::Error::custom)
    }
}
