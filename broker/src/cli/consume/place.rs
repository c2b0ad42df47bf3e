//! Parses the `--from` and `--until` positions.

use broker_client::admin::offsets::{At, Position};
use broker_client::consumer::offsets::Place;

use crate::cli::position;
use crate::cli::zone::ZoneArgs;

/// Parses a position like other commands. There is no current offset, so `-N` means the last N records.
pub(super) fn place(text: &str, zone: &ZoneArgs, now_ms: i64) -> Result<Place, String> {
    let position = position::parse(text, zone, now_ms);
    let position = position.map_err(|failure| {
        format!("{}; or -10 for the last ten records of each partition", failure.message)
    })?;
    Ok(match position {
        Position::At(At::Start) => Place::Start,
        Position::At(At::End | At::CommittedEnd) => Place::End,
        Position::At(At::Time(time)) => Place::Time(time),
        Position::Offset(offset) => Place::Offset(offset),
        Position::Shift(on) if on > 0 => Place::Offset(on),
        Position::Shift(back) => Place::Last(back.unsigned_abs()),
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
    fn places_are_words_numbers_and_times() {
        let zone = Line::parse_from(["x"]).zone;
        for (text, expected) in [
            ("start", Place::Start),
            ("latest", Place::End),
            ("42", Place::Offset(42)),
            ("-42", Place::Last(42)),
            ("-1m", Place::Time(40_000)),
            ("@7", Place::Time(7)),
        ] {
            assert_eq!(place(text, &zone, 100_000), Ok(expected), "{text}");
        }
        assert!(place("never", &zone, 0).is_err());
    }
}
