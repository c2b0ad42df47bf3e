//! Checks that a reader's schema accepts every document that a writer's schema accepts.
//!
//! Each keyword of the reader must follow from the keywords of the writer. A change for which no rule here proves that,
//! such as a different pattern, is reported as incompatible.

use std::collections::BTreeSet;

use super::validate::{Validator, all, any};
use super::{
    ABSENT, ANY, FRACTION, JsonSchema, Keyword, NUMBER, NodeId, OBJECT, Pattern, ROOT, Rule, Types,
    type_of,
};
use crate::document::{Json, Number};
use crate::rejection::Incompatibility;
use crate::work::{Report, Undecided, Work};

/// The levels of properties that are searched for one that distinguishes the branches of a `oneOf`.
const DISCRIMINATOR_DEPTH: usize = 2;

impl JsonSchema {
    /// Returns the reasons why this schema may reject a document that `writer` accepts.
    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        let (assumed, history) = Default::default();
        let mut comparison =
            Comparison { reader: self, writer, assumed, history, report: Report::new() };
        let result = comparison.accepts(ROOT, vec![ROOT]);
        comparison.report.finish(result)
    }
}

/// What is known about a value that satisfies some subschemas.
#[derive(Clone)]
struct Facts<'a> {
    types: Types,
    keywords: Vec<&'a Keyword>,
    /// The `anyOf` and `oneOf` keywords whose branch is not known.
    choices: Vec<&'a Keyword>,
    /// Subschemas that the value does not satisfy.
    excluded: Vec<NodeId>,
}

impl<'a> Facts<'a> {
    fn new(schema: &'a JsonSchema, nodes: Vec<NodeId>, work: &mut Work) -> Result<Self, Undecided> {
        let (keywords, choices, excluded) = Default::default();
        Self { types: ANY, keywords, choices, excluded }.and(schema, nodes, work)
    }

    fn and(
        &self,
        schema: &'a JsonSchema,
        mut nodes: Vec<NodeId>,
        work: &mut Work,
    ) -> Result<Self, Undecided> {
        work.spend(1 + self.keywords.len() + self.excluded.len())?;
        let (mut facts, mut seen) = (self.clone(), BTreeSet::new());
        while let Some(node) = nodes.pop() {
            if !seen.insert(node) {
                continue;
            }
            for keyword in &schema.nodes[node] {
                work.spend(keyword.weight)?;
                match &keyword.rule {
                    Rule::Never => facts.types &= !keyword.types,
                    Rule::Enum(values) => {
                        facts.types &= values.iter().fold(0, |types, value| types | type_of(value))
                    }
                    Rule::AllOf => nodes.extend(&keyword.children),
                    Rule::AnyOf | Rule::OneOf => facts.choices.push(keyword),
                    _ => {}
                }
                facts.keywords.push(keyword);
            }
        }
        Ok(facts)
    }

    /// Returns the possible values, if they are listed.
    fn values(&self) -> Option<&'a [Json<'static>]> {
        self.keywords.iter().find_map(|keyword| match &keyword.rule {
            Rule::Enum(values) => Some(values.as_slice()),
            _ => None,
        })
    }

    fn required(&self) -> impl Iterator<Item = &'a String> {
        self.keywords.iter().flat_map(|keyword| match &keyword.rule {
            Rule::Required(names) => names.as_slice(),
            _ => &[],
        })
    }

    /// Returns the subschemas that a property satisfies.
    fn property(&self, name: &str, work: &mut Work) -> Result<Vec<NodeId>, Undecided> {
        let mut nodes = Vec::new();
        self.keywords.iter().try_for_each(|keyword| keyword.property(name, &mut nodes, work))?;
        Ok(nodes)
    }

    /// Returns the child at `index`, or the last child, of each keyword with this rule.
    fn children(&self, rule: &Rule, index: usize) -> Vec<NodeId> {
        self.keywords
            .iter()
            .filter(|known| known.rule == *rule)
            .map(|known| known.item(index))
            .collect()
    }

    fn weight(&self) -> usize {
        1 + self.keywords.iter().map(|keyword| keyword.weight).sum::<usize>()
    }
}

