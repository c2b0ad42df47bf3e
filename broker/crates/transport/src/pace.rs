//! How fast a request has to come once it has begun: it holds memory meanwhile.
//!
//! A frame is measured against one that comes at a low, steady rate. It may fall behind that by half a
//! minute while there is memory for all, and only by a moment while others wait for some. Who
//! keeps up with that rate is never behind, however long the frame takes.

use std::time::Duration;

use tokio::time::Instant;

/// The rate that a frame is measured against.
const BYTES_PER_SECOND_MIN: u32 = 64 << 10;

/// How far a frame may fall behind.
const BEHIND_MAX: Duration = Duration::from_secs(30);

/// How far a frame may fall behind while others wait for memory: TCP gets over three losses of the same packet in this time.
const BEHIND_MAX_IN_THE_WAY: Duration = Duration::from_secs(2);

/// How often a frame that is so far behind is judged: others may come to wait at any time.
const JUDGED_EVERY: Duration = Duration::from_secs(1);

/// Why a frame that has begun loses its memory, and its client the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Late {
    #[error("a partial request was not completed in time")]
    Overdue,
    #[error(
        "a partial request stalled while other connections wait for memory (queued.max.request.bytes)"
    )]
    InTheWay,
}

/// Until when a frame is on time of which `bytes` have come `now`, and which was on time until
/// `before`. It is given its time once, however many pieces it comes in.
pub fn on_time_until(before: Instant, bytes: usize, now: Instant) -> Instant {
    now.min(before + time_for(bytes))
}

/// How long a frame of which `arrived` bytes have come may wait for memory for the rest: others wait
/// for what it holds. The less of it has come, the sooner it has to go.
pub fn patience(arrived: usize) -> Duration {
    BEHIND_MAX + time_for(arrived)
}

/// When a frame that was on time until then is to be judged first.
pub fn first_judged_at(on_time: Instant) -> Instant {
    on_time + BEHIND_MAX_IN_THE_WAY
}

/// Whether a frame that is `behind` may keep its memory, and when that is to be asked again.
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

    /// What becomes of a frame of which `bytes` come after every `pause`.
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
