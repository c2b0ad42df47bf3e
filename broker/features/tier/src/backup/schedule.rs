//! The keys of the backups of schedule partitions.
//!
//! ```text
//! topics/<topic id>/schedule-<partition>/<leader epoch>-<sequence>-<random>-<part>-<end offset + 1>
//! ```
//!
//! A restore raises all leader epochs, so a fenced cluster cannot replace a backup of its successor.

use std::fmt;

use broker_bucket::{Bucket, BucketError};
use storage::remote::{TOPICS_PREFIX, topic_prefix};

use crate::PartitionKey;

/// Identifies one copy of a schedule log. The highest one is the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopyId {
    pub leader_epoch: i32,
    pub sequence: u64,
    /// Keeps an upload that the store applies late out of another copy.
    pub random: u64,
}

/// The key of one part of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScheduleKey {
    pub partition: PartitionKey,
    pub copy: CopyId,
    /// The first part has the number 0.
    pub part: u64,
    /// The last stable offset if the copy has reached it with this part. The key has 0 for `None`.
    pub end_offset: Option<i64>,
}

impl ScheduleKey {
    /// Parses a key. Returns `None` if it is not the key of such a part.
    pub fn parse(key: &str) -> Option<Self> {
        let (topic_id, rest) = key.strip_prefix(TOPICS_PREFIX)?.split_once("/schedule-")?;
        let (index, name) = rest.split_once('/')?;
        let [epoch, sequence, random, part, end_offset] = super::numbers(name)?;
        let parsed = Self {
            partition: (topic_id.parse().ok()?, index.parse().ok()?),
            copy: CopyId { leader_epoch: epoch.try_into().ok()?, sequence, random },
            part,
            end_offset: end_offset.checked_sub(1).map(i64::try_from).transpose().ok()?,
        };
        Some(parsed).filter(|parsed| parsed.to_string() == key)
    }

    /// Returns the keys of a partition, oldest first.
    ///
    /// # Errors
    /// The bucket cannot be listed.
    pub async fn list(bucket: &Bucket, partition: PartitionKey) -> Result<Vec<Self>, BucketError> {
        super::list(bucket, &prefix(partition), Self::parse).await
    }

    /// Returns the parts of the newest complete state in the sorted `keys`, or no parts if there is none.
    pub fn newest_complete(keys: &[Self]) -> &[Self] {
        let newest = keys.chunk_by(|a, b| a.copy == b.copy).rev().find_map(|parts| {
            let count = (0..).zip(parts).take_while(|(part, key)| key.part == *part).count();
            parts.get(..=parts.get(..count)?.iter().rposition(|key| key.end_offset.is_some())?)
        });
        newest.unwrap_or_default()
    }
}

fn prefix((topic_id, index): PartitionKey) -> String {
    format!("{}schedule-{index}/", topic_prefix(topic_id))
}

impl fmt::Display for ScheduleKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, copy: CopyId { leader_epoch, sequence, random }, part, end_offset } =
            *self;
        let end = end_offset.map_or(0, |offset| offset.saturating_add(1));
        write!(f, "{}{leader_epoch}-{sequence}-{random}-{part}-{end}", prefix(partition))
    }
}

#[cfg(test)]
mod tests {
    use protocol_codec::Uuid;

    use super::*;

    #[test]
    fn a_copy_ends_at_the_last_stable_offset_before_any_missing_part() {
        let keys = |names: &str| -> Vec<ScheduleKey> {
            let parse = |name: &str| ScheduleKey::parse(&(prefix((Uuid::ZERO, 3)) + name)).unwrap();
            names.split_whitespace().map(parse).collect()
        };
        for (listed, expected) in [
            ("1-1-7-0-0", ""),
            ("1-1-7-0-0 1-1-7-1-5 1-1-7-2-0", "1-1-7-0-0 1-1-7-1-5"),
            ("1-1-7-0-5 1-1-7-2-9", "1-1-7-0-5"),
            ("1-1-7-0-5 2-2-7-0-0 2-3-7-1-9", "1-1-7-0-5"),
            ("1-9-7-0-5 2-2-7-0-3", "2-2-7-0-3"),
        ] {
            assert_eq!(ScheduleKey::newest_complete(&keys(listed)), keys(expected), "{listed}");
        }
    }
}
