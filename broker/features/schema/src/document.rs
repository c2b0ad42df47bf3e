//! A JSON tree that is limited in memory, and keeps the order of keys and the digits of numbers, unlike
//! [`serde_json::Value`].
//!
//! `serde_json` checks the syntax, but cannot build the tree. It rounds numbers unless it has the feature
//! `arbitrary_precision`, which would affect all other crates.

mod number;

use std::borrow::Cow;

use serde::de::IgnoredAny;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

pub(crate) use self::number::Number;
use crate::{Budget, NESTING_MAX, ValueError};

/// The estimated memory of a value or key without its text, including the spare capacity of its parent.
const VALUE_BYTES: usize = 80;

/// A JSON value. Comparisons ignore the order of keys and the notation of numbers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    Number(Number<'a>),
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

/// Implements the comparison traits by comparing a key. Without a key, it derives them from [`Ord`].
macro_rules! order_by {
    ($type:ty, |$this:ident| $key:expr) => {
        impl Ord for $type {
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                let [left, right] = [self, other].map(|$this| $key);
                left.cmp(&right)
            }
        }
        order_by!($type);
    };
    ($type:ty) => {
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

order_by!(Member<'_>, |member| (&member.key, &member.value));

impl<'a> Json<'a> {
    pub(crate) fn parse(text: &'a str, budget: &mut Budget) -> Result<Self, ValueError> {
        budget.charge(text.len())?;
        serde_json::from_str::<IgnoredAny>(text).map_err(ValueError::InvalidJson)?;
        let mut parser = Parser { rest: text, budget };
        Ok(parser.value(0)?.unwrap_or(Self::Null))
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

    pub(crate) fn as_number(&self) -> Option<&Number<'a>> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }

    /// Returns an integer that is not negative, saturated.
    pub(crate) fn as_count(&self) -> Option<usize> {
        let count = self.as_number().filter(|number| number.is_integer())?.float();
        (count >= 0.0).then_some(count as usize)
    }

    /// Returns the steps that a comparison with this value takes at most.
    pub(crate) fn weight(&self) -> usize {
        1 + match self {
            Self::Number(number) => number.weight(),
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
            Self::Number(number) => Json::Number(number.to_static()),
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
            Json::Number(number) => serde_json::from_str::<&RawValue>(number.text())
                .map_err(S::Error::custom)?
                .serialize(out),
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

/// Builds the tree of a text whose syntax is valid.
struct Parser<'a, 'b> {
    rest: &'a str,
    budget: &'b mut Budget,
}

impl<'a> Parser<'a, '_> {
    /// Returns the next value or key, or `None` at the end of its array or object.
    fn value(&mut self, depth: usize) -> Result<Option<Json<'a>>, ValueError> {
        let token = self.token();
        if matches!(token, "" | "]" | "}") {
            return Ok(None);
        }
        if depth > NESTING_MAX {
            return Err(ValueError::JsonTooDeep);
        }
        self.budget.charge(VALUE_BYTES)?;
        Ok(Some(match token {
            "null" => Json::Null,
            "true" | "false" => Json::Bool(token == "true"),
            "[" => Json::Array(
                std::iter::from_fn(|| self.value(depth + 1).transpose())
                    .collect::<Result<_, _>>()?,
            ),
            "{" => Json::Object(self.members(depth + 1)?),
            _ if !token.starts_with('"') => {
                Json::Number(Number::new(token.into()).ok_or(ValueError::NumberTooLarge)?)
            }
            _ if token.contains('\\') => {
                Json::String(serde_json::from_str(token).map_err(ValueError::InvalidJson)?)
            }
            _ => Json::String(token.trim_matches('"').into()),
        }))
    }

    fn members(&mut self, depth: usize) -> Result<Vec<Member<'a>>, ValueError> {
        let mut members = Vec::new();
        while let Some(Json::String(key)) = self.value(depth)?
            && let Some(value) = self.value(depth)?
        {
            members.push(Member { key, value, position: members.len() });
        }
        members.sort_unstable_by(|a, b| a.key.cmp(&b.key).then(b.position.cmp(&a.position)));
        members.dedup_by(|a, b| a.key == b.key);
        // The first allocation has room for four members, which the budget does not cover.
        members.shrink_to_fit();
        Ok(members)
    }

    /// Returns the next bracket, string, number or literal.
    fn token(&mut self) -> &'a str {
        let is_separator = |byte: &u8| matches!(byte, 0..=b' ' | b',' | b':');
        let text = &self.rest[self.rest.bytes().take_while(is_separator).count()..];
        let is_inside = |byte: &u8| !is_separator(byte) && !matches!(byte, b']' | b'}');
        let length = match text.bytes().next() {
            Some(b'"') => string_length(text),
            Some(b'[' | b']' | b'{' | b'}') => 1,
            _ => text.bytes().take_while(is_inside).count(),
        };
        self.rest = &text[length..];
        &text[..length]
    }
}

/// Returns the length of the string at the start of `text`, including its quotes.
fn string_length(text: &str) -> usize {
    let is_end = |index: &usize| {
        text[..*index].bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 0
    };
    let mut quotes = text.match_indices('"').skip(1).map(|(index, _)| index);
    quotes.find(is_end).map_or(text.len(), |index| index + 1)
}

/// Replaces the comments `/* */` and `//` with spaces, so that errors keep their line and column.
pub(crate) fn without_comments(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find(['"', '/']) {
        let tail = &rest[start..];
        let length = match tail.as_bytes() {
            [b'"', ..] => Some(string_length(tail)),
            [_, b'/', ..] => tail.find(['\n', '\r']).or(Some(tail.len())),
            [_, b'*', ..] => tail[2..].find("*/").map(|length| length + "/**/".len()),
            _ => None,
        };
        let Some((token, after)) = length.map(|length| tail.split_at(length)) else { break };
        out.push_str(&rest[..start]);
        if token.starts_with('"') {
            out.push_str(token);
        } else {
            out.extend(token.bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }));
        }
        rest = after;
    }
    out + rest
}
