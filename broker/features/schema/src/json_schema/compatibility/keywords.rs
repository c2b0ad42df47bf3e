//! Compares the keywords of two shapes of the same kind.

use super::Comparison;
use super::shape::{Form, Shape};
use crate::json_schema::{
    ABSENT, ARRAY, DIVISION_STEPS, INTEGER, Keyword, NUMBER, NodeId, OBJECT, Pattern, Rule, Types,
};
use crate::rejection::Policy;
use crate::work::Undecided;

/// The rules that a keyword breaks if it is new, and if it is stricter.
const NARROWED: [(&str, [&str; 2]); 13] = [
    ("minimum", ["MINIMUM_ADDED", "MINIMUM_INCREASED"]),
    ("maximum", ["MAXIMUM_ADDED", "MAXIMUM_DECREASED"]),
    ("exclusiveMinimum", ["EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"]),
    ("exclusiveMaximum", ["EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"]),
    ("multipleOf", ["MULTIPLE_OF_ADDED", "MULTIPLE_OF_CHANGED"]),
    ("minLength", ["MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"]),
    ("maxLength", ["MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"]),
    ("pattern", ["PATTERN_ADDED", "PATTERN_CHANGED"]),
    ("minItems", ["MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"]),
    ("maxItems", ["MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"]),
    ("uniqueItems", ["UNIQUE_ITEMS_ADDED", "UNIQUE_ITEMS_ADDED"]),
    ("minProperties", ["MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"]),
    ("maxProperties", ["MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"]),
];

/// The keywords whose last child applies to the properties or items that are not listed, with the rules that the reader
/// breaks if it forbids those, and if it restricts them.
const UNLISTED: [(&str, Types, [&str; 2]); 4] = [
    ("properties", OBJECT, ["ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"]),
    (
        "unevaluatedProperties",
        OBJECT,
        ["UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"],
    ),
    ("items", ARRAY, ["ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"]),
    ("unevaluatedItems", ARRAY, ["UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"]),
];

/// The properties or the leading items that a shape lists.
struct Content<'a> {
    shape: Shape<'a>,
    /// The sorted names of the properties.
    names: &'a [String],
    patterns: &'a [Pattern],
    /// The subschemas of the names followed by those of the patterns, or those of the items.
    listed: &'a [NodeId],
    /// The subschema of everything else.
    rest: NodeId,
    required: &'a [String],
}

impl<'a> Content<'a> {
    fn new(shape: Shape<'a>, name: &str, unevaluated: &str) -> Self {
        let keyword = shape.find(name);
        let (names, patterns) = match keyword.map(|keyword| &keyword.rule) {
            Some(Rule::Properties { names, patterns }) => (&names[..], &patterns[..]),
            _ => Default::default(),
        };
        let split = keyword.and_then(|keyword| keyword.children.split_last());
        let (rest, listed) = split.unwrap_or((&ABSENT, &[]));
        let rest = match shape.find(unevaluated) {
            Some(unevaluated) if shape.node_at(*rest).keywords.is_empty() => unevaluated.last(),
            _ => *rest,
        };
        let required = shape.find("required").and_then(required).unwrap_or_default();
        Self { shape, names, patterns, listed, rest, required }
    }

    fn property(&self, name: &String) -> Option<NodeId> {
        Some(self.listed[self.names.binary_search(name).ok()?])
    }

