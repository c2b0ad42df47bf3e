//! Converts between plain config values and values with a unit, such as `7 days` or `256 MiB`.
//!
//! Brokers accept only plain numbers, so the CLI and the web console convert a value before they send it. The unit of a
//! config follows from its name.

use node_common::units::size;

const SECOND: i64 = 1000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// A unit's length in milliseconds or bytes, and its spellings. The first two are the singular and plural for display.
type Unit = (i64, &'static [&'static str]);

/// Largest first.
const TIME_UNITS: &[Unit] = &[
    (DAY, &["day", "days", "d"]),
    (HOUR, &["hour", "hours", "h"]),
    (MINUTE, &["minute", "minutes", "min", "m"]),
    (SECOND, &["second", "seconds", "sec", "s"]),
    (1, &["ms", "ms"]),
];

/// Largest first.
const BINARY_UNITS: &[Unit] = &[
    (1 << 40, &["TiB", "TiB"]),
    (1 << 30, &["GiB", "GiB"]),
    (1 << 20, &["MiB", "MiB"]),
    (1 << 10, &["KiB", "KiB"]),
    (1, &["byte", "bytes", "B"]),
];

/// Largest first.
const DECIMAL_UNITS: &[Unit] = &[
    (1_000_000_000_000, &["TB", "TB"]),
    (1_000_000_000, &["GB", "GB"]),
    (1_000_000, &["MB", "MB"]),
    (1000, &["kB", "kB"]),
];

/// The quantity that a config measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quantity {
    /// Holds the length of the config's own unit in milliseconds.
    Time(i64),
    Bytes,
    BytesPerSecond,
}

impl Quantity {
    fn of(key: &str) -> Option<Self> {
        let ends_with = |suffixes: &[&str]| suffixes.iter().any(|suffix| key.ends_with(suffix));
        if ends_with(&[".bytes.per.second", ".throttled.rate"]) {
            return Some(Self::BytesPerSecond);
        }
        if ends_with(&[".bytes", ".buffer.size", ".receive.size", ".bytes.between.snapshots"]) {
            return Some(Self::Bytes);
        }
        let times = [(".ms", 1), (".seconds", SECOND), (".minutes", MINUTE), (".hours", HOUR)];
        times.iter().find(|(suffix, _)| key.ends_with(suffix)).map(|(_, ms)| Self::Time(*ms))
    }
}

/// Returns a readable form of a config value, such as `7 days`, `256 MiB`, `about 1.0 MiB` or `unlimited`. Returns `None`
/// if the config has no unit or the plain value is just as readable. [`to_plain`] accepts every result that starts with a
/// digit.
pub fn readable(key: &str, value: &str) -> Option<String> {
    let quantity = Quantity::of(key)?;
    let number: i64 = value.parse().ok()?;
    let is_retention = key.split('.').any(|word| word == "retention");
    if number == i64::MAX || (number == -1 && is_retention) {
        return Some("unlimited".to_owned());
    }
    let bytes = || {
        let approximate = || u64::try_from(number).ok().filter(|bytes| *bytes >= 1 << 20).map(size);
        // 2 GB is also exactly 1953125 KiB, so the shorter form wins, and the binary one on a tie.
        let forms = [BINARY_UNITS, DECIMAL_UNITS].map(|units| exact(number, units));
        let shortest = forms.into_iter().flatten().min_by_key(|form| form.find(' '));
        shortest.or_else(|| Some(format!("about {}", approximate()?)))
    };
    match quantity {
        Quantity::Time(ms) => exact(number.checked_mul(ms)?, TIME_UNITS),
        Quantity::Bytes => bytes(),
        Quantity::BytesPerSecond => Some(format!("{}/s", bytes()?)),
    }
}

/// Formats a positive number in the largest unit that divides it, unless that is the base unit.
fn exact(number: i64, units: &[Unit]) -> Option<String> {
    let divides = |(length, _): &&Unit| *length > 1 && number >= *length && number % length == 0;
    let (length, names) = units.iter().find(divides)?;
    let count = number / length;
    Some(format!("{count} {}", names.get(usize::from(count != 1))?))
}

