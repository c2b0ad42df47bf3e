//! The reasons for ISR changes, as they appear in the log.

use std::fmt;

use protocol_codec::{BrokerId, Offset};

/// The reason that one replica joins or leaves the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsrReason {
    /// The replica has all committed records.
    CaughtUp { broker_id: BrokerId, end: Offset },
    /// The replica has not been caught up for `replica.lag.time.max.ms`. `end` is `None` if it has not fetched.
    Lags { broker_id: BrokerId, end: Option<Offset>, leader_end: Offset, since_ms: i64 },
    /// The replica is damaged, and is about to copy the log again.
    Damaged { broker_id: BrokerId },
}

impl IsrReason {
    /// Returns the reason without offsets and times, so that partitions with the same cause can be grouped.
    pub fn cause(&self) -> String {
        match self {
            IsrReason::CaughtUp { broker_id, .. } => format!("broker {broker_id} has caught up"),
            IsrReason::Lags { broker_id, end: None, .. } => {
                format!("broker {broker_id} has not fetched")
            }
            IsrReason::Lags { broker_id, .. } => format!("broker {broker_id} lags"),
            IsrReason::Damaged { broker_id } => format!("broker {broker_id} is damaged"),
        }
    }
}

impl fmt::Display for IsrReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause())?;
        match self {
            IsrReason::CaughtUp { end, .. } => write!(f, " at offset {end}"),
            IsrReason::Damaged { .. } => f.write_str(" and copies the log again"),
            IsrReason::Lags { end: None, since_ms, .. } => write!(f, " for {since_ms} ms"),
            IsrReason::Lags { end: Some(end), leader_end, since_ms, .. } => {
                write!(f, " for {since_ms} ms, at offset {end} of {leader_end}")
            }
        }
    }
}
