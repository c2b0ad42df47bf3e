//! Parses stored schemas with their references on first use, and keeps them in a bounded cache.

use std::collections::VecDeque;
use std::sync::Arc;

use broker_schema::definition::{Format, ParsedSchema};
use node_common::memory::defaults;

use super::{Comparison, Content, Store, Version, digest};
use crate::error::{Result, fail};
use crate::records::Reference;
use crate::subject;

/// The limit for the memory of the parsed schemas that one schema references.
const PARSED_BYTES_MAX: usize = 64 << 20;

/// The maximum number of versions that a schema references, directly or indirectly. It also ends cycles.
const REFERENCES_MAX: usize = 200;

/// The maximum size of the text of those versions.
const REFERENCED_BYTES_MAX: usize = 4 << 20;

/// The parsed schemas and their sizes, oldest first.
#[derive(Debug, Default)]
pub(super) struct Cache {
    schemas: VecDeque<(Arc<ParsedSchema>, usize)>,
    bytes: usize,
}

/// The progress of resolving the references of one schema.
#[derive(Default)]
struct Resolution<'a> {
    finished: Vec<(&'a Arc<Version>, Arc<ParsedSchema>)>,
    started: usize,
    text_bytes: usize,
    parsed_bytes: usize,
}

type Imports = Vec<(String, ParsedSchema)>;

impl Store {
    /// Returns the parsed schema of `version`. This is slow unless it is in the cache.
    ///
    /// # Errors
    ///
    /// Fails if the schema is invalid or a reference is missing.
    pub fn parsed(&self, version: &Version) -> Result<Arc<ParsedSchema>> {
        cached(version).map_or_else(|| self.load(version, &mut Resolution::default()), Ok)
    }

    /// Parses a schema that is not stored.
    pub(crate) fn parse(&self, context: &str, content: &Content) -> Result<ParsedSchema> {
        parse(content, &self.imports(context, content, &mut Resolution::default())?)
    }

    /// Returns the hash of the structure or the spelling. A schema that cannot be parsed has no structure.
    pub(crate) fn fingerprint(&self, version: &Version, kind: Comparison) -> Option<[u8; 16]> {
        let cell = &version.derived.fingerprints[kind as usize];
        cell.get().copied().or_else(|| {
            let text = match kind {
                Comparison::Structure => self.parsed(version).ok()?.identity(),
                Comparison::Spelling => ParsedSchema::spelling(&version.content.text),
            };
            Some(*cell.get_or_init(|| digest(text.as_bytes())))
        })
    }

    /// Returns the target of a reference from a schema in `context`. The version -1 is the latest.
    pub(crate) fn referenced(&self, context: &str, reference: &Reference) -> Result<&Arc<Version>> {
        let subject = subject::qualify(context, &reference.subject);
        let number = reference.version;
        let target =
            if number == -1 { self.latest(&subject) } else { self.version(&subject, number) };
        let Some(target) = target else {
            fail!(
                INVALID_SCHEMA,
                "The reference '{}' names version {number} of subject '{subject}', which does not exist. Register it first.",
                reference.name
            );
        };
        Ok(target)
    }

    fn load<'a>(
        &'a self,
        version: &Version,
        resolution: &mut Resolution<'a>,
    ) -> Result<Arc<ParsedSchema>> {
        if let Some(error) = version.derived.failure.get() {
            return Err((**error).clone());
        }
        // The references of a cached schema count too. Otherwise an accepted schema could exceed the limits after a restart.
        let imports = self.imports(version.context(), &version.content, resolution)?;
        if let Some(parsed) = cached(version) {
            return Ok(parsed);
        }
        let parsed = Arc::new(parse(&version.content, &imports).inspect_err(|error| {
            version.derived.failure.get_or_init(|| Box::new(error.clone()));
        })?);
        *version.derived.parsed.lock() = Arc::downgrade(&parsed);
        let size = parsed.estimated_bytes();
        let mut cache = self.cache.lock();
        cache.bytes += size;
        while cache.bytes > defaults::SCHEMA_CACHE.bytes()
            && let Some((_, evicted)) = cache.schemas.pop_front()
        {
            cache.bytes -= evicted;
        }
        cache.schemas.push_back((Arc::clone(&parsed), size));
        Ok(parsed)
    }

    fn imports<'a>(
        &'a self,
        context: &str,
        content: &Content,
        resolution: &mut Resolution<'a>,
    ) -> Result<Imports> {
        if content.references.len() > REFERENCES_MAX {
            fail!(
                INVALID_SCHEMA,
                "The schema has {} references, but the limit is {REFERENCES_MAX}.",
                content.references.len()
            );
        }
        let mut imports = Vec::new();
        for reference in &content.references {
            let target = self.referenced(context, reference)?;
            if let Some((_, parsed)) =
                resolution.finished.iter().find(|(other, _)| Arc::ptr_eq(other, target))
            {
                imports.push((reference.name.clone(), ParsedSchema::clone(parsed)));
                continue;
            }
            resolution.started += 1;
            resolution.text_bytes += target.content.text.len();
            if resolution.started > REFERENCES_MAX || resolution.text_bytes > REFERENCED_BYTES_MAX {
                fail!(
                    INVALID_SCHEMA,
                    "The references form a cycle, or exceed the limit of {REFERENCES_MAX} schemas or {REFERENCED_BYTES_MAX} bytes."
                );
            }
            let parsed = self.load(target, resolution)?;
            resolution.parsed_bytes += parsed.estimated_bytes();
            if resolution.parsed_bytes > PARSED_BYTES_MAX {
                fail!(
                    INVALID_SCHEMA,
                    "The referenced schemas need more than {PARSED_BYTES_MAX} bytes of memory. Use fewer references."
                );
            }
            imports.push((reference.name.clone(), ParsedSchema::clone(&parsed)));
            resolution.finished.push((target, parsed));
        }
        Ok(imports)
    }
}

fn cached(version: &Version) -> Option<Arc<ParsedSchema>> {
    version.derived.parsed.lock().upgrade()
}

fn parse(content: &Content, imports: &[(String, ParsedSchema)]) -> Result<ParsedSchema> {
    let Some(format) = Format::from_name(&content.schema_type) else {
        fail!(
            INVALID_SCHEMA,
            "The schema type '{}' is unknown. Use AVRO, JSON or PROTOBUF.",
            content.schema_type
        );
    };
    match ParsedSchema::parse(format, &content.text, imports) {
        Ok(parsed) => Ok(parsed),
        Err(error) => fail!(INVALID_SCHEMA, "Invalid schema of type {format}: {error}"),
    }
}
