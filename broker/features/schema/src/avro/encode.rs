//! Converts plain JSON to Avro's binary encoding.
//!
//! A union value uses the first branch that it fits. To select another branch, name its type as Avro's JSON encoding does:
//! `{"long": 3}`.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bigdecimal::BigDecimal;

use super::{AvroSchema, DECIMAL_MAX, Field, TimeType, Type, TypeId};
use crate::document::{Json, Member};
use crate::{Budget, DEPTH_MAX, ValueError};

/// The charge for each attempt to encode a value, in addition to its bytes.
const ATTEMPT_BYTES: usize = 64;

impl AvroSchema {
    /// Encodes JSON text. Its tree, the encoded values and failed attempts to match a union are charged to `budget`.
    pub(crate) fn to_bytes(&self, text: &str, mut budget: Budget) -> Result<Vec<u8>, ValueError> {
        let json = Json::parse(text, &mut budget)?;
        let mut writer = Writer { types: &self.types, out: Vec::new(), budget, is_default: false };
        writer.value(self.root, &json, 0)?;
        if matches!(self.types[self.root], Type::Bytes { .. }) {
            // Only the last byte of the length is below 0x80.
            let length_bytes = 1 + writer.out.iter().take_while(|byte| **byte >= 0x80).count();
            writer.out.drain(..length_bytes);
        }
        Ok(writer.out)
    }
}

struct Writer<'a> {
    types: &'a [Type],
    out: Vec<u8>,
    budget: Budget,
    /// True within a default value, where each character of a string stands for one byte.
    is_default: bool,
}

