//! `barnabas storage verify`: checks every byte of a log or partition directory and reports each corruption with its
//! position and remedy. It is read-only and takes no lock.
//!
//! The checks:
//!
//! | file | checked against |
//! |---|---|
//! | `.log` | its CRCs; the record structure; the order of offsets within and between segments |
//! | `.index`, `.timeindex`, `.txnindex` | the batches of the segment, entry by entry |
//! | `leader-epoch-checkpoint` | the epoch of each batch |
//! | `.snapshot` | its own CRC and the log's offset range |
//! | sealed files | their size and CRC in `barnabas-sealed`, if present |
//! | checkpoints, `barnabas-journal` | the offset range of each log |
//! | `partition.metadata`, `meta.properties` | their syntax; one ID per topic |
//!
//! After an unclean shutdown, segments are checked as they will be after journal replay.
//!
//! A running broker appends to, replaces and deletes files during the check. In that case the active segment may end in
//! a partial write, deleted files are skipped, and a corruption is reported only if a second pass over the partition
//! confirms it.
//!
//! | file | contents |
//! |---|---|
//! | `report.rs` | findings, remedies and the report |
//! | `checkpoints.rs` | the checkpoints of a log directory |
//! | `directory.rs` | a log directory: its subdirectories and small files |
//! | `partition.rs` | one partition: its segment list and small files |
//! | `segment.rs` | the remedies for the findings of `crate::segment::verify` |

mod checkpoints;
mod directory;
mod partition;
mod report;
mod segment;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::Offset;

use crate::TopicPartition;
use crate::data_dirs::METADATA_FOLDER;
use crate::files::meta_properties::META_PROPERTIES_FILE;
use crate::fs::Fs;
use crate::inspect::list_logs;
use crate::journal::pending::ReplayView;
use crate::journal::{JOURNAL_FILE, JournalError};
use checkpoints::Checkpoints;

pub use report::{Corruption, Remedy, VerifyReport};
pub(crate) use segment::check_sealed;

/// A periodic progress update.
#[derive(Clone, Copy, Debug)]
pub struct VerifyProgress<'a> {
    /// The partition being verified.
    pub partition: &'a Path,
    pub bytes_done: u64,
    pub bytes_total: u64,
}

/// Options for [`verify`].
#[derive(Clone, Copy, Debug, Default)]
pub struct VerifyOptions {
    /// A broker may be writing to the directory.
    pub is_live: bool,
}

/// The state that the log directory records for one partition.
#[derive(Clone, Copy, Debug, Default)]
struct PartitionCheckpoints {
    recovery_point: Option<Offset>,
    /// The durable end offset according to the journal.
    journal_end: Option<Offset>,
    log_start: Option<Offset>,
    high_watermark: Option<Offset>,
    /// The first dirty offset, if this replica or its leader has been compacted.
    compacted_up_to: Option<Offset>,
    /// The compacted offset in the partition directory, which compaction writes before the checkpoint.
    stored_compacted: Option<Offset>,
    /// The directory was shut down cleanly and is not in use, so no write may be incomplete.
    is_clean: bool,
    is_live: bool,
}

impl PartitionCheckpoints {
    /// Returns the offset below which all records were durable.
    fn durable_end(&self) -> Offset {
        self.recovery_point.max(self.journal_end).unwrap_or_default()
    }
}

/// The offsets of a checkpoint file.
type Offsets = HashMap<TopicPartition, Offset>;

