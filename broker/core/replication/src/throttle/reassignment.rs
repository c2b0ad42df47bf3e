//! The built-in rate limit for replicas that reassignments are adding.
//!
//! Only the backlog counts against the limit. Every newly produced record earns its replica a credit, and transfers
//! that the credit covers are free. The backlog therefore shrinks at the configured rate, however fast the partition
//! grows.
//!
//! A leader measures production in bytes. A follower sees only the high watermark, so it measures in offsets.

use std::collections::HashMap;
use std::time::Duration;

use protocol_codec::{BrokerId, Offset, Uuid};
use storage::RateLimiter;

/// Transfers may run this far ahead of the rate, so that round trips and timer granularity do not lower it.
const BURST: Duration = Duration::from_millis(50);

/// The progress of a replica is dropped after this long without a fetch. An interrupted move thus accumulates no credit.
const IDLE_MS: i64 = 60_000;

/// The topic ID, the partition index and the broker that is being added.
pub(super) type ReplicaKey = (Uuid, i32, BrokerId);

/// The limit of one broker in one direction.
#[derive(Debug)]
pub(super) struct ReassignmentLimit {
    limiter: RateLimiter,
    replicas: HashMap<ReplicaKey, Progress>,
    pruned_at_ms: i64,
}

/// The records of one partition in one Fetch response.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub(crate) bytes: usize,
    /// The size in the unit of `produced`.
    pub(crate) amount: i64,
    /// A counter that grows as records are produced: the log size or the high watermark. A decrease is ignored.
    pub(crate) produced: i64,
    pub(crate) high_watermark: Offset,
}

#[derive(Debug)]
struct Progress {
    last: Transfer,
    /// The amount that was produced during the move and has not paid for a transfer yet.
    credit: i64,
    /// The replica has found no delay, and has not been charged since. Without this, a growing partition would
    /// spend each opportunity on a free transfer while other moves use up the rate.
    has_turn: bool,
    used_at_ms: i64,
}

impl Progress {
    fn earn(&mut self, produced: i64, now_ms: i64) {
        if now_ms - self.used_at_ms < IDLE_MS {
            self.credit += (produced - self.last.produced).max(0);
        } else {
            self.credit = 0;
        }
        self.last.produced = produced;
        self.used_at_ms = now_ms;
    }
}

impl Default for ReassignmentLimit {
    fn default() -> Self {
        Self { limiter: RateLimiter::full(0, BURST), replicas: HashMap::new(), pruned_at_ms: 0 }
    }
}

impl ReassignmentLimit {
    /// Returns how long the next transfer must wait. `log_end` is the log end offset of the new replica, and `produced`
    /// is the current value of [`Transfer::produced`], if it is known.
    pub(super) fn delay(
        &mut self,
        key: ReplicaKey,
        log_end: Offset,
        produced: Option<i64>,
        rate: u64,
        now_ms: i64,
    ) -> Duration {
        self.limiter.set_rate(rate);
        let delay = self.limiter.delay(now_ms);
        if let Some(progress) = self.replicas.get_mut(&key) {
            progress.has_turn |= delay.is_zero();
            progress.earn(produced.unwrap_or(progress.last.produced), now_ms);
            // A replica without a backlog must keep up to join the ISR, even if other moves use the whole rate.
            let has_caught_up = log_end >= progress.last.high_watermark;
            if has_caught_up || progress.has_turn || progress.credit >= progress.last.amount {
                return Duration::ZERO;
            }
        }
        delay
    }

    /// Charges the part of a transfer that the replica's credit does not cover.
    pub(super) fn record(&mut self, key: ReplicaKey, transfer: Transfer, rate: u64, now_ms: i64) {
        if now_ms - self.pruned_at_ms >= IDLE_MS {
            self.replicas.retain(|_, progress| now_ms - progress.used_at_ms < IDLE_MS);
            self.pruned_at_ms = now_ms;
        }
        let first = Progress { last: transfer, credit: 0, has_turn: false, used_at_ms: now_ms };
        let progress = self.replicas.entry(key).or_insert(first);
        progress.earn(transfer.produced, now_ms);
        let amount = transfer.amount.max(1);
        let free = progress.credit.min(amount);
        progress.credit -= free;
        progress.has_turn &= free == amount;
        progress.last = Transfer { amount, ..transfer };
        let charged = transfer.bytes as f64 * (amount - free) as f64 / amount as f64;
        self.limiter.set_rate(rate);
        self.limiter.record(charged as u64, now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: u64 = 1_000_000;
    const RESPONSE_BYTES: i64 = 100_000;

    /// Simulates moves with these backlogs and produce rates, in bytes. Returns the second in which each catches up.
    /// A follower learns about new records only from responses.
    fn finish_times<const N: usize>(moves: [(i64, i64); N], is_leader: bool) -> [i64; N] {
        let mut limit = ReassignmentLimit::default();
        let mut copied = [0; N];
        let mut finished = [-1; N];
        for now_ms in 0..100_000 {
            for turn in 0..N {
                let index = (turn + usize::try_from(now_ms / 100).unwrap()) % N;
                let (backlog, produce_rate) = moves[index];
                let key = (Uuid::ONE, i32::try_from(index).unwrap(), BrokerId(2));
                let produced = backlog + produce_rate * now_ms / 1000;
                let known = is_leader.then_some(produced);
                if finished[index] >= 0
                    || !limit.delay(key, Offset(copied[index]), known, RATE, now_ms).is_zero()
                {
                    continue;
                }
                let amount = RESPONSE_BYTES.min(produced - copied[index]);
                let bytes = usize::try_from(amount).unwrap();
                let high_watermark = Offset(produced);
                let transfer = Transfer { bytes, amount, produced, high_watermark };
                limit.record(key, transfer, RATE, now_ms);
                copied[index] += amount;
                if copied[index] == produced {
                    finished[index] = now_ms / 1000;
                }
            }
        }
        finished
    }

    #[test]
    fn backlog_shrinks_at_the_rate_regardless_of_the_producer() {
        for is_leader in [true, false] {
            for produce_rate in [0, 10_000, 5_000_000] {
                let times = finish_times([(10_500_000, produce_rate)], is_leader);
                assert_eq!(times, [10], "{produce_rate} bytes per second");
            }
        }
    }

    #[test]
    fn moves_share_the_rate() {
        for is_leader in [true, false] {
            let [hot, cold] = finish_times([(2_000_000, 5_000_000), (28_500_000, 0)], is_leader);
            assert!((2..15).contains(&hot), "the growing partition took {hot} s");
            assert_eq!(cold, 30);
        }
    }

    #[test]
    fn interrupted_move_accumulates_no_credit() {
        let mut limit = ReassignmentLimit::default();
        let key = (Uuid::ONE, 0, BrokerId(2));
        let transfer =
            Transfer { bytes: 1000, amount: 1000, produced: 5000, high_watermark: Offset(50) };
        limit.record(key, transfer, 1, 0);
        assert!(limit.delay(key, Offset(10), Some(6000), 1, 1).is_zero());
        assert!(!limit.delay(key, Offset(10), Some(9000), 1, 1 + IDLE_MS).is_zero());
        assert!(limit.delay(key, Offset(50), None, 1, 1 + IDLE_MS).is_zero(), "it has caught up");
    }
}
