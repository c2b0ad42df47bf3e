//! A JSON tree that is limited in memory and remembers the order of keys, unlike [`serde_json::Value`].

use std::borrow::Cow;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};

use crate::{Budget, ValueError};

/// The deepest nesting of arrays and objects, which is just within the limit of `serde_json`.
const NESTING_MAX: usize = 126;

/// The estimated memory of a value or key without its text, including the spare capacity of its parent.
const VALUE_BYTES: usize = 80;

/// A JSON value. Comparisons ignore the order of keys and the notation of numbers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    Number(Number),
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    /// The members are sorted by key. Of several members with one key, only the last is kept.
    Object(Vec<Member<'a>>),
}

#[derive(Clone, Debug)]
pub(crate) struct Member<'a> {
    pub(crate) key: Cow<'a, str>,
    pub(crate) value: Json<'a>,
    position: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Integer(i128),
    Float(f64),
}

impl Number {
    pub(crate) fn float(self) -> f64 {
        match self {
            Self::Integer(number) => number as f64,
            Self::Float(number) => number,
        }
    }

    /// Returns the integer part, saturated.
    fn whole(self) -> i128 {
        match self {
            Self::Integer(number) => number,
            Self::Float(number) => number as i128,
        }
    }

    /// Divides in decimal notation, in which 0.3 is a multiple of 0.1.
    pub(crate) fn is_multiple_of(self, divisor: Self) -> bool {
        let (Some((digits, exponent)), Some((unit @ 1.., unit_exponent))) =
            (self.decimal(), divisor.decimal())
        else {
            return false;
        };
        if exponent < unit_exponent {
            let unit = 10_u128
                .checked_pow(exponent.abs_diff(unit_exponent))
                .and_then(|power| power.checked_mul(unit));
            return digits.is_multiple_of(unit.unwrap_or(0));
        }
        // The divisor has at most 64 factors of 2 or 5, so further powers of ten change nothing.
        (unit_exponent..exponent).take(64).fold(digits % unit, |rest, _| rest * 10 % unit) == 0
    }

    /// Returns the digits of the absolute value and their power of ten.
    fn decimal(self) -> Option<(u128, i32)> {
        let Self::Float(number) = self else { return Some((self.whole().unsigned_abs(), 0)) };
        let text = format!("{:e}", number.abs()).replace('.', "");
        let (digits, exponent) = text.split_once('e')?;
        Some((digits.parse().ok()?, exponent.parse::<i32>().ok()? + 1 - digits.len() as i32))
    }
}

/// Implements the comparison traits by comparing a key, which must not contain NaN.
macro_rules! order_by {
    ($type:ty, |$this:ident| $key:expr) => {
        impl Ord for $type {
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                let [left, right] = [self, other].map(|$this| $key);
                left.partial_cmp(&right).unwrap_or(std::cmp::Ordering::Equal)
            }
        }
        impl PartialOrd for $type {
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }
        impl PartialEq for $type {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }
        impl Eq for $type {}
    };
}

pub(crate) use order_by;

