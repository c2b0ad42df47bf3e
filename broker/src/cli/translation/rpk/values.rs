//! Translates the values of rpk's flags: offsets, times and formats.

use crate::cli::translation::{Translation, kcat, words};

/// rpk reads a number with this many digits as seconds since the Unix epoch, and one with 13 as milliseconds.
const SECONDS_DIGITS: usize = 10;
const MILLISECONDS_DIGITS: usize = 13;

pub(super) fn positional(value: &str) -> Translation {
    Ok(words(&[value]))
}

pub(super) fn output_format(value: &str) -> Translation {
    Ok(words(&["--output", if value == "text" { "table" } else { value }]))
}

pub(super) fn pattern_type(value: &str) -> Translation {
    match value.to_lowercase().as_str() {
        "literal" => Ok(Vec::new()),
        "prefixed" => Ok(words(&["--prefixed"])),
        _ => Err(format!("the pattern type {value} is invalid; expected literal or prefixed")),
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Translates an offset, or `@` and a time. Returns `None` for a form that Barnabas lacks or reads differently.
fn position(value: &str) -> Option<String> {
    let Some(time) = value.strip_prefix('@') else {
        return match value {
            "oldest" => Some("start".to_owned()),
            "newest" => Some("end".to_owned()),
            // In rpk, +N is relative to the start offset.
            _ => (!value.starts_with('+') && !value.contains(':')).then(|| value.to_owned()),
        };
    };
    match (is_number(time), time.len()) {
        (true, SECONDS_DIGITS) => Some(format!("@{time}000")),
        (true, MILLISECONDS_DIGITS) => Some(value.to_owned()),
        (true, _) => None,
        // Other colons separate the two times of a range.
        (false, _) => (!time.contains(':') || time.parse::<jiff::Timestamp>().is_ok())
            .then(|| time.to_owned()),
    }
}

/// Translates `-o`, which is the offset in rpk and kcat but the output format in Barnabas.
pub(super) fn consume_offset(value: &str) -> Translation {
    if matches!(value, "json" | "text" | "hex") {
        return Ok(words(&["--output", value]));
    }
    if value == "stored" || value.starts_with("s@") || value.starts_with("e@") {
        return kcat::offset(value);
    }
    let range = value.split_once(':').filter(|_| !value.starts_with('@'));
    let (from, until) = range.unwrap_or((value, ""));
    let mut translated = Vec::new();
    for (flag, part) in [("--from", from), ("--until", until)] {
        if !part.is_empty() {
            let position = position(part).ok_or_else(|| {
                format!("the offset {value} has no equivalent; use --from and --until of barnabas consume")
            })?;
            translated.extend([flag.to_owned(), position]);
        }
    }
    Ok(translated)
}

pub(super) fn trim_offset(value: &str) -> Translation {
    if matches!(value, "json" | "table") {
        return Ok(words(&["--output", value]));
    }
    let position = position(value).ok_or_else(|| {
        format!("the offset {value} has no equivalent; use --before of barnabas topic trim")
    })?;
    Ok(words(&["--before", &position]))
}

/// rpk reads a number as a timestamp, and Barnabas reads it as an offset.
pub(super) fn seek_position(value: &str) -> Translation {
    if is_number(value) && value.len() >= SECONDS_DIGITS {
        return Err(format!(
            "--to {value} is an offset in Barnabas; for a time, use barnabas group seek GROUP \
             --topic TOPIC --to @MILLISECONDS"
        ));
    }
    Ok(words(&["--to", value]))
}

/// Translates a record format. The timestamp is `%d` in rpk and `%T` in Barnabas.
pub(super) fn record_format(value: &str) -> Translation {
    if value == "json" {
        return Ok(words(&["--output", "json"]));
    }
    let mut format = String::new();
    let mut characters = value.chars().peekable();
    while let Some(character) = characters.next() {
        format.push(character);
        if character != '%' {
            continue;
        }
        let field = characters.next().filter(|_| characters.peek() != Some(&'{'));
        format.push(match field {
            Some(same @ ('t' | 'p' | 'o' | 'k' | 'v' | 'K' | 'V' | '%')) => same,
            Some('d') => 'T',
            _ => {
                return Err(format!(
                    "the format {value} has no equivalent; barnabas consume --help lists the \
                     fields of --format"
                ));
            }
        });
    }
    Ok(words(&["--format", &format]))
}

/// Unlike `barnabas consume`, `rpk topic consume` prints JSON and waits for new records by default.
pub(super) fn add_consume_defaults(arguments: &mut Vec<String>) {
    let has = |flags: [&str; 2]| {
        arguments.iter().any(|word| flags.iter().any(|flag| word.starts_with(flag)))
    };
    let (has_end, has_format) = (has(["--until", "--follow"]), has(["--output", "--format"]));
    if !has_end {
        arguments.push("--follow".to_owned());
    }
    if !has_format {
        arguments.extend(words(&["--output", "json"]));
    }
}