struct Comparison<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    /// The arguments of [`Self::accepts`] that are proven or in progress, which ends the recursion of recursive schemas.
    assumed: BTreeSet<(NodeId, Vec<NodeId>)>,
    /// The entries of `assumed` in order. A failure withdraws the later ones, which may depend on it.
    history: Vec<(NodeId, Vec<NodeId>)>,
    report: Report<'a>,
}

impl<'a> Comparison<'a> {
    /// Returns whether `reader` accepts every value that satisfies all of `writers`.
    fn accepts(&mut self, reader: NodeId, mut writers: Vec<NodeId>) -> Result<bool, Undecided> {
        self.report.work.spend(4 + writers.len())?;
        writers.sort_unstable();
        writers.dedup();
        if self.reader.nodes[reader].is_empty() || !self.assumed.insert((reader, writers.clone())) {
            return Ok(true);
        }
        let before = self.history.len();
        self.history.push((reader, writers.clone()));
        if any(&writers, |writer| self.are_equal(&[reader], &[*writer]))? {
            return Ok(true);
        }
        let facts = Facts::new(self.writer, writers, &mut self.report.work)?;
        let result = self.cases(reader, facts)?;
        if !result {
            for entry in self.history.drain(before..) {
                self.assumed.remove(&entry);
            }
        }
        Ok(result)
    }

    /// Like [`Self::node`], but considers each branch of the writer's choices separately if necessary.
    fn cases(&mut self, reader: NodeId, mut facts: Facts<'a>) -> Result<bool, Undecided> {
        let before = self.report.found.len();
        if self.node(reader, &facts)? {
            return Ok(true);
        }
        let Some(choice) = facts.choices.pop() else { return Ok(false) };
        self.report.found.truncate(before);
        self.report.work.enter()?;
        let result = all(&choice.children, |branch| {
            let mut facts = facts.and(self.writer, vec![*branch], &mut self.report.work)?;
            if choice.rule == Rule::OneOf {
                self.report.work.spend(choice.weight)?;
                facts.excluded.extend(choice.children.iter().filter(|other| *other != branch));
            }
            self.cases(reader, facts)
        });
        self.report.work.leave();
        result
    }

    fn node(&mut self, reader: NodeId, facts: &Facts<'a>) -> Result<bool, Undecided> {
        self.report.work.spend(facts.weight())?;
        let before = self.report.found.len();
        self.report.work.enter()?;
        let mut result = true;
        for keyword in &self.reader.nodes[reader] {
            self.report.work.spend(keyword.weight + facts.weight())?;
            result &= keyword.types & facts.types == 0
                || any(&facts.keywords, |known| self.implies(known, keyword))?
                || self.keyword(keyword, facts)?;
            if !result && keyword.rule == Rule::Never {
                break;
            }
        }
        self.report.work.leave();
        let Some(values) = facts.values().filter(|_| !result) else { return Ok(result) };
        self.report.found.truncate(before);
        all(values.iter().filter(|value| type_of(value) & facts.types != 0), |value| {
            if Validator::new(self.reader, &mut self.report.work).node(reader, value)? {
                return Ok(true);
            }
            let message =
                format!("the reader does not accept the writer's value {}", value.print(false));
            self.report.reject("ENUM_ARRAY_NARROWED", &message)
        })
    }

    /// Returns whether one keyword of the writer is at least as strict as a keyword of the reader.
    fn implies(&mut self, known: &Keyword, keyword: &Keyword) -> Result<bool, Undecided> {
        Ok(match (&known.rule, &keyword.rule) {
            _ if known.types != keyword.types => false,
            (Rule::Bound(known), Rule::Bound(bound)) => {
                known == bound || (known.is_max == bound.is_max && bound.allows(known.limit))
            }
            (Rule::MultipleOf(known), Rule::MultipleOf(unit)) => known.is_multiple_of(*unit),
            // Its meaning depends on the other keywords of its node.
            (Rule::Unevaluated, _) => false,
            (left, right) => left == right && self.are_equal(&keyword.children, &known.children)?,
        })
    }

