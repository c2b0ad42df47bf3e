//! The minimum rate at which a partial request must arrive, because it holds memory.
//!
//! A frame may lag behind a low, steady rate by 30 s, or by only 2 s while other connections wait for memory. A frame
//! that keeps up with that rate never times out.

use std::time::Duration;

use tokio::time::Instant;

/// The minimum rate.
const BYTES_PER_SECOND_MIN: u32 = 64 << 10;

/// The maximum lag of a frame.
const BEHIND_MAX: Duration = Duration::from_secs(30);

/// The maximum lag while others wait for memory. It allows TCP to recover from three losses of the same packet.
const BEHIND_MAX_IN_THE_WAY: Duration = Duration::from_secs(2);

/// How often a lagging frame is rechecked, because memory can become contended at any time.
const JUDGED_EVERY: Duration = Duration::from_secs(1);

/// The reason why a partial request closes its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Late {
    #[error("a partial request was not completed in time")]
    Overdue,
    #[error(
        "a partial request stalled while other connections wait for memory (queued.max.request.bytes)"
    )]
    InTheWay,
}

/// Advances `before`, the time up to which a frame was on schedule, after `bytes` more have arrived. The result does
/// not depend on how the bytes are split.
pub fn on_time_until(before: Instant, bytes: usize, now: Instant) -> Instant {
    now.min(before + time_for(bytes))
}

/// Returns how long a frame with `arrived` bytes may wait for more memory while it holds some. Frames with fewer bytes
/// time out first.
pub fn patience(arrived: usize) -> Duration {
    BEHIND_MAX + time_for(arrived)
}

/// Returns the time of the first check of a frame that is on schedule until `on_time`.
pub fn first_judged_at(on_time: Instant) -> Instant {
    on_time + BEHIND_MAX_IN_THE_WAY
}

/// Checks the lag of a frame and returns the time until the next check.
///
/// # Errors
/// The lag exceeds the limit.
pub fn judge(behind: Duration, is_memory_wanted: bool) -> Result<Duration, Late> {
    if behind >= BEHIND_MAX {
        return Err(Late::Overdue);
    }
    if behind >= BEHIND_MAX_IN_THE_WAY && is_memory_wanted {
        return Err(Late::InTheWay);
    }
    Ok(JUDGED_EVERY.max(BEHIND_MAX_IN_THE_WAY.saturating_sub(behind)).min(BEHIND_MAX - behind))
}

fn time_for(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / BYTES_PER_SECOND_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a frame that receives `bytes` after every `interval`.
    fn send(bytes: usize, pause: Duration, is_memory_wanted: bool) -> Option<Late> {
        let mut now = Instant::now();
        let mut on_time = now;
        for _ in 0..1000 {
            now += pause;
            if let Err(late) = judge(now - on_time, is_memory_wanted) {
                return Some(late);
            }
            on_time = on_time_until(on_time, bytes, now);
        }
        None
    }

    #[test]
    fn who_stands_still_gives_way_and_who_is_slow_and_steady_does_not() {
        let second = Duration::from_secs(1);
        for bytes in [0, 1] {
            assert_eq!(send(bytes, second, true), Some(Late::InTheWay));
            assert_eq!(send(bytes, second, false), Some(Late::Overdue));
        }
        for is_memory_wanted in [false, true] {
            assert_eq!(send(64 << 10, second, is_memory_wanted), None);
            assert_eq!(send(96 << 10, 3 * second / 2, is_memory_wanted), None);
        }
    }

    #[test]
    fn haste_is_no_credit_for_a_stop() {
        let begin = Instant::now();
        assert_eq!(on_time_until(begin, 100 << 20, begin), begin);
    }

    #[test]
    fn a_frame_is_judged_again_before_it_can_be_long_in_the_way() {
        let mut behind = Duration::ZERO;
        while let Ok(next) = judge(behind, false) {
            assert!(!next.is_zero() && next <= BEHIND_MAX_IN_THE_WAY);
            behind += next;
        }
        assert_eq!(behind, BEHIND_MAX);
    }
}
