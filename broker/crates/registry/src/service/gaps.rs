//! Decides how many IDs a new leader skips, because records that it lacks may have used them.
//!
//! A leader cannot know whether its election was unclean. The gap grows with the leader epoch, so two leaders that
//! continue the same log independently use different ranges.

use protocol_codec::Uuid;
use serde::{Deserialize, Serialize};

/// The key of the record with the last [`Writer`]. Confluent's registry ignores NOOP records.
pub(super) const WRITER_KEY: &[u8] =
    br#"{"keytype":"NOOP","subject":"__barnabas_writer","magic":0}"#;

/// The number of IDs that each leader epoch skips.
const EPOCH_GAP: i32 = 10_000;

/// The number of IDs that are skipped after the records of another cluster or another registry.
pub(super) const TAKEOVER_GAP: i32 = 10_000_000;

/// One leadership of `_schemas-0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Writer {
    pub(super) topic_id: Uuid,
    pub(super) epoch: i32,
}

/// The facts that a leader has before its first write.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct History {
    pub(super) last_writer: Option<Writer>,
    pub(super) max_id: i32,
    /// The first leader epoch after the cutover of a mirror.
    pub(super) cutover_epoch: Option<i32>,
    /// Whether no other replica or cluster can have continued the log.
    pub(super) is_only_copy: bool,
}

impl History {
    /// Returns the highest ID that `writer` must not issue.
    pub(super) fn reserved_for(self, writer: Writer) -> i32 {
        let own = self.last_writer.filter(|last| {
            last.topic_id == writer.topic_id && Some(last.epoch) >= self.cutover_epoch
        });
        let epochs = match own {
            Some(_) if self.is_only_copy => 0,
            Some(last) => writer.epoch.saturating_sub(last.epoch),
            None => writer.epoch,
        };
        // A restore raises the epoch by millions, which would exhaust the IDs.
        let steps = if epochs > 0 { (epochs - 1) % (TAKEOVER_GAP / EPOCH_GAP) + 1 } else { 0 };
        let is_takeover = own.is_none() && (self.max_id > 0 || self.cutover_epoch.is_some());
        let gap = steps * EPOCH_GAP + if is_takeover { TAKEOVER_GAP } else { 0 };
        skip(self.max_id, gap)
    }
}

/// Adds `gap` to an ID, but leaves at least half of the remaining IDs.
pub(super) fn skip(id: i32, gap: i32) -> i32 {
    id.saturating_add(gap.min(i32::MAX.saturating_sub(id) / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(topic: u8, epoch: i32) -> Writer {
        Writer { topic_id: Uuid::from_bytes([topic; 16]), epoch }
    }

    fn written() -> History {
        History { last_writer: Some(writer(1, 3)), max_id: 7, ..History::default() }
    }

    #[test]
    fn ids_are_consecutive_if_no_record_can_be_missing() {
        assert_eq!(History::default().reserved_for(writer(1, 0)), 0);
        assert_eq!(History { is_only_copy: true, ..written() }.reserved_for(writer(1, 9)), 7);
    }

    #[test]
    fn leaders_with_the_same_log_use_different_ranges() {
        assert_eq!(written().reserved_for(writer(1, 4)), 10_007);
        assert_eq!(written().reserved_for(writer(1, 5)), 20_007);
        assert_eq!(written().reserved_for(writer(1, 1_000_004)), 10_007);
        assert_eq!(History::default().reserved_for(writer(1, 1)), 10_000);
    }

    #[test]
    fn a_takeover_skips_the_ids_of_the_other_cluster() {
        assert_eq!(written().reserved_for(writer(2, 0)), 10_000_007);
        let failback = History { cutover_epoch: Some(5), ..written() };
        assert_eq!(failback.reserved_for(writer(1, 5)), 10_050_007);
        let nothing_copied = History { cutover_epoch: Some(1), ..History::default() };
        assert_eq!(nothing_copied.reserved_for(writer(1, 1)), 10_010_000);
        assert_eq!(skip(i32::MAX - 10, TAKEOVER_GAP), i32::MAX - 5);
    }
}
