//! A buffer for rendered JSON that refuses to grow beyond a limit.

use std::io;

use serde::Serialize;

use super::ValueError;

/// The JSON of a value may take this many bytes, plus [`BYTES_PER_INPUT_BYTE`] for each encoded byte.
const BASE_BYTES: usize = 64 << 10;

/// A one-byte field is rendered with its name, so ordinary values expand by a factor of up to about 50.
const BYTES_PER_INPUT_BYTE: usize = 256;

#[derive(Debug)]
pub(super) struct Output {
    json: Vec<u8>,
    limit: usize,
}

impl Output {
    /// Creates a buffer for the JSON of `input_bytes` encoded bytes. It never exceeds `bytes_max`.
    pub(super) fn new(input_bytes: usize, bytes_max: usize) -> Self {
        let limit = input_bytes.saturating_mul(BYTES_PER_INPUT_BYTE).saturating_add(BASE_BYTES);
        Self { json: Vec::new(), limit: limit.min(bytes_max) }
    }

    /// Appends JSON punctuation.
    pub(super) fn raw(&mut self, text: &str) -> Result<(), ValueError> {
        Ok(io::Write::write_all(self, text.as_bytes())?)
    }

    pub(super) fn value(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), ValueError> {
        Ok(serde_json::to_writer(self, value)?)
    }

    /// Appends a number. Numbers that JSON cannot express get the names that the Protobuf JSON mapping uses.
    pub(super) fn float(&mut self, number: f64) -> Result<(), ValueError> {
        match number {
            f64::INFINITY => self.value("Infinity"),
            f64::NEG_INFINITY => self.value("-Infinity"),
            _ if number.is_nan() => self.value("NaN"),
            _ => self.value(&number),
        }
    }

    /// Appends a 32-bit float with the fewest digits that are encoded to it again: 0.1 instead of 0.10000000149011612.
    pub(super) fn single(&mut self, number: f32) -> Result<(), ValueError> {
        let short = format!("{number:e}").parse::<f64>().ok();
        let short = short.filter(|short| (*short as f32).to_bits() == number.to_bits());
        self.float(short.unwrap_or(number.into()))
    }

    /// Appends a comma, unless the next value is the first in its array or object or follows its key.
    pub(super) fn separate(&mut self) -> Result<(), ValueError> {
        if matches!(self.json.last(), None | Some(b'[' | b'{' | b':')) {
            Ok(())
        } else {
            self.raw(",")
        }
    }

    pub(super) fn key(&mut self, key: &str) -> Result<(), ValueError> {
        self.separate()?;
        self.value(key)?;
        self.raw(":")
    }

    pub(super) fn finish(self) -> Result<String, ValueError> {
        Ok(String::from_utf8(self.json)?)
    }
}

impl io::Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let limit = self.limit;
        if bytes.len() > limit - self.json.len() {
            return Err(io::Error::other(format!(
                "the value expands to more than {limit} bytes of JSON"
            )));
        }
        self.json.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
