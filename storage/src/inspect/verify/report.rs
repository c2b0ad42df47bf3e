//! The result of a verification: corruptions and their remedies.

use std::fmt;
use std::path::{Path, PathBuf};

/// A corrupt, inconsistent or missing file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    pub file: PathBuf,
    /// The byte position in the file, if known.
    pub position: Option<u64>,
    pub description: String,
    pub remedy: Remedy,
}

/// The recommended fix for a [`Corruption`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// A torn write after an unclean shutdown, which recovery truncates.
    NextStart,
    /// Records are or may be lost.
    RepairLog,
    /// The index can be rebuilt from the log.
    DeleteIndex,
    /// A missing transaction index means that nothing was aborted, unless the other indexes are missing too.
    DeleteIndexes,
    /// The producer state can be rebuilt from an older snapshot and the log.
    DeleteSnapshot,
    /// The leader epochs can be rebuilt from the batches.
    DeleteEpochs,
    DeleteChecksums,
    /// The checkpoint is only an optimization.
    DeleteCheckpoint,
    /// Deleting the checkpoint can expose deleted records in the first segment.
    DeleteLogStarts,
    /// The topic ID is also in the cluster metadata.
    DeletePartitionMetadata,
    RestoreFile,
    /// The journal may hold the only copy of acknowledged records.
    RestoreJournal,
    /// The file marks a log that may lack the records of a corrupt journal.
    AcceptJournalLoss,
    /// Startup repairs the metadata from a good copy. Without one, its files must be restored together.
    RestoreMetadata,
}

impl Remedy {
    /// Returns the stable name used by `--json`.
    pub fn name(self) -> &'static str {
        match self {
            Self::NextStart => "next-start",
            Self::RepairLog => "repair-log",
            Self::DeleteIndex => "delete-index",
            Self::DeleteIndexes => "delete-indexes",
            Self::DeleteSnapshot => "delete-snapshot",
            Self::DeleteEpochs => "delete-epochs",
            Self::DeleteChecksums => "delete-checksums",
            Self::DeleteCheckpoint => "delete-checkpoint",
            Self::DeleteLogStarts => "delete-log-starts",
            Self::DeletePartitionMetadata => "delete-partition-metadata",
            Self::RestoreFile => "restore-file",
            Self::RestoreJournal => "restore-journal",
            Self::AcceptJournalLoss => "accept-journal-loss",
            Self::RestoreMetadata => "restore-metadata",
        }
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NextStart => "the next startup recovers the log and truncates it here; no durably acknowledged record is lost",
            Self::RepairLog => {
                "the broker copies the records from another replica when it finds the damage; if \
                 there is none, restore the partition from a backup, or preview a repair with \
                 'barnabas storage repair --dry-run'"
            }
            Self::DeleteIndex => "stop the broker and delete the file: it is rebuilt from the log",
            Self::DeleteIndexes => {
                "stop the broker and delete the three indexes of this segment: they are rebuilt from the log"
            }
            Self::DeleteSnapshot => {
                "stop the broker and delete the file: the producer state is rebuilt from the log"
            }
            Self::DeleteEpochs => {
                "stop the broker and delete the file: the leader epochs are rebuilt from the log"
            }
            Self::DeleteChecksums => "stop the broker and delete the file: it is rebuilt",
            Self::DeleteCheckpoint => "stop the broker and delete the file: startup does not need it",
            Self::DeleteLogStarts => {
                "stop the broker and delete the file: a follower takes the start offsets from its leader, but \
                 otherwise the records that DeleteRecords has hidden in a first segment return"
            }
            Self::DeletePartitionMetadata => {
                "stop the broker and delete the file: the topic ID is restored from the metadata"
            }
            Self::RestoreFile => "restore the file from a backup",
            Self::RestoreJournal => {
                "a broker in a cluster sets a corrupt journal aside, and copies the records from \
                 other replicas; otherwise restore the file; the partitions were verified without it"
            }
            Self::AcceptJournalLoss => {
                "the broker copies the records from another replica; if there is none, 'barnabas \
                 storage repair' continues with the data in the segment files"
            }
            Self::RestoreMetadata => {
                "start the node, which repairs its metadata if a good copy exists; otherwise \
                 restore the whole directory from a backup taken while the node was stopped: later \
                 changes to topics, configs and other metadata are lost, but no records"
            }
        })
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        if let Some(position) = self.position {
            write!(f, " at position {position}")?;
        }
        write!(f, ": {} ({})", self.description, self.remedy)
    }
}

/// The totals and findings of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    pub partitions: u64,
    pub segments: u64,
    pub batches: u64,
    pub records: u64,
    /// Total size of the `.log` files.
    pub bytes: u64,
    /// Number of files whose size and CRC were compared with `barnabas-sealed`.
    pub checksums_compared: u64,
    pub corruptions: Vec<Corruption>,
    /// Informational messages that do not indicate corruption.
    pub notes: Vec<String>,
}

impl VerifyReport {
    /// Returns whether no corruption was found.
    pub fn is_ok(&self) -> bool {
        self.corruptions.is_empty()
    }

    pub(super) fn add_corruption(
        &mut self,
        file: &Path,
        position: Option<u64>,
        remedy: Remedy,
        description: impl Into<String>,
    ) {
        self.corruptions.push(Corruption {
            file: file.to_owned(),
            position,
            description: description.into(),
            remedy,
        });
    }

    pub(super) fn note(&mut self, note: String) {
        self.notes.push(note);
    }

    /// Adds the results of one partition.
    pub(super) fn merge(&mut self, other: Self) {
        self.partitions += other.partitions;
        self.segments += other.segments;
        self.batches += other.batches;
        self.records += other.records;
        self.bytes += other.bytes;
        self.checksums_compared += other.checksums_compared;
        self.corruptions.extend(other.corruptions);
        self.notes.extend(other.notes);
    }
}
