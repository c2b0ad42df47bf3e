//! Computes the records of each change from a snapshot of the store.
//!
//! A change may have several records, of which a failure may leave only the first ones in the log. Their order keeps
//! every such prefix safe.

mod candidate;
mod register;
mod settings;

use std::sync::Arc;

use node_common::memory::defaults;
use serde_json::{Value, json};

pub(crate) use self::candidate::{Candidate, SchemaRequest};
use crate::error::{Result, fail};
use crate::records::{KeyType, Record, reserve_ids};
use crate::store::{self, Store, Version};

/// The part of a batch that is reserved for its headers and the record's key, which contains the escaped subject.
const BATCH_OVERHEAD_BYTES: usize = 8 << 10;

/// The limits on the estimated memory of the store. They apply to new records, and never to replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub max_bytes: usize,
    /// The limit for the versions and settings that one principal has written.
    pub max_principal_bytes: usize,
    /// `max.message.bytes` of `_schemas`.
    pub max_batch_bytes: usize,
}

impl Limits {
    /// Returns the limits for a broker with `bytes` of memory: a sixteenth of it up to 512 MiB, and half of that per principal.
    pub fn for_memory(bytes: u64) -> Self {
        let max_bytes = defaults::REGISTRY_SCHEMAS.bytes_in(bytes);
        Self { max_bytes, max_principal_bytes: max_bytes / 2, max_batch_bytes: 1 << 20 }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self::for_memory(u64::MAX)
    }
}

/// One authorized change. Its methods collect the records and return the body of the response.
pub(crate) struct Change<'a> {
    pub store: &'a Store,
    pub principal: &'a str,
    pub limits: Limits,
    pub records: Vec<Record>,
}

/// Returns the versions of a subject, of which there is at least one. `deleted` includes the soft-deleted ones.
pub(crate) fn versions<'a>(
    store: &'a Store,
    subject: &str,
    deleted: bool,
) -> Result<Vec<&'a Arc<Version>>> {
    let versions: Vec<_> = store.versions(subject).filter(|v| deleted || !v.deleted).collect();
    if versions.is_empty() {
        fail!(SUBJECT_NOT_FOUND, "Subject '{subject}' not found.");
    }
    Ok(versions)
}

/// Returns a version of a subject, or the latest if `number` is `None`.
pub(crate) fn version<'a>(
    store: &'a Store,
    subject: &str,
    number: Option<i32>,
    deleted: bool,
) -> Result<&'a Arc<Version>> {
    let versions = versions(store, subject, deleted)?;
    let Some(version) = versions.into_iter().rfind(|v| number.is_none_or(|n| v.version == n))
    else {
        fail!(VERSION_NOT_FOUND, "Version {} not found.", number.unwrap_or(-1));
    };
    Ok(version)
}

