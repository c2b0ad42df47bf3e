//! Streams over the records of a compressed or uncompressed batch without keeping them.
//!
//! A valid record within one output window is read as a slice. Any other record is read field by field, skipping its
//! key, value and headers. Both paths apply the same checks, but only the second one builds an error.

use std::ops::ControlFlow;

use thiserror::Error;

use super::compression::{DecompressError, Decompressor};
use super::header::Compression;
use super::record::MalformedRecord;
use super::varint::{
    MAX_VARINT_LEN, MAX_VARLONG_LEN, VarintError, read_groups, read_varint, read_varlong,
    unzigzag32, unzigzag64,
};

/// An error while reading the records of a batch.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ReadError {
    /// Decompression failed or exceeded the limit.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// The records are malformed.
    #[error(transparent)]
    Malformed(#[from] MalformedRecord),
    /// A record is larger than allowed.
    #[error("record of {size} bytes exceeds the maximum of {max} bytes when decompressed")]
    RecordTooLarge {
        /// Bytes of the record.
        size: usize,
        /// The limit.
        max: usize,
    },
}

/// Limits on the decompressed size.
#[derive(Clone, Copy, Debug)]
pub(super) struct DecompressLimits {
    /// Bytes of all records.
    pub(super) total: usize,
    /// Bytes of one record.
    pub(super) record: usize,
}

/// The fields of a record that remain available after it has been streamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordMeta {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) has_key: bool,
}

/// The sizes that [`walk`] found.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PayloadSizes {
    /// Bytes that were decompressed.
    pub(super) decompressed_bytes: usize,
    /// Bytes of the payload after the end of the compressed data; 0 if the walk stopped early.
    pub(super) trailing_bytes: usize,
}

/// Passes `count` records to `each` until it breaks, and checks that nothing follows the last one.
pub(super) fn walk<E: From<ReadError>>(
    payload: &[u8],
    kind: Compression,
    count: i32,
    limits: DecompressLimits,
    copy: Option<&mut Vec<u8>>,
    mut each: impl FnMut(RecordMeta) -> Result<ControlFlow<()>, E>,
) -> Result<PayloadSizes, E> {
    let mut input =
        Decompressor::new(kind, payload, limits.total).map_err(ReadError::Decompress)?;
    input.copy = copy;
    let mut left = count;
    let mut flow = ControlFlow::Continue(());
    while left > 0 && flow.is_continue() {
        let window = input.window().map_err(ReadError::Decompress)?;
        let mut unread = window;
        while left > 0 && flow.is_continue() {
            let mut rest = unread;
            let is_allowed = |rest: &[u8]| unread.len() - rest.len() <= limits.record;
            let Some(meta) = skim(&mut rest).filter(|_| is_allowed(rest)) else { break };
            (unread, left, flow) = (rest, left - 1, each(meta)?);
        }
        match window.len() - unread.len() {
            // The window starts with a record that spans windows or may be invalid.
            0 => (left, flow) = (left - 1, each(read_by_field(&mut input, limits.record)?)?),
            used => input.consume(used),
        }
    }
    if flow.is_break() {
        return Ok(PayloadSizes { decompressed_bytes: input.produced(), trailing_bytes: 0 });
    }
    let remaining = input.window().map_err(ReadError::Decompress)?.len();
    if remaining > 0 {
        return Err(ReadError::from(MalformedRecord::TrailingRecords(remaining)).into());
    }
    Ok(PayloadSizes {
        decompressed_bytes: input.produced(),
        trailing_bytes: input.trailing_bytes(),
    })
}

