//! Decides whether the offsets that are copied from another cluster may replace those of a group.

use protocol_codec::ErrorCode;

use super::record::INVALID_OFFSET;

/// The changes that a copy may make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyMode {
    /// Only compares the offsets.
    Compare,
    /// Writes the offsets unless the group is in use.
    Sync,
    /// Also replaces the progress of a group, unless it has members.
    Force,
}

/// The state of a group before a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    pub has_members: bool,
    /// Whether the group has made progress in this cluster since the last copy.
    pub has_local_progress: bool,
    /// Whether the group has made progress in the other cluster since the last copy.
    pub has_source_progress: bool,
    /// When a client of this cluster last committed, in milliseconds since the Unix epoch.
    pub committed_ms: Option<i64>,
}

impl Comparison {
    /// Adds the offsets of one partition. An absent offset is -1.
    pub fn add(&mut self, local: i64, last_copy: i64, source: i64) {
        if local != source {
            self.has_local_progress |= local != last_copy;
            self.has_source_progress |= source != last_copy && source != INVALID_OFFSET;
        }
    }

    /// Returns whether this cluster owns the offsets.
    pub fn is_in_use(&self) -> bool {
        self.has_members || self.has_local_progress
    }

    /// Returns whether the offsets are to be written.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` if a forced copy finds members.
    pub fn admits(&self, mode: CopyMode) -> Result<bool, ErrorCode> {
        match mode {
            CopyMode::Compare => Ok(false),
            CopyMode::Sync => Ok(!self.is_in_use()),
            CopyMode::Force if self.has_members => Err(ErrorCode::NonEmptyGroup),
            CopyMode::Force => Ok(true),
        }
    }
}
