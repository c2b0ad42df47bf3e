//! Lets the journal stand in for the files of a new log, so that its first records need no fsyncs of their own.
//!
//! Those would be three per log: the segment, `partition.metadata` and the partition directory. Instead, the first bytes
//! are a [`Create`](super::format::EntryKind::Create) entry, and replay creates whatever is missing of the three. The entry has all
//! that this needs: the directory's name and the topic ID. The segment starts at offset 0, and recovery rebuilds the rest.
//!
//! No durable record is lost:
//!
//! - The entry stays live while the log is dirty, and a log becomes clean only after the three fsyncs.
//! - Replay makes the files durable before it invalidates the entry.
//! - The log directory is fsynced before the entry is written, once per commit. A power failure therefore cannot give the
//!   name back to the directory of an earlier topic, which replay would skip.
//! - Only appends happen before the three fsyncs. Any other change of the log runs them first, because replay would not
//!   restore its files.
//!
//! Nothing that was removed returns:
//!
//! - Every invalidation of the partition revokes the entry, even one that covers no segment.
//! - A log writes one before it is deleted or moved, and before any change other than an append (`log/flush.rs`). The logs of a
//!   deleted topic share their frames.
//!
//! If a full journal rejects the invalidation for a deletion, the deletion proceeds. A crash can then restore the deleted log
//! in part, but not over a later log with durable records, and the metadata deletes it again.
//!
//! Earlier releases cannot read the entry, so it is written only in log directories of format 2.

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;

use protocol_codec::Uuid;

use super::Journal;
use super::format::PartitionKey;
use crate::files::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::fs::{Fs, OpenMode};

pub(super) const FIRST_SEGMENT_FILE: &str = "00000000000000000000.log";

/// The files that replay creates in a partition directory.
pub(super) const CREATED_FILES: [&str; 2] = [FIRST_SEGMENT_FILE, PARTITION_METADATA_FILE];

impl Journal {
    /// Lets later frames have `Create` entries. The log directory must have format 2.
    pub(crate) fn allow_creation(&self) {
        self.may_create.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_creation_allowed(&self) -> bool {
        self.may_create.load(Ordering::Relaxed)
    }

    /// Returns whether a replay could create the partition's files.
    pub(crate) fn may_recreate(&self, key: PartitionKey) -> bool {
        self.dirty_table.lock().may_recreate(key)
    }
}

/// Creates the partition directory `dir` and its [`CREATED_FILES`], unless they exist. It fsyncs nothing.
pub(super) fn create_files(fs: &dyn Fs, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    fs.create_dir_all(dir)?;
    // An intact file may be only in the page cache.
    if partition_metadata::read(fs, dir).is_ok_and(|found| found == Some(topic_id)) {
        partition_metadata::rewrite(fs, dir, topic_id)?;
    } else {
        partition_metadata::write(fs, dir, topic_id)?;
    }
    fs.open(&dir.join(FIRST_SEGMENT_FILE), OpenMode::Create).map(drop)
}