    fn requires(&self, name: &String) -> bool {
        self.required.binary_search(name).is_ok()
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn keywords(
        &mut self,
        writer: Shape<'a>,
        reader: Shape<'a>,
    ) -> Result<(), Undecided> {
        if let (Some(old), Some(new)) = (writer.keyword(), reader.keyword()) {
            return self.general((writer, old), (reader, new));
        }
        let (Form::Type(before), Form::Type(after)) = (writer.form, reader.form) else {
            return Ok(());
        };
        if before == NUMBER && after == INTEGER {
            self.reject(None, "TYPE_NARROWED", "the reader allows only integers")?;
        }
        let olds = &writer.node().keywords;
        let news = &reader.node().keywords;
        self.report.work.spend(olds.len() + news.len())?;
        for new in news.iter().filter(|new| new.types & after != 0) {
            self.report.work.spend(new.weight + olds.len() / 8)?;
            match &new.rule {
                Rule::Dependent(name) => self.dependency(name, writer, (reader, new))?,
                _ => self.constraint(writer.find(new.name), new)?,
            }
        }
        match after {
            OBJECT => self.properties(writer, reader)?,
            ARRAY => self.items(writer, reader)?,
            _ => {}
        }
        for (name, _, rules) in UNLISTED.into_iter().filter(|(_, types, _)| *types == after) {
            let [old, new] = [writer, reader].map(|it| it.find(name).map_or(ABSENT, Keyword::last));
            let pair = (self.child(writer, old)?, self.child(reader, new)?);
            let step = Some(if after == OBJECT { "*" } else { "[]" });
            let rule = match (pair.0.form, pair.1.form) {
                (Form::Nothing, _) | (_, Form::Any) => continue,
                (_, Form::Nothing) => rules[0],
                (Form::Any, _) => rules[1],
                _ => {
                    self.require(step, pair)?;
                    continue;
                }
            };
            if after == ARRAY || self.policy == Policy::Strict {
                self.reject(step, rule, "the reader restricts values that the writer allows here")?;
            }
        }
        Ok(())
    }

    /// Compares a keyword that applies to all types.
    fn general(
        &mut self,
        (writer, old): (Shape<'a>, &Keyword),
        (reader, new): (Shape<'a>, &Keyword),
    ) -> Result<(), Undecided> {
        self.report.work.spend(old.weight + new.weight)?;
        match (&old.rule, &new.rule) {
            (Rule::Enum(before), Rule::Enum(after)) => {
                if let Some(lost) = before.iter().find(|it| after.binary_search(it).is_err()) {
                    let is_subset = after.iter().all(|it| before.binary_search(it).is_ok());
                    let rule = if is_subset { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
                    let message = format!("the reader lacks the value {}", lost.print(false));
                    self.reject(None, rule, &message)?;
                }
            }
            (Rule::Not, Rule::Not) => {
                let reversed = (self.child(reader, new.last())?, self.child(writer, old.last())?);
                if !self.trial(reversed)? {
                    self.reject(None, "NOT_TYPE_EXTENDED", "the reader's \"not\" excludes more")?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Rejects a keyword of the reader that is new or stricter.
    fn constraint(&mut self, old: Option<&Keyword>, new: &Keyword) -> Result<(), Undecided> {
        let rules = NARROWED.iter().find(|(name, _)| *name == new.name).map(|(_, rules)| *rules);
        let rule = match (old.map(|old| &old.rule), &new.rule, rules) {
            (old, Rule::Contains { counts: Some((min, max)), .. }, _) => match old {
                Some(Rule::Contains { counts: Some((old_min, old_max)), .. }) => (min > old_min)
                    .then_some("MIN_CONTAINS_INCREASED")
                    .or((max < old_max).then_some("MAX_CONTAINS_DECREASED")),
                _ => Some("MIN_CONTAINS_ADDED"),
            },
            (None, _, Some([added, _])) => Some(added),
            (Some(old), new, Some([_, stricter])) => match (old, new) {
                // Confluent's registry rounds the limits for this comparison.
                (Rule::Bound(old), Rule::Bound(new)) => {
                    if new.is_max {
                        new.rounded < old.rounded
                    } else {
                        new.rounded > old.rounded
                    }
                }
                (Rule::MultipleOf(old), Rule::MultipleOf(new)) => {
                    self.report.work.spend(DIVISION_STEPS * old.weight())?;
                    old != new && !old.is_multiple_of(new)
                }
                (Rule::Pattern(old), Rule::Pattern(new)) => old.source != new.source,
                _ => false,
            }
            .then_some(stricter),
            _ => None,
        };
        let Some(rule) = rule else { return Ok(()) };
        let message = format!("the reader's \"{}\" may reject values of the writer", new.name);
        self.reject(None, rule, &message)
    }

    fn dependency(
        &mut self,
        name: &'a str,
        writer: Shape<'a>,
        (reader, new): (Shape<'a>, &'a Keyword),
    ) -> Result<(), Undecided> {
        // The child of a list of names has one keyword, which is named after its parent.
        let names = |shape: Shape<'a>, keyword: &Keyword| {
            let only = shape.node_at(keyword.last()).keywords.first();
            only.filter(|only| only.name == keyword.name).and_then(required)
        };
        let after = names(reader, new);
        let old = writer.node().keywords.iter().find(|old| {
            matches!(&old.rule, Rule::Dependent(other) if other == name)
                && names(writer, old).is_some() == after.is_some()
        });
        let rule = match (old, after) {
            (Some(old), None) => {
                let pair = (self.child(writer, old.last())?, self.child(reader, new.last())?);
                return self.require(None, pair);
            }
            (None, None) => "DEPENDENCY_SCHEMA_ADDED",
            (_, Some(after)) => {
                self.report.work.spend(reader.node_at(new.last()).weight())?;
                let before = old.and_then(|old| names(writer, old)).unwrap_or_default();
                if after.iter().all(|name| before.binary_search(name).is_ok()) {
                    return Ok(());
                }
                if old.is_some() { "DEPENDENCY_ARRAY_EXTENDED" } else { "DEPENDENCY_ARRAY_ADDED" }
            }
        };
        self.reject(Some(name), rule, "the reader has a new dependency for this property")
    }

    fn properties(&mut self, writer: Shape<'a>, reader: Shape<'a>) -> Result<(), Undecided> {
        let [old, new] =
            [writer, reader].map(|it| Content::new(it, "properties", "unevaluatedProperties"));
        self.report.work.spend(writer.node().weight())?;
        for (name, id) in old.names.iter().zip(old.listed) {
            if new.property(name).is_none() {
                let pair = (self.child(writer, *id)?, self.unlisted(&new, name)?);
                if pair.1.form != Form::Nothing {
                    self.require(Some(name), pair)?;
                } else if pair.0.form != Form::Nothing && self.policy == Policy::Strict {
                    let message = "the writer has this property, but the reader does not allow it";
                    self.reject(Some(name), "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", message)?;
                }
            }
        }
        for (name, id) in new.names.iter().zip(new.listed) {
            let after = self.child(reader, *id)?;
            let known = old.property(name);
            let before = match known {
                Some(id) => self.child(writer, id)?,
                None => self.unlisted(&old, name)?,
            };
            let has_default = reader.node_at(*id).has_default || after.node().has_default;
            let is_mandatory = new.requires(name) && !has_default;
            let is_open = known.is_none() && before.form == Form::Any;
            if !is_open {
                self.require(Some(name), (before, after))?;
            }
            let rule = match (known, is_open) {
                (Some(_), _) if is_mandatory && !old.requires(name) => "REQUIRED_ATTRIBUTE_ADDED",
                (None, false) if is_mandatory => "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                _ if !is_open || after.form == Form::Any => continue,
                _ if is_mandatory => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                _ if self.policy == Policy::Lenient => continue,
                _ if new.requires(name) => {
                    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL"
                }
                _ => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
            };
            let message = if is_mandatory {
                "the reader requires this property, but the writer does not"
            } else {
                "the reader restricts this property, but the writer allows any value for it, because it does not set \"additionalProperties\" to false"
            };
            self.reject(Some(name), rule, message)?;
        }
        Ok(())
    }

    /// Returns the subschema for a property that `content` does not list.
    fn unlisted(&mut self, content: &Content<'a>, name: &str) -> Result<Shape<'a>, Undecided> {
        for (pattern, id) in content.patterns.iter().zip(&content.listed[content.names.len()..]) {
            if pattern.matches(name, &mut self.report.work)? {
                return self.child(content.shape, *id);
            }
        }
        let mut rest = self.child(content.shape, content.rest)?;
        // Patterns close an object, unless it has a subschema for the other properties.
        if !content.patterns.is_empty() && rest.node().is_true {
            rest.form = Form::Nothing;
        }
        Ok(rest)
    }

    fn items(&mut self, writer: Shape<'a>, reader: Shape<'a>) -> Result<(), Undecided> {
        let [old, new] = [writer, reader].map(|it| Content::new(it, "items", "unevaluatedItems"));
        for index in 0..old.listed.len().max(new.listed.len()) {
            let before = old.listed.get(index);
            let after = new.listed.get(index);
            let pair = (
                self.child(writer, *before.unwrap_or(&old.rest))?,
                self.child(reader, *after.unwrap_or(&new.rest))?,
            );
            let rule = match (pair.0.form, pair.1.form) {
                (Form::Nothing, _) | (_, Form::Any) => continue,
                (Form::Any, _) if before.is_none() => "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                (_, Form::Nothing) if after.is_none() => "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                _ => {
                    self.require(Some("[]"), pair)?;
                    continue;
                }
            };
            let message = format!("the reader restricts item {index}, which the writer allows");
            self.reject(Some("[]"), rule, &message)?;
        }
        Ok(())
    }

    fn child(&mut self, parent: Shape<'a>, id: NodeId) -> Result<Shape<'a>, Undecided> {
        parent.child(id, &mut self.report.work)
    }
}

fn required(keyword: &Keyword) -> Option<&[String]> {
    if let Rule::Required(names) = &keyword.rule { Some(names) } else { None }
}
