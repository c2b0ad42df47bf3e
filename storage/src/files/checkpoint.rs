//! Kafka's text checkpoint files, version 0:
//!
//! ```text
//! 0
//! <number of lines that follow>
//! <entry>
//! ...
//! ```
//!
//! The format has no checksum, so each checkpoint has a private copy, which takes precedence. A copy counts only while
//! Kafka's file exists, so an operator can reset a checkpoint as in Kafka, by deleting that file.

pub mod epochs;
pub mod offsets;

use std::fmt::{Display, Write as _};

use super::envelope::FileError;

const VERSION: &str = "0";

/// Returns the contents of a checkpoint file with one line per entry.
pub(crate) fn encode(entries: impl ExactSizeIterator<Item = impl Display>) -> Vec<u8> {
    let mut text = format!("{VERSION}\n{}\n", entries.len());
    for entry in entries {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{entry}");
    }
    text.into_bytes()
}

/// Parses each entry of a checkpoint file. An empty file, as Kafka initially creates it, has none.
pub(crate) fn decode<T>(file: &[u8], parse: fn(&str) -> Option<T>) -> Result<Vec<T>, FileError> {
    let text = String::from_utf8_lossy(file);
    let malformed =
        |number, line: &str| FileError::Corrupt(format!("malformed line {number}: '{line:.80}'"));
    let mut lines = text.lines();
    let Some(version) = lines.next() else { return Ok(Vec::new()) };
    if version.trim() != VERSION {
        return Err(malformed(1, version));
    }
    let count = lines.next().unwrap_or_default();
    let expected: usize = count.trim().parse().map_err(|_| malformed(2, count))?;
    let entry = |(line, number)| parse(line).ok_or_else(|| malformed(number, line));
    let entries = lines.zip(3_usize..).map(entry).collect::<Result<Vec<T>, _>>()?;
    match entries.len() {
        found if found == expected => Ok(entries),
        found => Err(FileError::Corrupt(format!("expected {expected} entries but found {found}"))),
    }
}