/// Verifies `dir`, which is a log directory or the directory of one partition.
///
/// # Errors
/// Fails if `dir` cannot be listed, is neither of the two, or is Barnabas's metadata directory. All other problems are
/// part of the report.
pub fn verify(
    fs: &Arc<dyn Fs>,
    dir: &Path,
    options: VerifyOptions,
    progress: &mut dyn FnMut(VerifyProgress<'_>),
) -> io::Result<VerifyReport> {
    let mut report = VerifyReport::default();
    let entries = list_logs(&**fs, dir)?;
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    if name == METADATA_FOLDER {
        let message = "this is Barnabas's metadata directory, not a log: verify the log directory that contains it";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    let is_log_dir = entries.iter().any(|entry| entry.name == META_PROPERTIES_FILE);
    let partition = TopicPartition::from_dir_name(&name).filter(|_| !is_log_dir);
    let log_dir = if partition.is_some() { dir.parent().unwrap_or(Path::new("")) } else { dir };
    let ReplayView { fs, durable_ends, .. } = pending(fs, log_dir, options, &mut report);
    let mut of_checkpoints = VerifyReport::default();
    let mut checkpoints = Checkpoints::read(&*fs, log_dir, options.is_live, &mut of_checkpoints);
    checkpoints.journal_ends = durable_ends;
    let meter = &mut ProgressMeter { progress, done: 0, total: partition::size(&*fs, dir) };
    if let Some(partition) = partition {
        report.merge(partition::verify(&*fs, &partition, dir, &checkpoints, meter));
    } else {
        report.merge(of_checkpoints);
        // The replay may create partition directories.
        let entries = list_logs(&*fs, dir)?;
        directory::verify(&*fs, dir, &entries, &checkpoints, meter, &mut report);
    }
    Ok(report)
}

/// Returns a view of the files after journal replay. With a running broker nothing needs replay, because the segment
/// files already contain everything in the journal.
fn pending(
    fs: &Arc<dyn Fs>,
    log_dir: &Path,
    options: VerifyOptions,
    report: &mut VerifyReport,
) -> ReplayView {
    if options.is_live {
        return ReplayView::unchanged(fs);
    }
    match ReplayView::open(fs, log_dir) {
        Ok(pending) => {
            if !pending.incomplete.is_empty() {
                report.note(format!(
                    "{}: {} segments lack data that is in the journal; they were verified as they \
                     will be after the next startup replays it",
                    log_dir.join(JOURNAL_FILE).display(),
                    pending.incomplete.len()
                ));
            }
            pending
        }
        Err(error) => {
            // The report names the file and the position itself.
            let file = log_dir.join(JOURNAL_FILE);
            let (position, message) = match error {
                JournalError::Corrupt { position, .. } => {
                    let message =
                        "it is corrupt, and may hold the only copy of acknowledged records";
                    (Some(position), message.to_owned())
                }
                JournalError::Io { path, source } if path == file => (None, source.to_string()),
                JournalError::Io { path, source } => {
                    (None, format!("{}: {source}", path.display()))
                }
                JournalError::UnsupportedVersion { version, .. } => {
                    (None, format!("it has format {version}, written by a newer release"))
                }
            };
            report.add_corruption(&file, position, Remedy::RestoreJournal, message);
            ReplayView::unchanged(fs)
        }
    }
}

/// Returns `dir` if it is a log directory, and otherwise its parent. This is where the lock file is.
pub fn log_dir_of(fs: &dyn Fs, dir: &Path) -> PathBuf {
    let is_log_dir = fs.exists(&dir.join(META_PROPERTIES_FILE));
    match dir.parent() {
        Some(parent) if !is_log_dir.unwrap_or(false) => parent.to_owned(),
        _ => dir.to_owned(),
    }
}

/// The number of bytes between progress updates.
const PROGRESS_INTERVAL_BYTES: u64 = 1 << 20;

/// Counts verified bytes and reports progress.
struct ProgressMeter<'a> {
    progress: &'a mut dyn FnMut(VerifyProgress<'_>),
    done: u64,
    total: u64,
}

impl ProgressMeter<'_> {
    fn add(&mut self, partition: &Path, bytes: u64) {
        self.done += bytes;
        if self.done % PROGRESS_INTERVAL_BYTES < bytes {
            self.report(partition);
        }
    }

    fn report(&mut self, partition: &Path) {
        let bytes_total = self.total.max(self.done);
        (self.progress)(VerifyProgress { partition, bytes_done: self.done, bytes_total });
    }
}