impl Change<'_> {
    pub(crate) fn delete_subject(&mut self, subject: &str, permanent: bool) -> Result<Value> {
        self.check_writable(subject)?;
        let mut versions = versions(self.store, subject, true)?;
        let is_live = self.store.latest(subject).is_some();
        if permanent && is_live {
            fail!(
                SUBJECT_NOT_SOFT_DELETED,
                "Subject '{subject}' is not soft-deleted. Delete it without permanent=true first."
            );
        }
        if !permanent && !is_live {
            fail!(
                SUBJECT_SOFT_DELETED,
                "Subject '{subject}' is already soft-deleted. Set permanent=true to delete it permanently."
            );
        }
        for version in &versions {
            self.check_unreferenced(version, permanent, Some(subject))?;
        }
        if permanent {
            self.purge(subject, &versions);
        } else {
            let value =
                json!({ "subject": subject, "version": versions.last().map(|v| v.version) });
            self.records.push(Record::unversioned(KeyType::DeleteSubject, subject, Some(&value)));
            versions.retain(|v| !v.deleted);
        }
        Ok(versions.iter().map(|v| v.version).collect())
    }

    pub(crate) fn delete_version(
        &mut self,
        subject: &str,
        number: Option<i32>,
        permanent: bool,
    ) -> Result<Value> {
        self.check_writable(subject)?;
        let version = version(self.store, subject, number, permanent || number.is_some())?;
        let number = version.version;
        if permanent && !version.deleted {
            fail!(
                VERSION_NOT_SOFT_DELETED,
                "Version {number} of subject '{subject}' is not soft-deleted. Delete it without permanent=true first."
            );
        }
        if !permanent && version.deleted {
            fail!(
                VERSION_SOFT_DELETED,
                "Version {number} of subject '{subject}' is already soft-deleted. Set permanent=true to delete it permanently."
            );
        }
        // Another registry may have soft-deleted a referenced version, which still resolves.
        if permanent || !self.is_importing(subject) {
            self.check_unreferenced(version, permanent, None)?;
        }
        if permanent {
            self.purge(subject, &[version]);
        } else {
            self.records.push(version.to_record(true));
        }
        Ok(json!(number))
    }

    fn purge(&mut self, subject: &str, versions: &[&Arc<Version>]) {
        // Compaction will remove the only other evidence that these IDs were issued.
        self.records.push(reserve_ids(self.store.max_id()));
        self.records
            .extend(versions.iter().rev().map(|v| Record::schema(subject, v.version, None)));
        if self.store.versions(subject).count() == versions.len() {
            self.records.push(Record::unversioned(KeyType::DeleteSubject, subject, None));
            self.clear_settings(subject);
        }
    }

    /// A soft-deleted referrer prevents a permanent deletion, because consumers still resolve its ID.
    fn check_unreferenced(
        &self,
        version: &Version,
        permanent: bool,
        ignored_subject: Option<&str>,
    ) -> Result<()> {
        let mut referrers = self.store.referrers(version);
        if let Some(referrer) =
            referrers.find(|v| (permanent || !v.deleted) && Some(&*v.subject) != ignored_subject)
        {
            let how = if permanent { " permanently" } else { "" };
            fail!(
                STILL_REFERENCED,
                "The schema with ID {} references version {} of subject '{}'. Delete that schema{how} first.",
                referrer.id,
                version.version,
                version.subject
            );
        }
        Ok(())
    }

    pub(crate) fn is_importing(&self, scope: &str) -> bool {
        self.store.effective(KeyType::Mode, scope)["mode"] == "IMPORT"
    }

    fn check_writable(&self, scope: &str) -> Result<()> {
        let mode = &self.store.effective(KeyType::Mode, scope)["mode"];
        if !matches!(mode.as_str(), Some("READWRITE" | "IMPORT")) {
            fail!(
                NOT_PERMITTED,
                "The mode {mode} permits no changes. Set the mode to READWRITE first."
            );
        }
        Ok(())
    }

    /// Adds a record that makes the store larger.
    fn push_within_limits(&mut self, record: Record, references: usize) -> Result<()> {
        let value = record.value.as_deref().unwrap_or_default();
        let max = self.limits.max_batch_bytes.saturating_sub(BATCH_OVERHEAD_BYTES);
        if value.len() > max {
            fail!(
                TOO_LARGE,
                "The schema has {} bytes, but the limit is {max}. Split it with references, or raise max.message.bytes of _schemas.",
                value.len()
            );
        }
        for (owner, used, limit) in [
            (
                self.principal,
                self.store.size_of_owner(self.principal),
                self.limits.max_principal_bytes,
            ),
            ("all principals", self.store.size(), self.limits.max_bytes),
        ] {
            let needed = used + store::charge(value, references);
            if needed > limit {
                fail!(
                    NOT_PERMITTED,
                    "The schemas of {owner} would need {needed} bytes, but the limit is {limit}. Delete unused subjects permanently."
                );
            }
        }
        self.records.push(record);
        Ok(())
    }
}
