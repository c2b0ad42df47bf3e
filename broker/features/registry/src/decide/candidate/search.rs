//! Finds the stored version that has the schema of a request.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_schema::definition::ParsedSchema;

use super::Candidate;
use crate::error::{Result, fail};
use crate::store::{Annotations, Comparison, Content, Version, digest};
use crate::subject;

type Found<'a> = Result<Option<&'a Arc<Version>>>;

impl<'a> Candidate<'a> {
    /// Returns the version that a lookup finds. `deleted` includes the soft-deleted ones.
    pub(crate) fn look_up(&self, deleted: bool) -> Found<'a> {
        let is_visible = |version: &Version| deleted || !version.deleted;
        match self.existing(&is_visible)? {
            Some(version) => Ok(Some(version)),
            None => self.find(&is_visible, true),
        }
    }

    /// Returns this Protobuf schema in the other numbering of its messages, which counts or omits the map entries.
    ///
    /// It stays unchanged if the subject has it only in this numbering. Confluent's registry returns that version, and a
    /// new one could be rejected, or make an old schema the latest. `deleted` includes the soft-deleted versions.
    pub(crate) fn renumbered(self, deleted: bool) -> Result<Self> {
        if !self.parsed.as_ref().is_ok_and(ParsedSchema::has_maps) {
            return Ok(self);
        }
        let other = Self::new(self.store, self.subject, self.request, !self.normalize)?;
        let is_kept = other.fingerprint == self.fingerprint
            || (other.look_up(deleted)?.is_none() && self.look_up(deleted)?.is_some());
        Ok(if is_kept { self } else { other })
    }

    /// Returns a version that `accepts` selects and that makes a registration unnecessary.
    ///
    /// A registration can point a reference at another version with the same schema, and can add Protobuf options. A map
    /// that Karapace has stored without its option still matches, because a new version would be incompatible with it.
    pub(crate) fn existing(&self, accepts: &dyn Fn(&Version) -> bool) -> Found<'a> {
        let ours = Vec::from_iter(&self.references);
        let keeps_targets = |version: &Version| {
            version.content.references.iter().all(|theirs| {
                ours.binary_search(&theirs).is_ok()
                    || ours.binary_search_by(|it| it.name.cmp(&theirs.name)).is_err()
            })
        };
        let has_maps = self.parsed.as_ref().is_ok_and(ParsedSchema::has_maps);
        self.find(&|version| accepts(version) && keeps_targets(version), has_maps)
    }

    /// Returns whether `version` has this schema.
    pub(in crate::decide) fn matches(&self, version: &Version) -> bool {
        self.has_text_of(version) || self.has_fingerprint_of(version, self.fingerprint)
    }

    /// Another registry may have several versions with one structure. A producer keeps its ID, because equal text takes
    /// precedence.
    fn find(&self, accepts: &dyn Fn(&Version) -> bool, ignores_options: bool) -> Found<'a> {
        let mut versions = self.store.versions(self.subject);
        if let Some(version) = versions.rfind(|v| accepts(v) && self.has_text_of(v)) {
            return Ok(Some(version));
        }
        let found = self.search(accepts, self.fingerprint)?;
        if found.is_none()
            && ignores_options
            && self.request.is_descriptor()
            && let Some(text) = self.parsed.as_ref().ok().and_then(ParsedSchema::without_options)
            && let content = (Content { text, ..self.content.clone() })
            && let Ok(parsed) = self.store.parse(subject::split(self.subject).0, &content)
        {
            return self.search(accepts, digest(parsed.identity().as_bytes()));
        }
        Ok(found)
    }

    /// The first search parses the versions. Their fingerprints are kept, so a retry gets further.
    fn search(&self, accepts: &dyn Fn(&Version) -> bool, fingerprint: [u8; 16]) -> Found<'a> {
        for version in self.store.versions(self.subject).rev().filter(|v| accepts(v)) {
            let is_slow = !version.has_fingerprint(self.comparison());
            if self.has_fingerprint_of(version, fingerprint) {
                return Ok(Some(version));
            }
            if is_slow && version.has_fingerprint(self.comparison()) && self.limit.is_exceeded() {
                fail!(
                    TIMEOUT,
                    "The versions of subject '{}' are still being parsed. Retry the request.",
                    self.subject
                );
            }
        }
        Ok(None)
    }

    fn comparison(&self) -> Comparison {
        if self.parsed.is_ok() { Comparison::Structure } else { Comparison::Spelling }
    }

    fn has_text_of(&self, version: &Version) -> bool {
        let text = &version.content.text;
        (self.content.text == *text
            || (!self.normalize && self.request.schema.as_ref() == Some(text)))
            && self.content.schema_type == version.content.schema_type
            && self.has_references_of(version)
            && self.has_annotations_of(version)
    }

    fn has_fingerprint_of(&self, version: &Version, fingerprint: [u8; 16]) -> bool {
        self.content.schema_type == version.content.schema_type
            && self.store.fingerprint(version, self.comparison()) == Some(fingerprint)
            && (self.parsed.is_ok() || self.has_references_of(version))
            && self.has_annotations_of(version)
    }

    fn has_references_of(&self, version: &Version) -> bool {
        self.references.iter().eq(BTreeSet::from_iter(&version.content.references))
    }

    /// Serializers know only the schema, so absent metadata and rules match any.
    fn has_annotations_of(&self, version: &Version) -> bool {
        let ours = &self.annotations;
        let theirs = version.annotations();
        let their_number = || theirs.number.unwrap_or_else(|| Annotations::number(version.version));
        let has_metadata = || {
            ours.metadata == theirs.metadata && ours.number.is_none_or(|it| it == their_number())
        };
        (self.request.metadata.is_none() || has_metadata())
            && (self.request.rule_set.is_none() || ours.rule_set == theirs.rule_set)
    }
}
