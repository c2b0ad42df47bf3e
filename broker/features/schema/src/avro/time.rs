//! Converts the dates, times and timestamps among Avro's logical types to and from ISO 8601 text.

use jiff::civil::{DateTime, Time};
use jiff::{SignedDuration, Timestamp};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const SECOND_NS: i128 = 1_000_000_000;
const DAY_NS: i128 = 86_400 * SECOND_NS;

/// A logical type that counts units of time since the Unix epoch or since midnight.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeType {
    kind: Kind,
    unit_ns: i128,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Date,
    Time,
    Timestamp,
    LocalTimestamp,
}

impl TimeType {
    /// Returns `None` for other logical types, and for one that the specification does not allow on `primitive`.
    pub(super) fn new(primitive: &str, logical: &str) -> Option<Self> {
        let (kind, unit_ns) = match (primitive, logical) {
            ("int", "date") => (Kind::Date, DAY_NS),
            ("int", "time-millis") => (Kind::Time, 1_000_000),
            ("long", "time-micros") => (Kind::Time, 1_000),
            ("long", "timestamp-millis") => (Kind::Timestamp, 1_000_000),
            ("long", "timestamp-micros") => (Kind::Timestamp, 1_000),
            ("long", "timestamp-nanos") => (Kind::Timestamp, 1),
            ("long", "local-timestamp-millis") => (Kind::LocalTimestamp, 1_000_000),
            ("long", "local-timestamp-micros") => (Kind::LocalTimestamp, 1_000),
            ("long", "local-timestamp-nanos") => (Kind::LocalTimestamp, 1),
            _ => return None,
        };
        Some(Self { kind, unit_ns })
    }

    /// Returns `None` outside the years 0 to 9999, and for a time of day that is not within a day.
    pub(super) fn format(self, units: i64) -> Option<String> {
        let ns = i128::from(units) * self.unit_ns;
        let seconds = i64::try_from(ns / SECOND_NS).ok()?;
        let since_epoch = SignedDuration::new(seconds, (ns % SECOND_NS) as i32);
        let civil = EPOCH.checked_add(since_epoch).ok().filter(|civil| civil.year() >= 0)?;
        match self.kind {
            Kind::Date => Some(civil.date().to_string()),
            Kind::Time => (0..DAY_NS).contains(&ns).then(|| civil.time().to_string()),
            Kind::Timestamp => Some(format!("{civil}Z")),
            Kind::LocalTimestamp => Some(civil.to_string()),
        }
    }

    /// Returns `None` if the text is not of this type, or is more precise than its unit.
    pub(super) fn parse(self, text: &str) -> Option<i64> {
        let since_epoch = |civil: DateTime| civil.duration_since(EPOCH).as_nanos();
        let ns = match (self.kind, text.parse::<Timestamp>()) {
            (Kind::Timestamp, Ok(instant)) => instant.as_nanosecond(),
            (_, Ok(_)) => return None,
            // `Timestamp` cannot represent 9999-12-31, which applications use for "never".
            (Kind::Timestamp, Err(_)) => since_epoch(text.strip_suffix('Z')?.parse().ok()?),
            (Kind::Date | Kind::LocalTimestamp, Err(_)) => since_epoch(text.parse().ok()?),
            (Kind::Time, Err(_)) => {
                since_epoch(EPOCH.date().to_datetime(text.parse::<Time>().ok()?))
            }
        };
        i64::try_from(ns / self.unit_ns).ok().filter(|_| ns % self.unit_ns == 0)
    }

    /// Returns a value that shows the expected form in an error message.
    pub(super) fn example(self) -> &'static str {
        match self.kind {
            Kind::Date => "a date such as 2026-12-17",
            Kind::Time => "a time such as 10:00:00",
            Kind::Timestamp => "a timestamp such as 2026-12-17T10:00:00Z",
            Kind::LocalTimestamp => "a local timestamp such as 2026-12-17T10:00:00",
        }
    }
}
