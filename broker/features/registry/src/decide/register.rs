//! Registers and imports versions.
//!
//! An ID denotes one schema within its context, and a GUID denotes one schema in all contexts. New IDs come from one counter
//! for all contexts, so that one record can reserve them.

use serde_json::Value;

use super::{Candidate, Change};
use crate::error::{Result, fail};
use crate::records::parse_guid;
use crate::store::{Content, Version, digest};
use crate::subject;

impl Change<'_> {
    /// Adds a version unless the subject already has the schema, and returns the version.
    pub(crate) fn register(&mut self, candidate: &Candidate<'_>) -> Result<Value> {
        let store = self.store;
        let subject = candidate.subject;
        // Clients send 0 or -1 for an absent number.
        let id = candidate.request.id.filter(|id| *id > 0);
        let requested = candidate.request.version.filter(|number| *number > 0);
        let existing = candidate.existing(&|v| {
            (!v.deleted || (id.is_some() && requested.is_some()))
                && id.is_none_or(|id| v.id == id)
                && requested.is_none_or(|number| v.version == number)
        })?;
        if let Some(existing) = existing {
            return Ok(existing.to_json());
        }
        self.check_writable(subject)?;
        let next = store.versions(subject).next_back().map_or(1, |v| v.version.saturating_add(1));
        let number = requested.unwrap_or(next);
        let version = match (id, self.is_importing(subject)) {
            (Some(id), true) => self.imported(candidate, number, id)?,
            (None, false) if number == next => self.issued(candidate, number)?,
            (None, false) => fail!(
                INVALID_SCHEMA,
                "The next version of subject '{subject}' is {next}, but the request has version {number}."
            ),
            (Some(_), false) => fail!(
                NOT_PERMITTED,
                "Subject '{subject}' is not in IMPORT mode. Omit the ID, or set the mode to IMPORT."
            ),
            (None, true) => fail!(
                NOT_PERMITTED,
                "Subject '{subject}' is in IMPORT mode. Specify an ID, or set the mode to READWRITE."
            ),
        };
        if store.version(subject, number).is_some() {
            fail!(
                NOT_PERMITTED,
                "Version {number} of subject '{subject}' already has another schema or ID."
            );
        }
        self.push_within_limits(version.to_record(false), version.content.references.len())?;
        Ok(version.to_json())
    }

    fn issued(&self, candidate: &Candidate<'_>, number: i32) -> Result<Version> {
        let store = self.store;
        let subject = candidate.subject;
        let context = subject::split(subject).0;
        let conflicts = candidate.conflicts(None)?;
        if !conflicts.is_empty() {
            // Applications and scripts search for the start of this message.
            fail!(
                INCOMPATIBLE,
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
                conflicts.join("; ")
            );
        }
        let content = candidate.content_of(number);
        if let Some(same) = store.with_content(&content).find(|v| v.context() == context) {
            return Ok(self.copy_of(same, subject, number));
        }
        let Some(id) = store.max_id().checked_add(1) else {
            fail!(NOT_PERMITTED, "No schema ID is left, because the highest ID is {}.", i32::MAX);
        };
        Ok(self.new_version(subject, content, number, id))
    }

    fn imported(&self, candidate: &Candidate<'_>, number: i32, id: i32) -> Result<Version> {
        let context = subject::split(candidate.subject).0;
        if let Some(used) = self.store.with_id(id).find(|v| v.context() == context) {
            if !candidate.matches(used) {
                fail!(
                    NOT_PERMITTED,
                    "The ID {id} belongs to another schema. Import into an empty context."
                );
            }
            return Ok(self.copy_of(used, candidate.subject, number));
        }
        let mut version =
            self.new_version(candidate.subject, candidate.content.clone(), number, id);
        if let Some(text) = candidate.request.guid.as_deref().filter(|text| !text.is_empty()) {
            let Some(guid) =
                parse_guid(text).filter(|guid| !self.is_taken(*guid, &version.content))
            else {
                fail!(
                    NOT_PERMITTED,
                    "The GUID '{text}' is malformed or belongs to another schema."
                );
            };
            version.guid = guid;
        }
        Ok(version)
    }

    fn new_version(&self, subject: &str, content: Content, number: i32, id: i32) -> Version {
        let mut version = Version::new(subject, number, id, content, self.principal.to_owned());
        while self.is_taken(version.guid, &version.content) {
            version.guid = digest(&version.guid);
        }
        version
    }

    fn copy_of(&self, original: &Version, subject: &str, number: i32) -> Version {
        let content = Content::clone(&original.content);
        let mut version =
            Version::new(subject, number, original.id, content, self.principal.to_owned());
        version.guid = original.guid;
        version
    }

    fn is_taken(&self, guid: [u8; 16], content: &Content) -> bool {
        self.store.with_guid(guid).next().is_some_and(|other| *other.content != *content)
    }
}
