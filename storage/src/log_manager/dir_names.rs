//! Classifies and builds the names of the subdirectories of a log directory.

use std::path::Path;

use protocol_codec::Uuid;

use crate::TopicPartition;

const METADATA_TOPIC: &str = "__cluster_metadata";
const DELETE_SUFFIX: &str = "-delete";
pub(super) const STRAY_SUFFIX: &str = "-stray";
const FUTURE_SUFFIX: &str = "-future";
const MOVED_SUFFIX: &str = "-moved";
/// Length of the ID in a name, in hexadecimal digits.
const ID_DIGITS: usize = 32;
/// Maximum length of a file name on Linux, in bytes.
const NAME_BYTES_MAX: usize = 255;

/// The kind of a subdirectory of a log directory, according to its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SubdirKind {
    Partition(TopicPartition),
    /// A deleted partition whose files have not been removed yet.
    Deleted,
    /// A stray partition, or a directory of a move between log directories. Neither is loaded as a log.
    StrayOrFuture,
    /// Cluster metadata, a hidden directory or `lost+found`.
    Ignored,
    /// A name that does not belong in a log directory.
    Unknown,
}

pub(crate) fn classify(name: &str) -> SubdirKind {
    // Matches Kafka's metadata, ours, and the leftovers of an interrupted import.
    let is_metadata = |partition: TopicPartition| &*partition.topic == METADATA_TOPIC;
    if TopicPartition::from_dir_name(name).is_some_and(is_metadata)
        || name == "lost+found"
        || name.starts_with('.')
    {
        return SubdirKind::Ignored;
    }
    // Check the suffixes first, because topic names may contain dots. A partition directory ends with a number.
    if let Some((_, suffix)) = name.rsplit_once('.') {
        if suffix.ends_with(DELETE_SUFFIX) {
            return SubdirKind::Deleted;
        }
        if [STRAY_SUFFIX, FUTURE_SUFFIX, MOVED_SUFFIX].iter().any(|end| suffix.ends_with(end)) {
            return SubdirKind::StrayOrFuture;
        }
    }
    TopicPartition::from_dir_name(name).map_or(SubdirKind::Unknown, SubdirKind::Partition)
}

/// Returns the directory name of a deleted partition: `<topic>-<partition>.<id>-delete`.
pub(super) fn deleted_name(partition: &TopicPartition, id: Uuid) -> String {
    renamed(partition, id, DELETE_SUFFIX)
}

/// Returns the directory name of a stray partition: `<topic>-<partition>.<id>-stray`.
pub(super) fn stray_name(partition: &TopicPartition, id: Uuid) -> String {
    renamed(partition, id, STRAY_SUFFIX)
}

/// Returns the name of the copy of a log in the destination of a move: `<topic>-<partition>.<id>-future`.
pub(super) fn future_name(partition: &TopicPartition, id: Uuid) -> String {
    renamed(partition, id, FUTURE_SUFFIX)
}

/// Returns the name of the source of a committed move: `<topic>-<partition>.<id>-moved`.
pub(super) fn moved_name(partition: &TopicPartition, id: Uuid) -> String {
    renamed(partition, id, MOVED_SUFFIX)
}

/// Returns whether the names of a move can hold the whole topic name.
pub(super) fn is_movable(partition: &TopicPartition) -> bool {
    partition.dir_name().len() + 1 + ID_DIGITS + FUTURE_SUFFIX.len() <= NAME_BYTES_MAX
}

/// The two directories of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveDirKind {
    Future,
    Moved,
}

/// Parses a name from [`future_name`] or [`moved_name`].
pub(super) fn parse_move_dir(name: &str) -> Option<(TopicPartition, Uuid, MoveDirKind)> {
    let (partition, rest) = name.rsplit_once('.')?;
    let (id, kind) = match rest.split_at_checked(ID_DIGITS)? {
        (id, FUTURE_SUFFIX) => (id, MoveDirKind::Future),
        (id, MOVED_SUFFIX) => (id, MoveDirKind::Moved),
        _ => return None,
    };
    let id = Uuid::from_bytes(u128::from_str_radix(id, 16).ok()?.to_be_bytes());
    Some((TopicPartition::from_dir_name(partition)?, id, kind))
}

/// Returns whether the last component of `path` is a name from [`future_name`].
pub(super) fn is_future(path: &Path) -> bool {
    let parsed = path.file_name().and_then(|name| parse_move_dir(name.to_str()?));
    parsed.is_some_and(|(_, _, kind)| kind == MoveDirKind::Future)
}

/// Follows Kafka's format: the ID is in hex, and the topic is shortened to fit the name limit.
fn renamed(partition: &TopicPartition, id: Uuid, suffix: &str) -> String {
    let id = u128::from_be_bytes(*id.as_bytes());
    let end = format!("-{}.{id:032x}{suffix}", partition.partition);
    // Topic names are ASCII, so every index is a character boundary.
    let topic = partition.topic.get(..NAME_BYTES_MAX - end.len()).unwrap_or(&partition.topic);
    format!("{topic}{end}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Uuid = Uuid::ONE;

    #[test]
    fn classifies_directory_names() {
        let partition = TopicPartition::new("a.b", 3);
        assert_eq!(classify("a.b-3"), SubdirKind::Partition(partition.clone()));
        assert_eq!(classify(&deleted_name(&partition, ID)), SubdirKind::Deleted);
        assert_eq!(classify(&stray_name(&partition, ID)), SubdirKind::StrayOrFuture);
        assert_eq!(classify("a-0.0123-future"), SubdirKind::StrayOrFuture);
        for name in [
            "__cluster_metadata-0",
            "__cluster_metadata-1",
            "__cluster_metadata-2",
            "lost+found",
            ".snapshot",
        ] {
            assert_eq!(classify(name), SubdirKind::Ignored, "{name}");
        }
        for name in ["orders", "orders-x", "orders-0.delete"] {
            assert_eq!(classify(name), SubdirKind::Unknown, "{name}");
        }
        // This is a legal topic name, and its directory still ends with the partition number.
        let odd = TopicPartition::new("x.y-delete", 0);
        assert_eq!(classify(&odd.dir_name()), SubdirKind::Partition(odd));
    }

    #[test]
    fn names_match_kafka_format_and_length() {
        assert_eq!(
            deleted_name(&TopicPartition::new("t", 12), ID),
            "t-12.00000000000000000000000000000001-delete"
        );
        let long = TopicPartition::new("x".repeat(249), 2_000_000_000);
        for name in [deleted_name(&long, ID), stray_name(&long, ID)] {
            assert_eq!(name.len(), NAME_BYTES_MAX);
        }
    }
}