order_by!(Number, |number| (number.whole(), number.float()));
order_by!(Member<'_>, |member| (&member.key, &member.value));

impl<'a> Json<'a> {
    pub(crate) fn parse(text: &'a str, budget: &mut Budget) -> Result<Self, ValueError> {
        budget.charge(text.len())?;
        let mut input = serde_json::Deserializer::from_str(text);
        let json = Parser { budget, depth: 0 }.deserialize(&mut input);
        json.and_then(|json| input.end().map(|()| json)).map_err(ValueError::InvalidJson)
    }

    /// Returns the members of an object, sorted by key. Other values have none.
    pub(crate) fn members(&self) -> &[Member<'a>] {
        if let Self::Object(members) = self { members } else { &[] }
    }

    /// Returns the members of an object, either sorted or in their original order.
    pub(crate) fn ordered_members(&self, is_sorted: bool) -> Vec<&Member<'a>> {
        let mut members: Vec<_> = self.members().iter().collect();
        if !is_sorted {
            members.sort_unstable_by_key(|member| member.position);
        }
        members
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        let members = self.members();
        let index = members.binary_search_by(|member| (*member.key).cmp(key)).ok()?;
        Some(&members[index].value)
    }

    /// Returns the member `key` if it is a string.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(crate) fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub(crate) fn as_strings(&self) -> Option<Vec<&str>> {
        self.as_array()?.iter().map(Self::as_str).collect()
    }

    pub(crate) fn as_count(&self) -> Option<usize> {
        match self {
            Self::Number(number) if number.float().fract() == 0.0 => number.whole().try_into().ok(),
            _ => None,
        }
    }

    /// Returns the steps that a comparison with this value takes at most.
    pub(crate) fn weight(&self) -> usize {
        1 + match self {
            Self::String(text) => text.len() / 64,
            Self::Array(items) => items.iter().map(Self::weight).sum(),
            _ => self
                .members()
                .iter()
                .map(|member| member.key.len() / 64 + member.value.weight())
                .sum(),
        }
    }

    pub(crate) fn to_static(&self) -> Json<'static> {
        let member = |Member { key, value, position }: &Member<'_>| Member {
            key: key.to_string().into(),
            value: value.to_static(),
            position: *position,
        };
        match self {
            Self::Null => Json::Null,
            Self::Bool(value) => Json::Bool(*value),
            Self::Number(number) => Json::Number(*number),
            Self::String(text) => Json::String(text.to_string().into()),
            Self::Array(items) => Json::Array(items.iter().map(Self::to_static).collect()),
            Self::Object(members) => Json::Object(members.iter().map(member).collect()),
        }
    }

    /// Returns the text without whitespace, with the keys either sorted or in their original order.
    pub(crate) fn print(&self, is_sorted: bool) -> String {
        // Serializing fails only for keys that are not strings.
        serde_json::to_string(&Printer(self, is_sorted)).unwrap_or_default()
    }
}

struct Printer<'a>(&'a Json<'a>, bool);

impl Serialize for Printer<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Self(json, is_sorted) = *self;
        match json {
            Json::Null => out.serialize_unit(),
            Json::Bool(value) => out.serialize_bool(*value),
            Json::Number(Number::Integer(number)) => out.serialize_i128(*number),
            Json::Number(Number::Float(number)) => out.serialize_f64(*number),
            Json::String(text) => out.serialize_str(text),
            Json::Array(items) => out.collect_seq(items.iter().map(|item| Self(item, is_sorted))),
            Json::Object(_) => {
                let members = json.ordered_members(is_sorted).into_iter();
                out.collect_map(
                    members.map(|member| (&*member.key, Self(&member.value, is_sorted))),
                )
            }
        }
    }
}

struct Parser<'a> {
    budget: &'a mut Budget,
    depth: usize,
}

impl Parser<'_> {
    fn child<E: Error>(&mut self) -> Result<Parser<'_>, E> {
        if self.depth == NESTING_MAX {
            return Err(E::custom(format!(
                "the text is nested more than {NESTING_MAX} levels deep"
            )));
        }
        self.budget.charge(VALUE_BYTES).map_err(E::custom)?;
        Ok(Parser { budget: self.budget, depth: self.depth + 1 })
    }
}

impl<'de> DeserializeSeed<'de> for Parser<'_> {
    type Value = Json<'de>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Json<'de>, D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Parser<'_> {
    type Value = Json<'de>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json<'de>, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json<'de>, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Json<'de>, E> {
        Ok(Json::Number(Number::Integer(number.into())))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Json<'de>, E> {
        Ok(Json::Number(Number::Integer(number.into())))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Json<'de>, E> {
        Ok(Json::Number(Number::Float(number)))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Json<'de>, E> {
        Ok(Json::String(text.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Json<'de>, E> {
        Ok(Json::String(text.to_owned().into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut input: A) -> Result<Json<'de>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = input.next_element_seed(self.child::<A::Error>()?)? {
            items.push(item);
        }
        Ok(Json::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut input: A) -> Result<Json<'de>, A::Error> {
        let mut members = Vec::new();
        while let Some(Json::String(key)) = input.next_key_seed(self.child::<A::Error>()?)? {
            let value = input.next_value_seed(self.child::<A::Error>()?)?;
            members.push(Member { key, value, position: members.len() });
        }
        members.sort_unstable_by(|a, b| a.key.cmp(&b.key).then(b.position.cmp(&a.position)));
        members.dedup_by(|a, b| a.key == b.key);
        Ok(Json::Object(members))
    }
}