    fn keyword(&mut self, keyword: &'a Keyword, facts: &Facts<'a>) -> Result<bool, Undecided> {
        let rule = match &keyword.rule {
            Rule::AllOf => return all(&keyword.children, |child| self.node(*child, facts)),
            Rule::Properties { .. } => return self.properties(keyword, facts),
            Rule::PropertyNames => {
                return self.within("*", keyword.last(), facts.children(&keyword.rule, 0));
            }
            Rule::Items => {
                let lists = facts.keywords.iter().filter(|known| known.rule == Rule::Items);
                let count = lists
                    .fold(keyword.children.len(), |count, known| count.max(known.children.len()));
                self.report.work.spend(count * facts.keywords.len())?;
                return all(0..count, |index| {
                    self.within("[]", keyword.item(index), facts.children(&Rule::Items, index))
                });
            }
            Rule::Required(names) => {
                let known: BTreeSet<_> = facts.required().collect();
                return all(names.iter().filter(|name| !known.contains(name)), |name| {
                    self.reject_property(
                        name,
                        "REQUIRED_ATTRIBUTE_ADDED",
                        "the reader requires this property, but the writer does not",
                    )
                });
            }
            Rule::Dependent(name) => {
                let work = &mut self.report.work;
                let is_forbidden =
                    Facts::new(self.writer, facts.property(name, work)?, work)?.types == 0;
                let mut facts = facts.and(self.writer, facts.children(&keyword.rule, 0), work)?;
                facts.types &= OBJECT;
                return Ok(is_forbidden || self.node(keyword.last(), &facts)?);
            }
            Rule::AnyOf | Rule::OneOf if self.choice(keyword, facts)? => return Ok(true),
            Rule::Not if self.excludes(keyword.last(), facts)? => return Ok(true),
            Rule::Bound(bound)
                if keyword.types != NUMBER && !bound.is_max && bound.allows(Number::Integer(0)) =>
            {
                return Ok(true);
            }
            Rule::MultipleOf(unit)
                if facts.types & FRACTION == 0 && Number::Integer(1).is_multiple_of(*unit) =>
            {
                return Ok(true);
            }
            Rule::Never if keyword.types == ANY => {
                return self.report.reject(
                    "REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    "the writer allows a value here, but the reader does not",
                );
            }
            Rule::Never if facts.types & !keyword.types == 0 => "TYPE_CHANGED",
            Rule::Never => "TYPE_NARROWED",
            Rule::AnyOf | Rule::OneOf => "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
            _ => "CONSTRAINT_ADDED_OR_NARROWED",
        };
        self.report.reject(
            rule,
            &format!("the reader's \"{}\" may reject values that the writer allows", keyword.name),
        )
    }

    fn properties(&mut self, keyword: &'a Keyword, facts: &Facts<'a>) -> Result<bool, Undecided> {
        let all_names: BTreeSet<_> =
            facts.keywords.iter().copied().chain([keyword]).flat_map(names).collect();
        let mut result = true;
        for name in all_names {
            let (mut readers, before) = (Vec::new(), self.report.found.len());
            keyword.property(name, &mut readers, &mut self.report.work)?;
            let writers = facts.property(name, &mut self.report.work)?;
            if all(readers, |reader| self.within(name, reader, writers.clone()))? {
                continue;
            }
            result = false;
            let is_new =
                facts.keywords.iter().all(|known| names(known).binary_search(name).is_err());
            if is_new && writers.iter().all(|writer| self.writer.nodes[*writer].is_empty()) {
                self.report.found.truncate(before);
                let message = "the reader restricts this property, but the writer allows any value for it, because it does not set \"additionalProperties\" to false";
                self.reject_property(name, "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", message)?;
            }
        }
        // Any other property falls under a pattern of the writer, or is one of its additional properties.
        let known =
            facts.keywords.iter().find(|known| matches!(known.rule, Rule::Properties { .. }));
        let (readers, writers) =
            (unnamed(keyword), known.map_or(vec![(None, ABSENT)], |known| unnamed(known)));
        self.report.work.spend(keyword.weight * writers.len())?;
        for (pattern, reader) in &readers {
            let is_shared = writers.iter().any(|(other, _)| other == pattern);
            for (other, writer) in &writers {
                let is_relevant = match pattern {
                    _ if other == pattern => true,
                    Some(_) => !is_shared,
                    None => readers.iter().all(|(own, _)| own != other),
                };
                result &= !is_relevant || self.within("*", *reader, vec![*writer])?;
            }
        }
        Ok(result)
    }

