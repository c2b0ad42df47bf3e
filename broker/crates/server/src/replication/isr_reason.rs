//! Why an ISR has changed: the words of the log line that operators look for.

use std::fmt;

/// One replica's part in an ISR change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsrReason {
    /// It has everything that is committed.
    CaughtUp { broker_id: i32, end: i64 },
    /// It did not have everything for `replica.lag.time.max.ms`.
    Lags { broker_id: i32, end: i64, leader_end: i64, since_ms: i64 },
}

impl IsrReason {
    /// Without the numbers, in which partitions differ that change for one reason.
    pub fn cause(&self) -> String {
        match self {
            IsrReason::CaughtUp { broker_id, .. } => format!("broker {broker_id} has caught up"),
            IsrReason::Lags { broker_id, end: -1, .. } => {
                format!("broker {broker_id} has not fetched")
            }
            IsrReason::Lags { broker_id, .. } => format!("broker {broker_id} lags"),
        }
    }
}

impl fmt::Display for IsrReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause())?;
        match self {
            IsrReason::CaughtUp { end, .. } => write!(f, " at offset {end}"),
            IsrReason::Lags { end: -1, since_ms, .. } => write!(f, " for {since_ms} ms"),
            IsrReason::Lags { end, leader_end, since_ms, .. } => {
                write!(f, " for {since_ms} ms, at offset {end} of {leader_end}")
            }
        }
    }
}
