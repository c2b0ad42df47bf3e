//! Reads Avro's binary encoding, to validate a value or to render it as JSON. No tree of values is built.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use serde_json::json;

use super::{AvroSchema, DECIMAL_MAX, TimeType, Type, TypeId};
use crate::ValueError;
use crate::output::Output;
use crate::work::Work;

/// Nulls and records take no bytes, so a payload may have this many values, plus [`VALUES_PER_BYTE`] for each byte.
const BASE_VALUES: usize = 1 << 20;
const VALUES_PER_BYTE: usize = 16;

impl AvroSchema {
    /// Renders one encoded value, which must take all of `bytes`, as at most `bytes_max` bytes of JSON.
    pub(crate) fn to_json(&self, bytes: &[u8], bytes_max: usize) -> Result<String, ValueError> {
        let mut out = Output::new(bytes.len(), bytes_max);
        // Every value adds to the output, whose limit therefore also bounds the time.
        self.read(bytes, Some(&mut out), usize::MAX)?;
        out.finish()
    }

    /// Checks that `bytes` is exactly one encoded value. Allocates only for an error.
    pub(crate) fn validate(&self, bytes: &[u8]) -> Result<(), ValueError> {
        self.read(bytes, None, BASE_VALUES + VALUES_PER_BYTE * bytes.len())
    }

    fn read(
        &self,
        input: &[u8],
        out: Option<&mut Output>,
        values_max: usize,
    ) -> Result<(), ValueError> {
        let mut reader =
            Reader { types: &self.types, input, out, work: Work::new(values_max), field: None };
        let result = match self.types[self.root] {
            Type::Bytes { scale } => reader.bytes(input.len(), scale),
            _ => reader.value(self.root),
        };
        match (result, reader.field) {
            (Err(error), Some(field)) => Err(error.within(field)),
            (Ok(()), _) if !reader.input.is_empty() => {
                Err(ValueError::TrailingBytes(reader.input.len()))
            }
            (result, _) => result,
        }
    }
}

struct Reader<'a> {
    types: &'a [Type],
    input: &'a [u8],
    out: Option<&'a mut Output>,
    work: Work,
    /// The innermost field that is being read.
    field: Option<&'a str>,
}

impl<'a> Reader<'a> {
    fn value(&mut self, id: TypeId) -> Result<(), ValueError> {
        self.work.enter()?;
        match &self.types[id] {
            Type::Union(branches) => self.choose(branches).and_then(|branch| self.value(*branch)),
            Type::Array(items) => self.blocks(*items, false),
            Type::Map(values) => self.blocks(*values, true),
            Type::Record { fields, .. } => {
                self.write(|out| out.raw("{"))?;
                for field in fields {
                    self.write(|out| out.key(&field.name))?;
                    let outer = self.field.replace(&field.name);
                    self.value(field.type_id)?;
                    self.field = outer;
                }
                self.write(|out| out.raw("}"))
            }
            Type::Null => self.write(|out| out.raw("null")),
            Type::Boolean => match self.array()? {
                [byte @ (0 | 1)] => self.write(|out| out.value(&(byte == 1))),
                _ => Err(ValueError::Malformed("a boolean is neither 0 nor 1")),
            },
            Type::Int(time) => self.int().and_then(|number| self.integer(number, *time)),
            Type::Long(time) => self.varint(64).and_then(|number| self.integer(number, *time)),
            Type::Float => self
                .array()
                .and_then(|bytes| self.write(|out| out.single(f32::from_le_bytes(bytes)))),
            Type::Double => self
                .array()
                .and_then(|bytes| self.write(|out| out.float(f64::from_le_bytes(bytes)))),
            Type::String => self.string().and_then(|text| self.write(|out| out.value(text))),
            Type::Bytes { scale } => self.length().and_then(|size| self.bytes(size, *scale)),
            Type::Fixed { size, scale, .. } => self.bytes(*size, *scale),
            Type::Enum { symbols, .. } => {
                self.choose(symbols).and_then(|symbol| self.write(|out| out.value(symbol)))
            }
        }?;
        self.work.leave();
        Ok(())
    }

    fn blocks(&mut self, items: TypeId, is_map: bool) -> Result<(), ValueError> {
        self.write(|out| out.raw(if is_map { "{" } else { "[" }))?;
        loop {
            let count = self.varint(64)?;
            if count == 0 {
                return self.write(|out| out.raw(if is_map { "}" } else { "]" }));
            }
            let size = if count < 0 { Some(self.length()?) } else { None };
            let before = self.input.len();
            for _ in 0..count.unsigned_abs() {
                if is_map {
                    let key = self.string()?;
                    self.write(|out| out.key(key))?;
                }
                self.write(Output::separate)?;
                self.value(items)?;
            }
            if size.is_some_and(|size| size != before - self.input.len()) {
                return Err(ValueError::Malformed("a block does not have its declared size"));
            }
        }
    }

    fn integer(&mut self, number: i64, time: Option<TimeType>) -> Result<(), ValueError> {
        self.write(|out| match time.and_then(|time| time.format(number)) {
            Some(text) => out.value(&text),
            None => out.value(&number),
        })
    }

    fn bytes(&mut self, size: usize, scale: Option<usize>) -> Result<(), ValueError> {
        let bytes = self.take(size)?;
        self.write(|out| match (scale, std::str::from_utf8(bytes)) {
            (Some(scale), _) if (1..=DECIMAL_MAX).contains(&size) => out.value(
                &BigDecimal::new(BigInt::from_signed_bytes_be(bytes), scale as i64)
                    .to_plain_string(),
            ),
            (None, Ok(text)) => out.value(text),
            _ => out.value(&json!({ "base64": BASE64_STANDARD.encode(bytes) })),
        })
    }

    fn write(
        &mut self,
        write: impl FnOnce(&mut Output) -> Result<(), ValueError>,
    ) -> Result<(), ValueError> {
        self.out.as_deref_mut().map_or(Ok(()), write)
    }

    fn choose<T>(&mut self, choices: &'a [T]) -> Result<&'a T, ValueError> {
        choices.get(self.length()?).ok_or(ValueError::Malformed(
            "the index of a union branch or enum symbol is out of range",
        ))
    }

    fn string(&mut self) -> Result<&'a str, ValueError> {
        let size = self.length()?;
        std::str::from_utf8(self.take(size)?)
            .map_err(|_| ValueError::Malformed("a string is not valid UTF-8"))
    }

    fn length(&mut self) -> Result<usize, ValueError> {
        self.int()?.try_into().map_err(|_| ValueError::Malformed("a length or index is negative"))
    }

    fn int(&mut self) -> Result<i64, ValueError> {
        self.varint(32)
    }

    /// Reads a zigzag-encoded integer of at most `bits` bits.
    fn varint(&mut self, bits: u32) -> Result<i64, ValueError> {
        let mut value = 0_u64;
        let mut shift = 0;
        loop {
            let [byte] = self.array()?;
            if bits - shift < 7 && byte >> (bits - shift) != 0 {
                return Err(ValueError::Malformed("an integer is too large for its type"));
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
            }
            shift += 7;
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], ValueError> {
        let (bytes, rest) = self.input.split_first_chunk().ok_or_else(truncated)?;
        self.input = rest;
        Ok(*bytes)
    }

    fn take(&mut self, size: usize) -> Result<&'a [u8], ValueError> {
        self.input.split_off(..size).ok_or_else(truncated)
    }
}

fn truncated() -> ValueError {
    ValueError::Malformed("the value is truncated")
}