    /// Returns whether a branch accepts the values of each type and, for `oneOf`, no other branch does.
    fn choice(&mut self, keyword: &Keyword, facts: &Facts<'a>) -> Result<bool, Undecided> {
        let before = self.report.found.len();
        all(
            (0..Types::BITS).map(|bit| facts.types & (1 << bit)).filter(|types| *types != 0),
            |types| {
                let facts =
                    Facts { types, ..facts.and(self.writer, Vec::new(), &mut self.report.work)? };
                let mut candidates = Vec::new();
                for branch in &keyword.children {
                    if !self.excludes(*branch, &facts)? {
                        candidates.push(*branch);
                    }
                }
                let is_ambiguous = keyword.rule == Rule::OneOf && candidates.len() > 1;
                let result = !is_ambiguous && any(candidates, |branch| self.node(branch, &facts))?;
                if result {
                    self.report.found.truncate(before);
                }
                Ok(result)
            },
        )
    }

    /// Returns whether `reader` rejects every value with these facts.
    fn excludes(&mut self, reader: NodeId, facts: &Facts<'a>) -> Result<bool, Undecided> {
        Ok(self.are_disjoint(vec![reader], facts, 0)?
            || any(&facts.excluded, |writer| self.are_equal(&[reader], &[*writer]))?)
    }

    fn are_disjoint(
        &mut self,
        readers: Vec<NodeId>,
        facts: &Facts<'a>,
        depth: usize,
    ) -> Result<bool, Undecided> {
        self.report.work.spend(facts.weight())?;
        let own = Facts::new(self.reader, readers, &mut self.report.work)?;
        match (own.types & facts.types, own.values(), facts.values()) {
            (0, ..) => Ok(true),
            (_, Some(left), Some(right)) => {
                Ok(left.iter().all(|value| right.binary_search(value).is_err()))
            }
            (OBJECT, ..) if depth < DISCRIMINATOR_DEPTH => {
                any(own.required().chain(facts.required()), |name| {
                    let work = &mut self.report.work;
                    let readers = own.property(name, work)?;
                    let facts = Facts::new(self.writer, facts.property(name, work)?, work)?;
                    self.are_disjoint(readers, &facts, depth + 1)
                })
            }
            _ => Ok(false),
        }
    }

    /// Returns whether two lists of subschemas have the same keywords at every level.
    fn are_equal(&mut self, readers: &[NodeId], writers: &[NodeId]) -> Result<bool, Undecided> {
        let (mut pending, mut seen) = (vec![(readers, writers)], BTreeSet::new());
        while let Some((readers, writers)) = pending.pop() {
            self.report.work.spend(1)?;
            if readers.len() != writers.len() {
                return Ok(false);
            }
            for (reader, writer) in readers.iter().zip(writers).filter(|pair| seen.insert(*pair)) {
                let (left, right) = (&self.reader.nodes[*reader], &self.writer.nodes[*writer]);
                if left.len() != right.len() || (*reader == ABSENT) != (*writer == ABSENT) {
                    return Ok(false);
                }
                for (left, right) in left.iter().zip(right) {
                    self.report.work.spend(left.weight)?;
                    if left.types != right.types || left.rule != right.rule {
                        return Ok(false);
                    }
                    pending.push((&left.children, &right.children));
                }
            }
        }
        Ok(true)
    }

    fn within(
        &mut self,
        name: &'a str,
        reader: NodeId,
        writers: Vec<NodeId>,
    ) -> Result<bool, Undecided> {
        self.report.path.push(name);
        let result = self.accepts(reader, writers);
        self.report.path.pop();
        result
    }

    fn reject_property(
        &mut self,
        name: &'a str,
        rule: &'static str,
        message: &str,
    ) -> Result<bool, Undecided> {
        self.report.path.push(name);
        let result = self.report.reject(rule, message);
        self.report.path.pop();
        result
    }
}

fn names(keyword: &Keyword) -> &[String] {
    if let Rule::Properties { names, .. } = &keyword.rule { names } else { &[] }
}

/// Returns the subschema of each pattern and, without a pattern, that of the additional properties.
fn unnamed(keyword: &Keyword) -> Vec<(Option<&Pattern>, NodeId)> {
    let Rule::Properties { names, patterns } = &keyword.rule else { return Vec::new() };
    patterns
        .iter()
        .map(Some)
        .chain([None])
        .zip(keyword.children[names.len()..].iter().copied())
        .collect()
}
