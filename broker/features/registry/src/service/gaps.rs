//! Decides how many IDs a new leader skips, because records that it lacks may have used them.
//!
//! The gap grows with the distance from the last writer, so two leaders that continue the same log independently use
//! different ranges.

use protocol_codec::Uuid;
use serde::{Deserialize, Serialize};

/// The key of the record with the last [`Writer`]. Confluent's registry ignores NOOP records.
pub(super) const WRITER_KEY: &[u8] =
    br#"{"keytype":"NOOP","subject":"__barnabas_writer","magic":0}"#;

/// The number of IDs that each possible loss within a cluster skips.
const LOSS_GAP: i32 = 10_000;

/// The minimum number of IDs that are skipped after the records of another cluster or another registry.
const TAKEOVER_GAP: i32 = 1_000_000;

/// The number of IDs that a takeover also skips for each leader epoch since the last write.
const EPOCH_GAP: i32 = 1_000;

/// The distance in leader epochs that indicates a takeover. A mirror stays at least 500 epochs above its source, and
/// the recovery of a lost quorum skips more. Unlike a cutover point, this evidence outlives the mirror.
const TAKEOVER_EPOCHS: i32 = 250;

/// The modulus of that distance. It reduces the jumps of one and ten million epochs to the 1,000 of a mirror.
const EPOCH_CYCLE: i32 = 9_000;

/// The number of IDs that a restore skips for each lost cluster, which may have begun with a takeover.
pub(super) const RESTORE_GAP: i32 = TAKEOVER_GAP + EPOCH_CYCLE * EPOCH_GAP;

/// One leadership of `_schemas-0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Writer {
    pub(super) topic_id: Uuid,
    pub(super) epoch: i32,
    /// See [`controller::image::topics::PartitionRegistration::possible_losses`].
    pub(super) losses: i32,
}

impl Writer {
    /// Returns the highest ID that this writer must not issue, given the last writer and the highest ID in its log.
    pub(super) fn reserved_after(self, last: Option<Self>, max_id: i32) -> i32 {
        let is_own_topic = last.map_or(max_id == 0, |last| last.topic_id == self.topic_id);
        let epochs = self.epoch.saturating_sub(last.map_or(0, |last| last.epoch));
        let losses = self.losses.saturating_sub(last.map_or(0, |last| last.losses));
        let gap = if is_own_topic && (0..TAKEOVER_EPOCHS).contains(&epochs) && losses >= 0 {
            losses.saturating_mul(LOSS_GAP)
        } else {
            let takeover = TAKEOVER_GAP + epochs.rem_euclid(EPOCH_CYCLE) * EPOCH_GAP;
            takeover.saturating_add(self.losses.saturating_mul(LOSS_GAP))
        };
        skip(max_id, gap)
    }
}

/// Adds `gap` to an ID, but leaves at least half of the remaining IDs.
pub(super) fn skip(id: i32, gap: i32) -> i32 {
    id.saturating_add(gap.min(i32::MAX.saturating_sub(id) / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(topic: u8, epoch: i32, losses: i32) -> Writer {
        Writer { topic_id: Uuid::from_bytes([topic; 16]), epoch, losses }
    }

    fn reserved(next: Writer) -> i32 {
        next.reserved_after(Some(writer(1, 3, 1)), 7)
    }

    #[test]
    fn ids_are_consecutive_if_no_record_can_be_missing() {
        assert_eq!(writer(1, 2, 0).reserved_after(None, 0), 0);
        assert_eq!(reserved(writer(1, 90, 1)), 7);
    }

    #[test]
    fn leaders_with_the_same_log_use_different_ranges() {
        assert_eq!(reserved(writer(1, 4, 2)), 10_007);
        assert_eq!(reserved(writer(1, 5, 3)), 20_007);
        assert_eq!(writer(1, 1, 1).reserved_after(None, 0), 10_000);
    }

    #[test]
    fn a_takeover_skips_the_ids_of_the_other_cluster() {
        assert_eq!(writer(1, 0, 0).reserved_after(None, 7), 1_000_007);
        assert_eq!(writer(1, 1_000, 0).reserved_after(None, 0), 2_000_000);
        assert_eq!(reserved(writer(2, 3, 1)), 1_010_007);
        assert_eq!(reserved(writer(1, 10_000_003, 1)), 2_010_007);
        assert_eq!(skip(i32::MAX - 10, TAKEOVER_GAP), i32::MAX - 5);
    }

    #[test]
    fn a_second_failover_skips_a_takeover_that_was_not_copied() {
        assert_eq!(reserved(writer(1, 1_003, 0)), 2_000_007);
        assert_eq!(reserved(writer(1, 2_003, 1)), 3_010_007);
    }
}
