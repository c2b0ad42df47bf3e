//! The files that a schema can import without a reference, because Confluent's serializers do not register them.

use std::sync::{LazyLock, OnceLock};

use prost_reflect::DescriptorPool;

use super::symbols::Symbols;
use super::{WORK_BYTES_MAX, invalid, text};
use crate::Budget;
use crate::rejection::InvalidSchema;

pub(super) struct BuiltIn {
    pub(super) name: String,
    /// `None` for a file that `prost-reflect` provides.
    declarations: Option<&'static str>,
    symbols: OnceLock<Result<Symbols, InvalidSchema>>,
}

pub(super) static FILES: LazyLock<Vec<BuiltIn>> = LazyLock::new(|| {
    let new = |name: &str, declarations: Option<&'static str>| BuiltIn {
        name: name.to_owned(),
        declarations,
        symbols: OnceLock::new(),
    };
    let mut files: Vec<_> =
        DescriptorPool::global().files().map(|file| new(file.name(), None)).collect();
    let sections = include_str!("built_in.txt").split("\n== ").skip(1);
    let sections = sections.filter_map(|section| section.split_once('\n'));
    files.extend(sections.map(|(name, declarations)| new(name, Some(declarations))));
    files
});

/// Returns the declarations of a built-in file, which is compiled on first use.
pub(super) fn file(name: &str) -> Result<&'static Symbols, InvalidSchema> {
    let unknown = || invalid(format!("the import {name} is unknown; add it to the references"));
    let built_in = FILES.iter().find(|file| file.name == name).ok_or_else(unknown)?;
    let symbols = built_in.symbols.get_or_init(|| {
        let work = &mut Budget::new(WORK_BYTES_MAX);
        let mut file = if let Some(declarations) = built_in.declarations {
            let package = name.rsplit_once('/').unwrap_or_default().0.replace('/', ".");
            text::parse(&format!("syntax = 'proto3'; package {package}; {declarations}"), work)?
        } else {
            let file = DescriptorPool::global().get_file_by_name(name).ok_or_else(unknown)?;
            file.file_descriptor_proto().clone()
        };
        Symbols::link(&mut file, &[], work)
    });
    symbols.as_ref().map_err(Clone::clone)
}
