//! Validates a JSON document in a number of steps that is proportional to its size.

use super::{ABSENT, JsonSchema, Keyword, NodeId, ROOT, Rule, type_of};
use crate::document::{Json, Number};
use crate::work::{Undecided, Work, abbreviate};
use crate::{Budget, ValueError};

/// The limit for the estimated memory of a parsed document.
const DOCUMENT_BYTES_MAX: usize = 64 << 20;

/// A validation may take this many steps, plus [`STEPS_PER_BYTE`] for each byte, up to [`STEPS_MAX`].
const BASE_STEPS: usize = 1024;
const STEPS_PER_BYTE: usize = 128;
const STEPS_MAX: usize = 20_000_000;

impl JsonSchema {
    pub(crate) fn validate(&self, bytes: &[u8]) -> Result<(), ValueError> {
        let text = std::str::from_utf8(bytes)
            .map_err(|_| ValueError::Malformed("the value is not valid UTF-8"))?;
        let value = Json::parse(text, &mut Budget::new(DOCUMENT_BYTES_MAX))?;
        let mut work = Work::new(STEPS_MAX.min(BASE_STEPS + STEPS_PER_BYTE * bytes.len()));
        let mut validator = Validator::new(self, &mut work);
        if validator.node(ROOT, &value)? {
            return Ok(());
        }
        let (mut value, mut path) = (&value, Vec::new());
        for index in validator.path.into_iter().rev() {
            let key = value.members().get(index).map(|member| abbreviate(&member.key));
            path.push(key.map_or_else(|| index.to_string(), str::to_owned));
            value = part(value, index).unwrap_or(value);
        }
        let error = match validator.failed {
            Some(Keyword { rule: Rule::Required(names), .. }) => ValueError::MissingField(
                names.iter().find(|name| value.get(name).is_none()).cloned().unwrap_or_default(),
            ),
            None | Some(Keyword { name: "false", .. }) => {
                ValueError::Malformed("the schema allows no value here")
            }
            Some(keyword) => ValueError::Keyword(keyword.name),
        };
        Err(error.within(format!("/{}", path.join("/"))))
    }
}

pub(super) struct Validator<'a> {
    schema: &'a JsonSchema,
    work: &'a mut Work,
    /// The indexes of the items or members that the subschemas in progress have evaluated.
    evaluated: Vec<usize>,
    /// The keyword that caused the latest failure.
    failed: Option<&'a Keyword>,
    /// The indexes that lead to the value of that failure, innermost first.
    path: Vec<usize>,
}

impl<'a> Validator<'a> {
    pub(super) fn new(schema: &'a JsonSchema, work: &'a mut Work) -> Self {
        Self { schema, work, evaluated: Vec::new(), failed: None, path: Vec::new() }
    }

    /// Returns whether a subschema accepts a value.
    pub(super) fn node(&mut self, id: NodeId, value: &Json<'_>) -> Result<bool, Undecided> {
        self.work.enter()?;
        let (start, value_type) = (self.evaluated.len(), type_of(value));
        let is_valid = all(&self.schema.nodes[id], |keyword| {
            self.work.spend(1)?;
            Ok(keyword.types & value_type == 0 || self.keyword(keyword, value, start)?)
        })?;
        if !is_valid {
            self.evaluated.truncate(start);
        }
        self.work.leave();
        Ok(is_valid)
    }

