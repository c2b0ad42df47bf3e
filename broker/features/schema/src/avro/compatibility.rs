//! Applies the schema resolution rules of the Avro specification. The rules have the names that Java's
//! `SchemaCompatibility` gives them.

use std::collections::BTreeMap;

use super::{AvroSchema, Field, Type, TypeId, split};
use crate::rejection::Incompatibility;
use crate::work::{Report, Undecided};

impl AvroSchema {
    /// Returns the reasons why this schema cannot read all data of `writer`.
    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        let mut comparison = Comparison {
            reader: &self.types,
            writer: &writer.types,
            results: BTreeMap::new(),
            report: Report::new(),
        };
        let result = comparison.reads(self.root, writer.root);
        comparison.report.finish(result)
    }
}

struct Comparison<'a> {
    reader: &'a [Type],
    writer: &'a [Type],
    /// A pair counts as compatible while it is being compared, which ends the recursion of recursive types.
    results: BTreeMap<(TypeId, TypeId), bool>,
    report: Report<'a>,
}

impl<'a> Comparison<'a> {
    fn reads(&mut self, reader: TypeId, writer: TypeId) -> Result<bool, Undecided> {
        self.report.work.spend(4)?;
        if let Some(result) = self.results.get(&(reader, writer)) {
            return Ok(*result);
        }
        self.results.insert((reader, writer), true);
        self.report.work.enter()?;
        let result = self.compare(reader, writer)?;
        self.report.work.leave();
        self.results.insert((reader, writer), result);
        Ok(result)
    }

    fn compare(&mut self, reader_id: TypeId, writer_id: TypeId) -> Result<bool, Undecided> {
        let reader = &self.reader[reader_id];
        let writer = &self.writer[writer_id];
        match (reader, writer) {
            (_, Type::Union(branches)) => branches
                .iter()
                .try_fold(true, |all, branch| Ok(all & self.reads(reader_id, *branch)?)),
            (Type::Union(branches), _) => {
                let before = self.report.found.len();
                for branch in branches {
                    self.report.work.spend(1)?;
                    if mismatch(&self.reader[*branch], writer).is_none()
                        && self.reads(*branch, writer_id)?
                    {
                        self.report.found.truncate(before);
                        return Ok(true);
                    }
                }
                let message = format!("no branch of the reader's union can read {}", writer.name());
                self.report.reject("MISSING_UNION_BRANCH", &message)
            }
            _ => match mismatch(reader, writer) {
                Some(rule) => {
                    let message = format!(
                        "the reader's type {} cannot read the writer's type {}",
                        reader.name(),
                        writer.name()
                    );
                    self.report.reject(rule, &message)
                }
                None => self.contents(reader, writer),
            },
        }
    }

    fn contents(&mut self, reader: &'a Type, writer: &Type) -> Result<bool, Undecided> {
        match (reader, writer) {
            (Type::Array(reader), Type::Array(writer)) | (Type::Map(reader), Type::Map(writer)) => {
                self.reads(*reader, *writer)
            }
            (Type::Fixed { size, .. }, Type::Fixed { size: written, .. }) if size != written => {
                let message =
                    format!("the reader expects {size} bytes, but the writer has {written}");
                self.report.reject("FIXED_SIZE_MISMATCH", &message)
            }
            (Type::Enum { index, has_default: false, .. }, Type::Enum { symbols, .. }) => {
                self.report.work.spend(symbols.len())?;
                symbols.iter().find(|symbol| !index.contains_key(*symbol)).map_or(
                    Ok(true),
                    |symbol| {
                        let message = format!(
                            "the reader's enum has neither the symbol {symbol} nor a default"
                        );
                        self.report.reject("MISSING_ENUM_SYMBOLS", &message)
                    },
                )
            }
            (Type::Record { fields, .. }, Type::Record { fields: written, index, .. }) => fields
                .iter()
                .try_fold(true, |all, field| Ok(all & self.field(field, written, index)?)),
            _ => Ok(true),
        }
    }

    fn field(
        &mut self,
        field: &'a Field,
        written: &[Field],
        index: &BTreeMap<String, usize>,
    ) -> Result<bool, Undecided> {
        let Field { name, aliases, type_id, default } = field;
        self.report.work.spend(1 + aliases.len())?;
        self.report.path.push(name);
        let mut matches = [name].into_iter().chain(aliases).filter_map(|name| index.get(name));
        let result = match matches.next() {
            Some(first) if matches.all(|other| other == first) => {
                self.reads(*type_id, written[*first].type_id)?
            }
            Some(_) => {
                let message = format!(
                    "the reader's field {name} and its aliases match several fields of the writer"
                );
                self.report.reject("AMBIGUOUS_FIELD_ALIAS", &message)?
            }
            None if default.is_some() => true,
            None => {
                let message = format!(
                    "the reader's field {name} needs a default value, because the writer does not have it"
                );
                self.report.reject("READER_FIELD_MISSING_DEFAULT_VALUE", &message)?
            }
        };
        self.report.path.pop();
        Ok(result)
    }
}

/// Returns the rule that two types violate regardless of their contents.
fn mismatch(reader: &Type, writer: &Type) -> Option<&'static str> {
    match (reader, writer) {
        (Type::Fixed { name, .. }, Type::Fixed { name: written, .. })
        | (Type::Enum { name, .. }, Type::Enum { name: written, .. })
        | (Type::Record { name, .. }, Type::Record { name: written, .. }) => {
            let is_match = split(&name.full).1 == split(&written.full).1
                || name.aliases.contains(&written.full);
            (!is_match).then_some("NAME_MISMATCH")
        }
        (Type::Long(_), Type::Int(_))
        | (Type::Float, Type::Int(_) | Type::Long(_))
        | (Type::Double, Type::Int(_) | Type::Long(_) | Type::Float)
        | (Type::String, Type::Bytes { .. })
        | (Type::Bytes { .. }, Type::String) => None,
        _ => (std::mem::discriminant(reader) != std::mem::discriminant(writer))
            .then_some("TYPE_MISMATCH"),
    }
}
