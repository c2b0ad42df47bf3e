//! Groups the keywords of a subschema as Confluent's registry does, whose verdicts depend on that structure.
//!
//! The keywords for one type form a part, and so does each keyword that applies to all types. A subschema with several parts
//! counts as an `allOf`, and a list of types as an `anyOf`.

use std::collections::BTreeSet;

use crate::document::order_by;
use crate::json_schema::{
    ANY, ARRAY, INTEGER, JsonSchema, Keyword, NUMBER, Node, NodeId, OBJECT, Rule, STRING, TYPES,
    Types,
};
use crate::work::{Undecided, Work};

/// A subschema, or a part of one.
#[derive(Clone, Copy)]
pub(super) struct Shape<'a> {
    schema: &'a JsonSchema,
    id: NodeId,
    pub(super) form: Form,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    Any,
    Nothing,
    /// The keywords for one entry of [`TYPES`].
    Type(Types),
    /// The keywords for each of several types.
    Types(Types),
    /// The keyword with this index.
    Keyword(usize),
    Parts,
}

order_by!(Shape<'_>, |shape| (std::ptr::from_ref(shape.node()), shape.form));

pub(super) struct Combination<'a> {
    /// `allOf`, `anyOf` or `oneOf`.
    pub(super) keyword: &'static str,
    pub(super) branches: Vec<Shape<'a>>,
}

impl Combination<'_> {
    pub(super) fn is_all(&self) -> bool {
        self.keyword == "allOf"
    }

    pub(super) fn is_single(&self) -> bool {
        self.branches.len() == 1
    }
}

impl<'a> Shape<'a> {
    /// Returns the shape of a subschema or, if it is only a reference, that of its target.
    pub(super) fn of(
        schema: &'a JsonSchema,
        mut id: NodeId,
        work: &mut Work,
    ) -> Result<Self, Undecided> {
        loop {
            let form = match parts(&schema.nodes[id], work)?[..] {
                [] => Form::Any,
                [only] => only,
                _ => Form::Parts,
            };
            let shape = Self { schema, id, form };
            let Some(target) = shape.target() else { return Ok(shape) };
            id = target;
        }
    }

    /// Returns the shape of another subschema of the same schema.
    pub(super) fn child(self, id: NodeId, work: &mut Work) -> Result<Self, Undecided> {
        Self::of(self.schema, id, work)
    }

    pub(super) fn node(self) -> &'a Node {
        self.node_at(self.id)
    }

    pub(super) fn node_at(self, id: NodeId) -> &'a Node {
        &self.schema.nodes[id]
    }

    /// Returns the keyword of a [`Form::Keyword`].
    pub(super) fn keyword(self) -> Option<&'a Keyword> {
        if let Form::Keyword(index) = self.form { self.node().keywords.get(index) } else { None }
    }

    /// Returns the keyword `name` of the whole subschema.
    pub(super) fn find(self, name: &str) -> Option<&'a Keyword> {
        self.node().keywords.iter().find(|keyword| keyword.name == name)
    }

    fn target(self) -> Option<NodeId> {
        self.keyword().filter(|keyword| matches!(keyword.rule, Rule::Reference)).map(Keyword::last)
    }

    /// Returns the name of the type or keyword. Only shapes of one kind have comparable keywords.
    pub(super) fn kind(self) -> &'static str {
        match self.form {
            Form::Any => "any value",
            Form::Nothing => "no value",
            Form::Type(types) => {
                TYPES.iter().rfind(|(_, known)| known & types != 0).map_or("", |(name, _)| name)
            }
            Form::Types(_) => "several types",
            Form::Keyword(_) => self.keyword().map_or("", |keyword| keyword.name),
            Form::Parts => "several constraints",
        }
    }

    /// Returns whether this is a single type. Two such shapes are compatible only if they have the same kind.
    pub(super) fn is_plain(self) -> bool {
        matches!(self.form, Form::Type(_)) && !self.node().is_connect_bytes
    }

    pub(super) fn combination(self, work: &mut Work) -> Result<Option<Combination<'a>>, Undecided> {
        let (keyword, forms) = match (self.form, self.keyword()) {
            (Form::Parts, _) => ("allOf", parts(self.node(), work)?),
            (Form::Types(types), _) => ("anyOf", listed(types).map(Form::Type).collect()),
            (
                _,
                Some(Keyword {
                    name, rule: Rule::AllOf | Rule::AnyOf | Rule::OneOf, children, ..
                }),
            ) => {
                work.spend(children.len())?;
                let mut seen = BTreeSet::new();
                let distinct = children.iter().filter(|id| seen.insert(**id));
                let branches =
                    distinct.map(|id| self.child(*id, work)).collect::<Result<_, _>>()?;
                return Ok(Some(Combination { keyword: name, branches }));
            }
            _ => return Ok(None),
        };
        let branches = forms.into_iter().map(|form| {
            let part = Self { form, ..self };
            part.target().map_or(Ok(part), |id| self.child(id, work))
        });
        Ok(Some(Combination { keyword, branches: branches.collect::<Result<_, _>>()? }))
    }
}

fn parts(node: &Node, work: &mut Work) -> Result<Vec<Form>, Undecided> {
    work.spend(1 + node.keywords.len())?;
    let mut declared = 0;
    let mut restricted = 0;
    let mut parts = Vec::new();
    for (index, keyword) in node.keywords.iter().enumerate() {
        match keyword.rule {
            Rule::Never if keyword.types == ANY => return Ok(vec![Form::Nothing]),
            Rule::Never => {
                declared = ANY & !keyword.types;
                let is_single = listed(declared).count() == 1;
                parts.push(if is_single { Form::Type(declared) } else { Form::Types(declared) });
            }
            _ if keyword.types == ANY => parts.push(Form::Keyword(index)),
            _ => restricted |= keyword.types,
        }
    }
    let implied = [NUMBER, STRING, ARRAY, OBJECT].into_iter();
    parts.extend(implied.filter(|it| it & restricted != 0 && it & declared == 0).map(Form::Type));
    Ok(parts)
}

/// Splits a set of types into entries of [`TYPES`].
fn listed(types: Types) -> impl Iterator<Item = Types> {
    let all = TYPES.into_iter().map(|(_, known)| known);
    all.filter(move |known| types & if *known == INTEGER { NUMBER } else { *known } == *known)
}
