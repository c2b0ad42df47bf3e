//! The work that a full disk has postponed, and that must precede the files of a new log with the same name.

use std::path::PathBuf;

use protocol_codec::Uuid;

/// The steps that remain to remove an earlier log of a partition from a log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PostponedPurge {
    /// The directory of the earlier log still has its name.
    pub(crate) rename: Option<PostponedRename>,
    /// The topic ID of the new log, whose name the checkpoints or the journal still use for the earlier one.
    pub(crate) topic_id: Option<Uuid>,
}

/// The directory of a closed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PostponedRename {
    pub(crate) path: PathBuf,
    /// Its files are kept.
    pub(crate) is_stray: bool,
}