/// Returns whether each of the `our_count` records of `ours` is among the `their_count` records of `theirs`, with the same
/// offset delta, key, value and headers. It stops at the first difference.
pub(super) fn is_subset(
    (mut ours, our_count): (Decompressor<'_>, i32),
    (mut theirs, mut their_count): (Decompressor<'_>, i32),
) -> Result<bool, ReadError> {
    for _ in 0..our_count {
        let (offset_delta, mut left) = read_offset_delta(&mut ours)?;
        let their_left = loop {
            if their_count <= 0 {
                return Ok(false);
            }
            their_count -= 1;
            let (their_delta, rest) = read_offset_delta(&mut theirs)?;
            if their_delta == offset_delta {
                break rest;
            }
            let mut body = RecordBody { input: &mut theirs, left: rest };
            body.skip(i32::try_from(rest).unwrap_or(i32::MAX), "the record")?;
        };
        if left != their_left {
            return Ok(false);
        }
        while left > 0 {
            let our_bytes = ours.window()?;
            let their_bytes = theirs.window()?;
            let step = left.min(our_bytes.len()).min(their_bytes.len());
            if step == 0 || our_bytes.get(..step) != their_bytes.get(..step) {
                return Ok(false);
            }
            ours.consume(step);
            theirs.consume(step);
            left -= step;
        }
    }
    Ok(true)
}

/// Reads a record up to its key, and returns its offset delta and the number of its remaining bytes.
fn read_offset_delta(input: &mut Decompressor<'_>) -> Result<(i32, usize), ReadError> {
    let mut body = RecordBody { input, left: MAX_VARINT_LEN };
    body.left = usize::try_from(body.varint()?).unwrap_or(0);
    body.byte()?;
    body.varlong()?;
    let offset_delta = body.varint()?;
    Ok((offset_delta, body.left))
}

/// Checks one record like `RecordView::read`, but returns only the fields that validation needs.
///
/// Returns `None` if the record is malformed or incomplete. The position of `input` is then unspecified.
#[inline(always)]
pub(super) fn skim(input: &mut &[u8]) -> Option<RecordMeta> {
    let length = read_varint(input).ok()?;
    let (body, rest) = input.split_at_checked(usize::try_from(length).ok()?)?;
    *input = rest;
    let (_attributes, mut body) = body.split_first()?;
    let timestamp_delta = read_varlong(&mut body).ok()?;
    let offset_delta = read_varint(&mut body).ok()?;
    let has_key = skip_nullable(&mut body)?;
    skip_nullable(&mut body)?;
    let headers = read_varint(&mut body).ok()?;
    if headers != 0 {
        skip_headers(&mut body, usize::try_from(headers).ok()?)?;
    }
    body.is_empty().then_some(RecordMeta { timestamp_delta, offset_delta, has_key })
}

#[inline(always)]
fn skip_nullable(body: &mut &[u8]) -> Option<bool> {
    let length = read_varint(body).ok()?;
    match usize::try_from(length) {
        Ok(length) => *body = body.get(length..)?,
        Err(_) => return Some(false),
    }
    Some(true)
}

#[inline(always)]
fn skip_headers(body: &mut &[u8], count: usize) -> Option<()> {
    for _ in 0..count {
        let has_key = skip_nullable(body)?;
        skip_nullable(body).filter(|_| has_key)?;
    }
    Some(())
}

/// Reads a record that spans windows, or returns the reason why it is invalid.
#[cold]
fn read_by_field(input: &mut Decompressor<'_>, max: usize) -> Result<RecordMeta, ReadError> {
    let mut prefix = RecordBody { input, left: MAX_VARINT_LEN };
    let length = prefix.varint()?;
    let left =
        usize::try_from(length).map_err(|_| MalformedRecord::Length { length, remaining: 0 })?;
    if left > max {
        return Err(ReadError::RecordTooLarge { size: left, max });
    }
    let mut body = RecordBody { input, left };
    body.byte()?;
    let timestamp_delta = body.varlong()?;
    let offset_delta = body.varint()?;
    let has_key = body.skip_nullable("the key")?;
    body.skip_nullable("the value")?;
    body.skip_headers()?;
    if body.left > 0 {
        return Err(MalformedRecord::TrailingBytes(body.left).into());
    }
    Ok(RecordMeta { timestamp_delta, offset_delta, has_key })
}

/// The unread part of a record, which is the next `left` bytes of the stream.
struct RecordBody<'d, 'a> {
    input: &'d mut Decompressor<'a>,
    left: usize,
}

impl RecordBody<'_, '_> {
    fn byte(&mut self) -> Result<u8, ReadError> {
        let truncated = MalformedRecord::Varint(VarintError::Truncated);
        self.left = self.left.checked_sub(1).ok_or(truncated)?;
        let byte = *self.input.window()?.first().ok_or(truncated)?;
        self.input.consume(1);
        Ok(byte)
    }

    fn varint(&mut self) -> Result<i32, ReadError> {
        read_groups(MAX_VARINT_LEN, || self.byte()).map(|raw| unzigzag32(raw as u32))
    }

    fn varlong(&mut self) -> Result<i64, ReadError> {
        read_groups(MAX_VARLONG_LEN, || self.byte()).map(unzigzag64)
    }

    /// Skips a field and returns whether it is non-null.
    fn skip_nullable(&mut self, field: &'static str) -> Result<bool, ReadError> {
        let length = self.varint()?;
        if length >= 0 {
            self.skip(length, field)?;
        }
        Ok(length >= 0)
    }

    fn skip_headers(&mut self) -> Result<(), ReadError> {
        let found = self.varint()?;
        // A header takes at least two bytes, so the record's size bounds this loop.
        let invalid = MalformedRecord::HeaderCount { count: found, remaining: self.left };
        let count = usize::try_from(found).map_err(|_| invalid)?;
        if count > self.left {
            return Err(invalid.into());
        }
        for _ in 0..count {
            let length = self.varint()?;
            if length < 0 {
                return Err(MalformedRecord::HeaderKey(length).into());
            }
            self.skip(length, "a header key")?;
            self.skip_nullable("a header value")?;
        }
        Ok(())
    }

    fn skip(&mut self, length: i32, field: &'static str) -> Result<(), ReadError> {
        let invalid = |remaining| MalformedRecord::Field { field, length, remaining };
        let mut count = usize::try_from(length).unwrap_or(usize::MAX);
        self.left = self.left.checked_sub(count).ok_or(invalid(self.left))?;
        while count > 0 {
            let step = count.min(self.input.window()?.len());
            if step == 0 {
                return Err(invalid(0).into());
            }
            self.input.consume(step);
            count -= step;
        }
        Ok(())
    }
}

impl From<VarintError> for ReadError {
    fn from(error: VarintError) -> Self {
        Self::Malformed(error.into())
    }
}
