//! Parses position arguments: `start`, `end`, an offset, a time, or a relative number of records.

use broker_records::offsets::Position;

use super::failure::Failure;
use super::zone::ZoneArgs;

pub(super) fn parse(text: &str, zone: &ZoneArgs, now_ms: i64) -> Result<Position, Failure> {
    match text {
        "start" | "beginning" | "earliest" => return Ok(Position::Start),
        "end" | "latest" | "now" => return Ok(Position::End),
        _ => {}
    }
    if let Ok(number) = text.parse::<i64>() {
        let is_shift = text.starts_with(['+', '-']);
        return Ok(if is_shift { Position::Shift(number) } else { Position::Offset(number) });
    }
    let time = zone.read(text, now_ms).map(Position::Time);
    time.map_err(|reason| Failure::usage(format!("{reason}, start, end, or an offset")))
}

/// Like `parse`, but rejects a time in the future, whose offset is not known yet.
pub(super) fn parse_past(text: &str, zone: &ZoneArgs, now_ms: i64) -> Result<Position, Failure> {
    match parse(text, zone, now_ms)? {
        Position::Time(time) if time > now_ms => {
            Err(Failure::new(format!("{text} is in the future; use end to select the end offset")))
        }
        position => Ok(position),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        zone: ZoneArgs,
    }

    #[test]
    fn parses_all_position_forms() {
        let zone = Line::parse_from(["x"]).zone;
        let read = |text| parse(text, &zone, 3_600_000);
        assert_eq!(read("start"), Ok(Position::Start));
        assert_eq!(read("latest"), Ok(Position::End));
        assert_eq!(read("now"), read("end"));
        assert_eq!(read("12"), Ok(Position::Offset(12)));
        assert_eq!(read("-12"), Ok(Position::Shift(-12)));
        assert_eq!(read("+12"), Ok(Position::Shift(12)));
        assert_eq!(read("-10m"), Ok(Position::Time(50 * 60_000)));
        assert_eq!(read("1970-01-02"), Ok(Position::Time(24 * 3_600_000)));
        assert!(read("never").unwrap_err().message.ends_with("start, end, or an offset"));
        assert!(read("1970-01-02").is_ok());
        let parse_past = |text| parse_past(text, &zone, 3_600_000);
        assert!(parse_past("1970-01-02").unwrap_err().message.contains("is in the future"));
        assert_eq!(parse_past("-10m"), read("-10m"));
    }
}
