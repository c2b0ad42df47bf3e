//! Parses the `--from` and `--until` positions.

use broker_records::offsets::Position;

use crate::cli::position;
use crate::cli::zone::ZoneArgs;

/// Parses a position like other commands. There is no current offset, so `-N` means the last N records.
pub(in crate::cli) fn parse(text: &str, zone: &ZoneArgs, now_ms: i64) -> Result<Position, String> {
    let position = position::parse(text, zone, now_ms);
    let position = position.map_err(|failure| {
        format!("{}; or -10 for the last ten records of each partition", failure.message)
    })?;
    Ok(match position {
        Position::Shift(on) if on > 0 => Position::Offset(on),
        position => position,
    })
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
    fn parses_keywords_offsets_and_times() {
        let zone = Line::parse_from(["x"]).zone;
        for (text, expected) in [
            ("start", Position::Start),
            ("latest", Position::End),
            ("42", Position::Offset(42)),
            ("-42", Position::Shift(-42)),
            ("-1m", Position::Time(40_000)),
            ("@7", Position::Time(7)),
        ] {
            assert_eq!(parse(text, &zone, 100_000), Ok(expected), "{text}");
        }
        assert!(parse("never", &zone, 0).is_err());
    }
}
