//! Kafka's text checkpoint files, version 0:
//!
//! ```text
//! 0
//! <number of lines that follow>
//! <entry>
//! ...
//! ```
//!
//! The reader verifies the entry count at the end and never uses it as an allocation size. Leader epoch checkpoints use
//! the same format; see [`crate::log::leader_epoch_cache`].

pub mod offsets;

use std::fmt::{self, Write as _};
use std::str;

use thiserror::Error;

const VERSION: &str = "0";
/// Maximum number of characters of a malformed line in an error message.
const SHOWN_CHARS_MAX: usize = 80;

/// An error parsing a checkpoint file.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum CheckpointError {
    #[error("the file is not text")]
    NotText,
    #[error("unrecognized version of the checkpoint file: '{version}'")]
    UnknownVersion { version: String },
    #[error("malformed line {number}: '{text}'")]
    MalformedLine { number: usize, text: String },
    #[error("expected {expected} entries but found {found}")]
    WrongCount { expected: usize, found: usize },
    #[error("checksum mismatch (stored crc = {stored}, computed crc = {computed})")]
    Checksum { stored: u32, computed: u32 },
}

/// Builds the text of a checkpoint file.
#[derive(Debug)]
pub struct CheckpointWriter {
    text: String,
}

impl CheckpointWriter {
    /// Starts a file that will have `entries` entries.
    pub fn new(entries: usize) -> Self {
        Self { text: format!("{VERSION}\n{entries}\n") }
    }

    /// Appends one entry.
    pub fn line(&mut self, entry: fmt::Arguments<'_>) {
        // Writing to a string cannot fail.
        let _ = self.text.write_fmt(entry);
        self.text.push('\n');
    }

    /// Returns the contents of the file.
    pub fn finish(self) -> Vec<u8> {
        self.text.into_bytes()
    }
}

/// One entry of a checkpoint file.
#[derive(Clone, Copy, Debug)]
pub struct CheckpointLine<'a> {
    pub text: &'a str,
    number: usize,
}

impl CheckpointLine<'_> {
    /// Returns a `MalformedLine` error for this line.
    pub fn malformed(&self) -> CheckpointError {
        CheckpointError::MalformedLine { number: self.number, text: abbreviate(self.text) }
    }
}

/// Reads the entries of a checkpoint file one by one.
#[derive(Debug)]
pub struct CheckpointReader<'a> {
    lines: str::Lines<'a>,
    expected: usize,
    found: usize,
}

impl<'a> CheckpointReader<'a> {
    /// Parses the header. An empty file, as Kafka initially creates it, has no entries.
    ///
    /// # Errors
    /// Fails if the file is not UTF-8, or its version or count is invalid.
    pub fn new(file: &'a [u8]) -> Result<Self, CheckpointError> {
        if file.is_empty() {
            return Ok(Self { lines: "".lines(), expected: 0, found: 0 });
        }
        let mut lines = str::from_utf8(file).map_err(|_| CheckpointError::NotText)?.lines();
        let version = lines.next().unwrap_or_default().trim();
        if version != VERSION {
            return Err(CheckpointError::UnknownVersion { version: abbreviate(version) });
        }
        let count = lines.next().unwrap_or_default();
        let expected = count
            .trim()
            .parse()
            .map_err(|_| CheckpointError::MalformedLine { number: 2, text: abbreviate(count) })?;
        Ok(Self { lines, expected, found: 0 })
    }

    /// Returns the next entry, or `None` at the end of the file.
    ///
    /// # Errors
    /// `WrongCount` if the number of entries differs from the header.
    pub fn line(&mut self) -> Result<Option<CheckpointLine<'a>>, CheckpointError> {
        let Some(text) = self.lines.next() else {
            if self.found != self.expected {
                let (expected, found) = (self.expected, self.found);
                return Err(CheckpointError::WrongCount { expected, found });
            }
            return Ok(None);
        };
        self.found += 1;
        Ok(Some(CheckpointLine { text, number: self.found + 2 }))
    }
}

fn abbreviate(text: &str) -> String {
    text.chars().take(SHOWN_CHARS_MAX).collect()
}
