//! Validates a JSON document in a limited number of steps.

use std::collections::BTreeMap;

use super::{ABSENT, DIVISION_STEPS, JsonSchema, Keyword, NodeId, ROOT, Rule, type_of};
use crate::document::{Json, Number};
use crate::work::{Undecided, Work, abbreviate};
use crate::{Budget, ValueError};

/// The limit for the estimated memory of a parsed document.
const DOCUMENT_BYTES_MAX: usize = 64 << 20;

/// The steps that a validation may take. A small document can need many of them if its schema is large.
const STEPS_MAX: usize = 20_000_000;

/// The result of a reference is kept if it took this many steps. Keeping it costs as many, which bounds the memory.
const KEPT_STEPS: usize = 256;

impl JsonSchema {
    pub(crate) fn validate(&self, bytes: &[u8]) -> Result<(), ValueError> {
        let text = std::str::from_utf8(bytes)
            .map_err(|_| ValueError::Malformed("the value is not valid UTF-8"))?;
        let mut budget = Budget::new(DOCUMENT_BYTES_MAX);
        let value = Json::parse(text, &mut budget).map_err(|error| match error {
            ValueError::InvalidJson(_) => error,
            _ => ValueError::Undecided("the document has too many values, levels or digits"),
        })?;
        let mut validator = Validator {
            schema: self,
            work: Work::new(STEPS_MAX),
            evaluated: Vec::new(),
            failed: None,
            path: Vec::new(),
            results: BTreeMap::new(),
        };
        if validator.node(ROOT, &value)? {
            return Ok(());
        }
        let mut value = &value;
        let mut path = Vec::new();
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

struct Validator<'a> {
    schema: &'a JsonSchema,
    work: Work,
    /// The indexes of the items or members that the subschemas in progress have evaluated.
    evaluated: Vec<usize>,
    /// The keyword that caused the latest failure.
    failed: Option<&'a Keyword>,
    /// The indexes that lead to the value of that failure, innermost first.
    path: Vec<usize>,
    /// The results of expensive references by their target and the address of the value. Without them, the branches of a
    /// recursive `oneOf` would take exponential time.
    results: BTreeMap<(NodeId, *const u8), Outcome<'a>>,
}

/// The entries that a subschema has added to [`Validator::evaluated`], or else the keyword and the path of its failure.
type Outcome<'a> = Result<Vec<usize>, (Option<&'a Keyword>, Vec<usize>)>;

impl<'a> Validator<'a> {
    /// Returns whether a subschema accepts a value.
    fn node(&mut self, id: NodeId, value: &Json<'_>) -> Result<bool, Undecided> {
        self.work.enter()?;
        self.work.spend(value.as_number().map_or(0, Number::weight))?;
        let start = self.evaluated.len();
        let value_type = type_of(value);
        let is_valid = all(&self.schema.nodes[id].keywords, |keyword| {
            self.work.spend(1)?;
            Ok(keyword.types & value_type == 0 || self.keyword(keyword, value, start)?)
        })?;
        if !is_valid {
            self.evaluated.truncate(start);
        }
        self.work.leave();
        Ok(is_valid)
    }

    /// Like [`Self::node`], but reuses an earlier result.
    fn reference(&mut self, id: NodeId, value: &Json<'_>) -> Result<bool, Undecided> {
        // The name of a property is a temporary value, but its text stays in place.
        let key = (id, value.as_str().map_or(std::ptr::from_ref(value).cast(), str::as_ptr));
        match self.results.get(&key) {
            Some(Ok(evaluated)) => {
                self.work.spend(size_of_val(evaluated.as_slice()))?;
                self.evaluated.extend(evaluated);
                return Ok(true);
            }
            Some(Err(failure)) => {
                (self.failed, self.path) = failure.clone();
                return Ok(false);
            }
            None => {}
        }
        let start = self.evaluated.len();
        let steps_left = self.work.steps_left();
        let is_valid = self.node(id, value)?;
        if steps_left - self.work.steps_left() >= KEPT_STEPS {
            let mut evaluated = self.evaluated[start..].to_vec();
            self.work
                .spend(KEPT_STEPS + size_of::<usize>() * (evaluated.len() + self.path.len()))?;
            evaluated.sort_unstable();
            evaluated.dedup();
            let failure = || (self.failed, self.path.clone());
            let outcome = if is_valid { Ok(evaluated) } else { Err(failure()) };
            self.results.insert(key, outcome);
        }
        Ok(is_valid)
    }

    /// Applies a keyword. The entries of `evaluated` from `start` on belong to its node.
    fn keyword(
        &mut self,
        keyword: &'a Keyword,
        value: &Json<'_>,
        start: usize,
    ) -> Result<bool, Undecided> {
        let children = &keyword.children;
        let mut parts = 0..part_count(value);
        let is_valid = match &keyword.rule {
            // These keywords keep the failure of their subschema, which is more specific.
            Rule::Reference => return self.reference(keyword.last(), value),
            Rule::AllOf => return all(children, |child| self.node(*child, value)),
            Rule::Items => return all(parts, |index| self.part(keyword.item(index), value, index)),
            Rule::Properties { .. } => {
                let mut nodes = Vec::new();
                return all(value.members().iter().enumerate(), |(index, member)| {
                    keyword.property(&member.key, &mut nodes, &mut self.work)?;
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
                !all(children, |child| Ok(!self.node(*child, value)?))?
            }
            Rule::AnyOf => self.count(children, value)? > 0,
            Rule::OneOf => self.count(children, value)? == 1,
            Rule::Not => !self.node(keyword.last(), value)?,
            Rule::PropertyNames => all(value.members(), |member| {
                self.node(keyword.last(), &Json::String((&*member.key).into()))
            })?,
            Rule::Contains { counts, evaluates } => {
                let before = self.evaluated.len();
                let count = parts.try_fold(0, |count, index| {
                    self.part(keyword.last(), value, index)
                        .map(|is_match| count + usize::from(is_match))
                })?;
                if !evaluates {
                    self.evaluated.truncate(before);
                }
                counts.map_or(count > 0, |(min, max)| (min..=max).contains(&count))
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
            (Rule::Bound(bound), Json::Number(number)) => bound.allows(number.cmp(&bound.limit)),
            (Rule::Bound(bound), Json::String(text)) => {
                self.work.spend(value.weight())?;
                bound.allows_length(text.chars().count())
            }
            (Rule::Bound(bound), _) => bound.allows_length(part_count(value)),
            (Rule::MultipleOf(unit), Json::Number(number)) => {
                self.work.spend(keyword.weight + DIVISION_STEPS * value.weight())?;
                number.is_multiple_of(unit)
            }
            (Rule::Pattern(pattern), Json::String(text)) => {
                pattern.matches(text, &mut self.work)?
            }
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
fn all<T>(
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