impl Writer<'_> {
    fn value(&mut self, id: TypeId, json: &Json<'_>, depth: usize) -> Result<(), ValueError> {
        self.budget.charge(ATTEMPT_BYTES + json.as_number().map_or(0, |it| it.text().len()))?;
        if depth > 2 * DEPTH_MAX {
            return Err(ValueError::Malformed("the value is nested too deeply"));
        }
        match (&self.types[id], json) {
            (Type::Union(branches), _) => self.union(branches, json, depth)?,
            (Type::Array(id), Json::Array(items)) => {
                self.long(items.len() as i64);
                for (index, item) in items.iter().enumerate() {
                    self.value(*id, item, depth + 1)
                        .map_err(|error| error.within(format!("[{index}]")))?;
                }
                self.out.extend((!items.is_empty()).then_some(0));
            }
            (Type::Map(id), Json::Object(entries)) => {
                self.long(entries.len() as i64);
                for Member { key, value, .. } in entries {
                    self.budget.charge(key.len())?;
                    self.sized(key.as_bytes());
                    self.value(*id, value, depth + 1).map_err(|error| error.within(&**key))?;
                }
                self.out.extend((!entries.is_empty()).then_some(0));
            }
            (Type::Record { fields, index, .. }, Json::Object(members)) => {
                let mut keys = members.iter().map(|member| &*member.key);
                self.budget
                    .charge(keys.clone().map(|key| size_of::<String>() + key.len()).sum())?;
                if let Some(unknown) = keys.find(|key| !index.contains_key(*key)) {
                    return Err(ValueError::UnknownField(unknown.to_owned()));
                }
                for field in fields {
                    self.field(field, json.get(&field.name), depth)?;
                }
            }
            (other, _) => {
                let before = self.out.len();
                if self.scalar(other, json).is_none() {
                    let found = json.print(false);
                    self.budget.charge(found.len())?;
                    let expected = match other {
                        Type::Int(Some(time)) | Type::Long(Some(time)) => time.example(),
                        _ => other.name(),
                    };
                    return Err(ValueError::WrongType { expected: expected.to_owned(), found });
                }
                self.budget.charge(self.out.len() - before)?;
            }
        }
        Ok(())
    }

    /// Returns `None` if the value does not have the expected type.
    fn scalar(&mut self, expected: &Type, json: &Json<'_>) -> Option<()> {
        match expected {
            Type::Null => (*json == Json::Null).then_some(())?,
            Type::Boolean => match json {
                Json::Bool(value) => self.out.push((*value).into()),
                _ => return None,
            },
            Type::Int(time) => self.long(i32::try_from(integer(json, *time)?).ok()?.into()),
            Type::Long(time) => self.long(integer(json, *time)?),
            Type::Float => self.out.extend((float(json)? as f32).to_le_bytes()),
            Type::Double => self.out.extend(float(json)?.to_le_bytes()),
            Type::String => self.sized(json.as_str()?.as_bytes()),
            Type::Enum { index, .. } => self.long(*index.get(json.as_str()?)? as i64),
            Type::Bytes { scale } => self.sized(&self.decimal_or_bytes(json, *scale)?),
            Type::Fixed { size, scale, .. } => {
                let bytes = self.decimal_or_bytes(json, *scale)?;
                let padding =
                    size.checked_sub(bytes.len()).filter(|count| *count == 0 || scale.is_some())?;
                let sign = if matches!(bytes.first(), Some(0x80..)) { 0xff } else { 0 };
                self.out.extend(std::iter::repeat_n(sign, padding).chain(bytes));
            }
            _ => return None,
        }
        Some(())
    }

    fn field(
        &mut self,
        field: &Field,
        json: Option<&Json<'_>>,
        depth: usize,
    ) -> Result<(), ValueError> {
        let result = match (json, &field.default) {
            (Some(json), _) => self.value(field.type_id, json, depth + 1),
            (None, Some(default)) => {
                let default = Json::parse(default, &mut self.budget)?;
                let was_default = std::mem::replace(&mut self.is_default, true);
                let result = self.value(field.type_id, &default, depth + 1);
                self.is_default = was_default;
                result
            }
            (None, None) => return Err(ValueError::MissingField(field.name.clone())),
        };
        result.map_err(|error| error.within(&field.name))
    }

    fn union(
        &mut self,
        branches: &[TypeId],
        json: &Json<'_>,
        depth: usize,
    ) -> Result<(), ValueError> {
        let types = self.types;
        self.budget.charge(size_of_val(branches))?;
        let mut attempts: Vec<_> =
            (0_i64..).zip(branches).map(|(index, id)| (index, *id, json)).collect();
        // An integer prefers a branch that does not round it.
        if integer(json, None).is_some() {
            attempts.sort_by_key(|(_, id, _)| matches!(types[*id], Type::Float | Type::Double));
        }
        if json.members().len() == 1 {
            let named = attempts
                .iter()
                .find_map(|&(index, id, _)| Some((index, id, json.get(types[id].name())?)));
            attempts.extend(named);
        }
        let mut last_error = ValueError::Malformed("the value fits no branch of the union");
        let start = self.out.len();
        for (index, id, json) in attempts {
            self.out.truncate(start);
            self.long(index);
            match self.value(id, json, depth + 1) {
                Ok(()) => return Ok(()),
                // The error of another branch is more helpful than "expected null".
                Err(_) if matches!(types[id], Type::Null) => {}
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    fn long(&mut self, number: i64) {
        let zigzag = ((number << 1) ^ (number >> 63)) as u64;
        prost_reflect::prost::encoding::encode_varint(zigzag, &mut self.out);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.out.extend_from_slice(bytes);
    }

    fn decimal_or_bytes(&self, json: &Json<'_>, scale: Option<usize>) -> Option<Vec<u8>> {
        match scale {
            Some(scale) if !self.is_default && json.members().is_empty() => unscaled(json, scale),
            _ => self.bytes(json),
        }
    }

    fn bytes(&self, json: &Json<'_>) -> Option<Vec<u8>> {
        match json {
            Json::String(text) if self.is_default => {
                text.chars().map(|c| u8::try_from(c).ok()).collect()
            }
            Json::String(text) => Some(text.as_bytes().to_vec()),
            Json::Object(members) if members.len() == 1 => {
                BASE64_STANDARD.decode(json.text("base64")?).ok()
            }
            _ => None,
        }
    }
}

fn integer(json: &Json<'_>, time: Option<TimeType>) -> Option<i64> {
    match json {
        Json::Number(number) => number.text().parse().ok(),
        _ => time?.parse(json.as_str()?),
    }
}

fn float(json: &Json<'_>) -> Option<f64> {
    match json.as_str() {
        Some(name @ ("Infinity" | "-Infinity" | "NaN")) => name.parse().ok(),
        _ => Some(json.as_number()?.float()).filter(|float| float.is_finite()),
    }
}

/// Returns a decimal times 10^`scale` in big-endian two's complement, or `None` if that is not an integer.
fn unscaled(json: &Json<'_>, scale: usize) -> Option<Vec<u8>> {
    let text = json.as_str().or_else(|| Some(json.as_number()?.text()))?;
    // Parsing takes quadratic time. A byte has fewer than three digits, and the scale can add zeros.
    if text.len() > 4 * DECIMAL_MAX {
        return None;
    }
    let number: BigDecimal = text.parse().ok()?;
    // Zeros at the end of the fraction do not count.
    let number =
        if number.fractional_digit_count() > scale as i64 { number.normalized() } else { number };
    let fits = (-(DECIMAL_MAX as i64)..=scale as i64).contains(&number.fractional_digit_count());
    fits.then(|| number.with_scale(scale as i64).into_bigint_and_exponent().0.to_signed_bytes_be())
}
