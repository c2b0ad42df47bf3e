//! The reasons for ISR changes, as they appear in the log.

use std::fmt;

/// The reason that one replica joins or leaves the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsrReason {
    /// The replica has all committed records.
    CaughtUp { broker_id: i32, end: i64 },
    /// The replica has not been caught up for `replica.lag.time.max.ms`.
    Lags { broker_id: i32, end: i64, leader_end: i64, since_ms: i64 },
}

impl IsrReason {
    /// Returns the reason without offsets and times, so that partitions with the same cause can be grouped.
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