    /// Applies a keyword. The entries of `evaluated` from `start` on belong to its node.
    fn keyword(
        &mut self,
        keyword: &'a Keyword,
        value: &Json<'_>,
        start: usize,
    ) -> Result<bool, Undecided> {
        let (children, mut parts) = (&keyword.children, 0..part_count(value));
        let is_valid = match &keyword.rule {
            // These keywords keep the failure of their subschema, which is more specific.
            Rule::AllOf => return all(children, |child| self.node(*child, value)),
            Rule::Items => return all(parts, |index| self.part(keyword.item(index), value, index)),
            Rule::Properties { .. } => {
                let mut nodes = Vec::new();
                return all(value.members().iter().enumerate(), |(index, member)| {
                    keyword.property(&member.key, &mut nodes, self.work)?;
                    all(nodes.drain(..), |node| self.part(node, value, index))
                });
            }
            Rule::Dependent(name) => {
                self.work.spend(keyword.weight)?;
                return Ok(value.get(name).is_none() || self.node(keyword.last(), value)?);
            }
            Rule::If => {
                let branch = if self.node(children[0], value)? { 1 } else { 2 };
                return self.node(children[branch], value);
            }
            Rule::Unevaluated => {
                self.work.spend(parts.len())?;
                let mut is_done = vec![false; parts.len()];
                self.evaluated[start..].iter().for_each(|index| is_done[*index] = true);
                return all(parts, |index| {
                    Ok(is_done[index] || self.part(keyword.last(), value, index)?)
                });
            }
            Rule::AnyOf if !self.schema.has_unevaluated => {
                any(children, |child| self.node(*child, value))?
            }
            Rule::AnyOf => self.count(children, value)? > 0,
            Rule::OneOf => self.count(children, value)? == 1,
            Rule::Not => !self.node(keyword.last(), value)?,
            Rule::PropertyNames => all(value.members(), |member| {
                self.node(keyword.last(), &Json::String((&*member.key).into()))
            })?,
            Rule::Contains { min, max, evaluates } => {
                let before = self.evaluated.len();
                let count = parts.try_fold(0, |count, index| {
                    self.part(keyword.last(), value, index)
                        .map(|is_match| count + usize::from(is_match))
                })?;
                if !evaluates {
                    self.evaluated.truncate(before);
                }
                (*min..=*max).contains(&count)
            }
            _ => self.assertion(keyword, value)?,
        };
        if !is_valid {
            self.failed = Some(keyword);
            self.path.clear();
        }
        Ok(is_valid)
    }

    /// Applies a keyword that has no subschemas.
    fn assertion(&mut self, keyword: &Keyword, value: &Json<'_>) -> Result<bool, Undecided> {
        let search_steps = |count: usize| value.weight() * (count + 2).ilog2() as usize;
        Ok(match (&keyword.rule, value) {
            (Rule::Enum(values), _) => {
                self.work.spend(search_steps(values.len()))?;
                values.as_slice().binary_search(value).is_ok()
            }
            (Rule::Bound(bound), Json::Number(number)) => bound.allows(*number),
            (Rule::Bound(bound), Json::String(text)) => {
                self.work.spend(value.weight())?;
                bound.allows(Number::Integer(text.chars().count() as i128))
            }
            (Rule::Bound(bound), _) => bound.allows(Number::Integer(part_count(value) as i128)),
            (Rule::MultipleOf(unit), Json::Number(number)) => {
                self.work.spend(32)?;
                number.is_multiple_of(*unit)
            }
            (Rule::Pattern(pattern), Json::String(text)) => pattern.matches(text, self.work)?,
            (Rule::Unique, Json::Array(items)) => {
                self.work.spend(search_steps(items.len()))?;
                let mut items: Vec<_> = items.iter().collect();
                items.sort_unstable();
                items.is_sorted_by(|a, b| a < b)
            }
            (Rule::Required(names), _) => all(names, |name| {
                self.work.spend(1 + name.len() / 64).map(|()| value.get(name).is_some())
            })?,
            _ => false,
        })
    }

    fn count(&mut self, nodes: &[NodeId], value: &Json<'_>) -> Result<usize, Undecided> {
        nodes.iter().try_fold(0, |count, node| Ok(count + usize::from(self.node(*node, value)?)))
    }

    /// Applies a subschema to an item or a member of `parent`.
    fn part(&mut self, id: NodeId, parent: &Json<'_>, index: usize) -> Result<bool, Undecided> {
        let before = self.evaluated.len();
        let is_valid = all(part(parent, index), |value| self.node(id, value))?;
        self.evaluated.truncate(before);
        if !is_valid {
            self.path.push(index);
        } else if self.schema.has_unevaluated && id != ABSENT {
            // The charge also bounds the memory of the list.
            self.work.spend(size_of::<usize>())?;
            self.evaluated.push(index);
        }
        Ok(is_valid)
    }
}

fn part<'a>(parent: &'a Json<'a>, index: usize) -> Option<&'a Json<'a>> {
    match parent {
        Json::Array(items) => items.get(index),
        _ => parent.members().get(index).map(|member| &member.value),
    }
}

fn part_count(value: &Json<'_>) -> usize {
    value.as_array().map_or(value.members().len(), <[_]>::len)
}

/// Like [`Iterator::all`], for a test that can fail.
pub(super) fn all<T>(
    items: impl IntoIterator<Item = T>,
    mut test: impl FnMut(T) -> Result<bool, Undecided>,
) -> Result<bool, Undecided> {
    for item in items {
        if !test(item)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Like [`Iterator::any`], for a test that can fail.
pub(super) fn any<T>(
    items: impl IntoIterator<Item = T>,
    mut test: impl FnMut(T) -> Result<bool, Undecided>,
) -> Result<bool, Undecided> {
    Ok(!all(items, |item| Ok(!test(item)?))?)
}