/// Converts a value with a unit, such as `7d`, `1.5 hours`, `256 MiB` or `10 MB/s`, to the plain number that the config
/// expects. Any other text, including a value that is not a whole number in the config's unit, is returned unchanged for
/// the broker to validate.
pub fn to_plain(key: &str, text: &str) -> String {
    let plain = |text: &str| {
        parse(key, text.trim()).map_or_else(|| text.to_owned(), |number| number.to_string())
    };
    if !key.starts_with(broker_config::table::POLICY_PREFIX) {
        return plain(text);
    }
    let range = |text: &str| text.split("..").map(plain).collect::<Vec<_>>().join("..");
    text.split(',').map(range).collect::<Vec<_>>().join(",")
}

fn parse(key: &str, text: &str) -> Option<i128> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let unit = unit.trim_start();
    let (unit, units, own_length): (&str, &[&[Unit]], i64) = match Quantity::of(key)? {
        Quantity::Time(ms) => (unit, &[TIME_UNITS], ms),
        Quantity::Bytes => (unit, &[BINARY_UNITS, DECIMAL_UNITS], 1),
        Quantity::BytesPerSecond => {
            (unit.strip_suffix("/s").unwrap_or(unit), &[BINARY_UNITS, DECIMAL_UNITS], 1)
        }
    };
    // An uppercase M commonly means months, and reading it as minutes would delete data early.
    let is_name = |name: &&str| name.eq_ignore_ascii_case(unit) && unit != "M";
    let mut units = units.iter().flat_map(|units| units.iter());
    let (length, _) = units.find(|(_, names)| names.iter().any(is_name))?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let scaled =
        format!("{whole}{fraction}").parse::<i128>().ok()?.checked_mul((*length).into())?;
    let scale = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let divisor = scale.checked_mul(own_length.into())?;
    (scaled % divisor == 0).then_some(scaled / divisor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_values_round_trip() {
        for (key, plain, text) in [
            ("retention.ms", "604800000", "7 days"),
            ("segment.ms", "3600000", "1 hour"),
            ("segment.ms", "5400000", "90 minutes"),
            ("log.retention.hours", "168", "7 days"),
            ("segment.bytes", "268435456", "256 MiB"),
            ("segment.bytes", "1048576000", "1000 MiB"),
            ("retention.bytes", "2000000000", "2 GB"),
            ("barnabas.scrub.bytes.per.second", "1073741824", "1 GiB/s"),
        ] {
            assert_eq!(readable(key, plain).as_deref(), Some(text));
            assert_eq!(to_plain(key, text), plain);
        }
    }

    #[test]
    fn describes_special_and_uneven_values() {
        assert_eq!(readable("retention.bytes", "-1").as_deref(), Some("unlimited"));
        assert_eq!(readable("flush.ms", &i64::MAX.to_string()).as_deref(), Some("unlimited"));
        assert_eq!(readable("max.message.bytes", "1048588").as_deref(), Some("about 1.0 MiB"));
        for (key, plain) in
            [("socket.send.buffer.bytes", "-1"), ("flush.ms", "0"), ("group.max.size", "1024")]
        {
            assert_eq!(readable(key, plain), None, "{key}");
        }
    }

    #[test]
    fn converts_only_unambiguous_values() {
        assert_eq!(to_plain("retention.ms", "1.5h"), "5400000");
        assert_eq!(to_plain("retention.bytes", "2gb"), "2000000000");
        for (key, text) in [
            ("retention.ms", "-1"),
            ("retention.ms", "6M"),
            ("retention.ms", "d"),
            ("retention.ms", "1.2.3d"),
            ("retention.ms", "1 GiB"),
            ("retention.bytes", "1G"),
            ("log.retention.hours", "90m"),
            ("name", "7d"),
        ] {
            assert_eq!(to_plain(key, text), text);
        }
    }
}
