//! Parses the `--from` and `--until` positions.

use broker_client::admin::offsets::{OffsetSpec, Position};
use broker_client::consumer::offsets::SeekPosition;

use crate::cli::position;
use crate::cli::zone::ZoneArgs;

/// Parses a position like other commands. There is no current offset, so `-N` means the last N records.
pub(super) fn parse(text: &str, zone: &ZoneArgs, now_ms: i64) -> Result<SeekPosition, String> {
    let position = position::parse(text, zone, now_ms);
    let position = position.map_err(|failure| {
        format!("{}; or -10 for the last ten records of each partition", failure.message)
    })?;
    Ok(match position {
        Position::At(OffsetSpec::Start) => SeekPosition::Start,
        Position::At(OffsetSpec::End | OffsetSpec::CommittedEnd) => SeekPosition::End,
        Position::At(OffsetSpec::Time(time)) => SeekPosition::Time(time),
        Position::Offset(offset) => SeekPosition::Offset(offset),
        Position::Shift(on) if on > 0 => SeekPosition::Offset(on),
        Position::Shift(back) => SeekPosition::Last(back.unsigned_abs()),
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
            ("start", SeekPosition::Start),
            ("latest", SeekPosition::End),
            ("42", SeekPosition::Offset(42)),
            ("-42", SeekPosition::Last(42)),
            ("-1m", SeekPosition::Time(40_000)),
            ("@7", SeekPosition::Time(7)),
        ] {
            assert_eq!(parse(text, &zone, 100_000), Ok(expected), "{text}");
        }
        assert!(parse("never", &zone, 0).is_err());
    }
}
