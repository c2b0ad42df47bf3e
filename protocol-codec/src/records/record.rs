//! The uncompressed records inside a batch.
//!
//! ```text
//! length          varint   bytes of the record after this field
//! attributes      int8     unused
//! timestamp delta varlong  to the base timestamp of the batch
//! offset delta    varint   to the base offset of the batch
//! key length      varint   -1: null
//! key
//! value length    varint   -1: null
//! value
//! header count    varint
//! headers: key length varint, key (UTF-8), value length varint (-1: null), value
//! ```
//!
//! As in Kafka, any negative key or value length means null. Reading a record borrows from the batch and does not copy
//! or allocate.

use thiserror::Error;

use super::varint::{VarintError, read_varint, read_varlong};

/// The reason why a batch's records are malformed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum MalformedRecord {
    /// The number of records in the batch header is negative.
    #[error("found invalid record count {0} in the batch header")]
    RecordCount(i32),
    /// A varint is too long or truncated.
    #[error("found invalid record structure: {0}")]
    Varint(#[from] VarintError),
    /// A record's length is negative or exceeds the rest of the batch.
    #[error(
        "invalid record size: expected {length} bytes in record payload, but {remaining} remain"
    )]
    Length {
        /// The declared length.
        length: i32,
        /// Remaining bytes of the batch.
        remaining: usize,
    },
    /// A key, value or header extends beyond its record.
    #[error("found invalid record structure: {field} of {length} bytes where {remaining} remain")]
    Field {
        /// The name of the field.
        field: &'static str,
        /// The declared length.
        length: i32,
        /// Remaining bytes of the record.
        remaining: usize,
    },
    /// The number of headers is negative or exceeds the rest of the record.
    #[error("found invalid number of record headers: {count} where {remaining} bytes remain")]
    HeaderCount {
        /// The declared count.
        count: i32,
        /// Remaining bytes of the record.
        remaining: usize,
    },
    /// A header has no key.
    #[error("invalid negative header key size {0}")]
    HeaderKey(i32),
    /// A record has bytes after its last field.
    #[error("invalid record size: {0} bytes remain after the last header")]
    TrailingBytes(usize),
    /// The batch has bytes after its last record.
    #[error("incorrect declared batch size, {0} bytes remain after the last record")]
    TrailingRecords(usize),
}

/// A record that borrows from its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    /// Currently unused.
    pub attributes: i8,
    /// Milliseconds relative to the batch's base timestamp.
    pub timestamp_delta: i64,
    /// Offset relative to the batch's base offset.
    pub offset_delta: i32,
    /// The key, if there is one.
    pub key: Option<&'a [u8]>,
    /// The value, or `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers, in the order in which they were written; keys may repeat.
    pub headers: Headers<'a>,
}

impl<'a> RecordView<'a> {
    /// Reads the record at the start of `input`, length included, and moves `input` past it.
    ///
    /// # Errors
    /// The record is malformed. The position of `input` is then unspecified.
    #[inline]
    pub fn read(input: &mut &'a [u8]) -> Result<Self, MalformedRecord> {
        let length = read_varint(input)?;
        let too_long = MalformedRecord::Length { length, remaining: input.len() };
        let length = usize::try_from(length).map_err(|_| too_long)?;
        let (mut body, rest) = input.split_at_checked(length).ok_or(too_long)?;
        *input = rest;
        let record = Self::read_body(&mut body)?;
        if body.is_empty() { Ok(record) } else { Err(MalformedRecord::TrailingBytes(body.len())) }
    }

    #[inline]
    fn read_body(body: &mut &'a [u8]) -> Result<Self, MalformedRecord> {
        let (&attributes, rest) = body.split_first().ok_or(VarintError::Truncated)?;
        *body = rest;
        let timestamp_delta = read_varlong(body)?;
        let offset_delta = read_varint(body)?;
        let key = read_nullable(body, "the key")?;
        let value = read_nullable(body, "the value")?;
        let headers = Headers::read(body)?;
        Ok(Self {
            attributes: attributes as i8,
            timestamp_delta,
            offset_delta,
            key,
            value,
            headers,
        })
    }
}

/// One header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    /// The key. It should be UTF-8, but brokers do not check that.
    pub key: &'a [u8],
    /// The value, if there is one.
    pub value: Option<&'a [u8]>,
}

/// An iterator over a record's headers, which have already been validated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Headers<'a> {
    count: usize,
    bytes: &'a [u8],
}

impl<'a> Headers<'a> {
    #[inline]
    fn read(body: &mut &'a [u8]) -> Result<Self, MalformedRecord> {
        let found = read_varint(body)?;
        if found == 0 {
            return Ok(Self::default());
        }
        // A header takes at least two bytes, so the record's size bounds the count and the loop below.
        let invalid = MalformedRecord::HeaderCount { count: found, remaining: body.len() };
        let count = usize::try_from(found).map_err(|_| invalid)?;
        if count > body.len() {
            return Err(invalid);
        }
        let whole = *body;
        for _ in 0..count {
            read_header(body)?;
        }
        let used = whole.len() - body.len();
        Ok(Self { count, bytes: whole.get(..used).unwrap_or_default() })
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    #[inline]
    fn next(&mut self) -> Option<Header<'a>> {
        self.count = self.count.checked_sub(1)?;
        // `read` has already validated these bytes.
        read_header(&mut self.bytes).ok()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for Headers<'_> {}

fn read_header<'a>(body: &mut &'a [u8]) -> Result<Header<'a>, MalformedRecord> {
    let length = read_varint(body)?;
    if length < 0 {
        return Err(MalformedRecord::HeaderKey(length));
    }
    let key = take(body, length, "a header key")?;
    let value = read_nullable(body, "a header value")?;
    Ok(Header { key, value })
}

#[inline]
fn read_nullable<'a>(
    body: &mut &'a [u8],
    field: &'static str,
) -> Result<Option<&'a [u8]>, MalformedRecord> {
    let length = read_varint(body)?;
    if length < 0 {
        return Ok(None);
    }
    take(body, length, field).map(Some)
}

#[inline]
fn take<'a>(
    body: &mut &'a [u8],
    length: i32,
    field: &'static str,
) -> Result<&'a [u8], MalformedRecord> {
    let split = usize::try_from(length).ok().and_then(|length| body.split_at_checked(length));
    let Some((taken, rest)) = split else {
        return Err(MalformedRecord::Field { field, length, remaining: body.len() });
    };
    *body = rest;
    Ok(taken)
}

/// An iterator over the records of a batch.
///
/// It ends with a single error if a record is malformed or bytes remain after the last one.
#[derive(Clone, Debug)]
pub struct RecordIter<'a> {
    remaining: i32,
    bytes: &'a [u8],
    failed: bool,
}

impl<'a> RecordIter<'a> {
    /// Creates an iterator over `count` uncompressed records in `bytes`.
    #[must_use]
    pub const fn new(bytes: &'a [u8], count: i32) -> Self {
        Self { remaining: count, bytes, failed: false }
    }

    #[inline]
    fn step(&mut self) -> Result<Option<RecordView<'a>>, MalformedRecord> {
        match self.remaining {
            0 if self.bytes.is_empty() => Ok(None),
            0 => Err(MalformedRecord::TrailingRecords(self.bytes.len())),
            count if count < 0 => Err(MalformedRecord::RecordCount(count)),
            _ => {
                self.remaining -= 1;
                RecordView::read(&mut self.bytes).map(Some)
            }
        }
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<RecordView<'a>, MalformedRecord>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let item = self.step().transpose();
        self.failed = matches!(item, Some(Err(_)));
        item
    }
}

#[cfg(test)]
mod tests;
