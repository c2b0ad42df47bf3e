//! Writes primitive types and whole frames into a buffer.
//!
//! Lengths are patched in afterwards, so no second pass is needed to compute a message's size. [`Records::External`]
//! leaves a [`Splice`] instead of bytes, and the enclosing lengths include its size.
//!
//! The generated encoders call these methods in thousands of places, so inlining them would multiply the code size.

use bytes::BytesMut;

use super::{EncodeError, Records, varint};
use crate::Uuid;

/// Room for the length of the last records of a message, and for the fields that follow them.
const TRAILING_BYTES: usize = 64;

/// Writes one frame, or one message without framing.
#[derive(Debug)]
pub struct Writer {
    buf: BytesMut,
    limit: usize,
    splices: Vec<Splice>,
    spliced: usize,
}

/// The output of a [`Writer`]: bytes in memory, and the positions at which external bytes are inserted.
#[derive(Debug, Default)]
pub struct Encoded {
    /// The bytes in memory.
    pub buf: BytesMut,
    /// The insertion points, in ascending order.
    pub splices: Vec<Splice>,
}

/// A position in an [`Encoded`] at which external bytes must be inserted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Splice {
    /// The bytes go before `buf[at]`.
    pub at: usize,
    /// Number of bytes.
    pub len: usize,
    /// The `slot` of the [`ExternalRecords`](super::ExternalRecords).
    pub slot: u32,
}

/// The tagged fields of a struct that is being written. See [`Writer::begin_tags`].
#[derive(Debug)]
#[must_use]
pub struct OpenTags {
    at: usize,
    count: u8,
}

/// A tagged field that is being written. See [`Writer::begin_tag`].
#[derive(Debug)]
#[must_use]
pub struct OpenTag {
    at: usize,
}

impl Encoded {
    /// Returns the total size, including external bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.buf.len() + self.splices.iter().map(|splice| splice.len).sum::<usize>()
    }

    /// Returns whether the total size is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Writer {
    /// Creates a writer that appends to `buf`, which is usually empty and may come from a pool.
    #[must_use]
    pub fn new(buf: BytesMut) -> Self {
        Self { buf, limit: usize::MAX, splices: Vec::new(), spliced: 0 }
    }

    /// Makes encoding fail soon after the in-memory bytes exceed `limit`.
    #[must_use]
    pub fn with_limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Returns the output.
    #[must_use]
    pub fn finish(self) -> Encoded {
        Encoded { buf: self.buf, splices: self.splices }
    }

    /// Reserves the length prefix of a frame, which [`Writer::end_frame`] fills in.
    pub fn begin_frame(&mut self) {
        self.i32(0);
    }

    /// Fills in the length prefix. The frame must span the whole buffer.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`].
    pub fn end_frame(&mut self) -> Result<(), EncodeError> {
        let length = self.buf.len().saturating_sub(4) + self.spliced;
        let length = wire_length(length)?;
        if let Some(slot) = self.buf.first_chunk_mut::<4>() {
            *slot = length.to_be_bytes();
        }
        Ok(())
    }

    /// Writes a signed byte.
    #[inline(never)]
    pub fn i8(&mut self, value: i8) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a signed 16-bit integer.
    #[inline(never)]
    pub fn i16(&mut self, value: i16) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a signed 32-bit integer.
    #[inline(never)]
    pub fn i32(&mut self, value: i32) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a signed 64-bit integer.
    #[inline(never)]
    pub fn i64(&mut self, value: i64) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes an unsigned 16-bit integer.
    #[inline(never)]
    pub fn u16(&mut self, value: u16) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes an unsigned 32-bit integer.
    #[inline(never)]
    pub fn u32(&mut self, value: u32) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a 64-bit floating point number.
    #[inline(never)]
    pub fn f64(&mut self, value: f64) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a boolean.
    #[inline(never)]
    pub fn bool(&mut self, value: bool) {
        self.buf.extend_from_slice(&[u8::from(value)]);
    }

    /// Writes a UUID.
    #[inline(never)]
    pub fn uuid(&mut self, value: Uuid) {
        self.buf.extend_from_slice(value.as_bytes());
    }

    /// Writes an unsigned varint.
    #[inline(never)]
    pub fn unsigned_varint(&mut self, value: u32) {
        if let Ok(byte @ ..0x80) = u8::try_from(value) {
            return self.buf.extend_from_slice(&[byte]);
        }
        let (bytes, length) = varint::write_u32(value);
        self.buf.extend_from_slice(bytes.get(..length).unwrap_or_default());
    }

    /// Writes a string.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] above 32,767 bytes.
    #[inline(never)]
    pub fn string(&mut self, value: &str, flexible: bool) -> Result<(), EncodeError> {
        let short = i16::try_from(value.len()).map_err(|_| EncodeError::TooLong(value.len()))?;
        if flexible {
            self.length(value.len(), true)?;
        } else {
            self.check_limit()?;
            self.i16(short);
        }
        self.buf.extend_from_slice(value.as_bytes());
        Ok(())
    }

    /// Writes a nullable string.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] above 32,767 bytes.
    #[inline(never)]
    pub fn nullable_string(
        &mut self,
        value: Option<&str>,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.string(value, flexible)?,
            None if flexible => self.unsigned_varint(0),
            None => self.i16(-1),
        }
        Ok(())
    }

    /// Writes a byte field.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] above 2 GiB.
    #[inline(never)]
    pub fn bytes(&mut self, value: &[u8], flexible: bool) -> Result<(), EncodeError> {
        self.length(value.len(), flexible)?;
        self.buf.extend_from_slice(value);
        Ok(())
    }

    /// Writes a nullable byte field.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] above 2 GiB.
    pub fn nullable_bytes(
        &mut self,
        value: Option<&[u8]>,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.bytes(value, flexible)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes record batches, or a [`Splice`] for external ones.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] above 2 GiB.
    #[inline(never)]
    pub fn records(&mut self, value: &Records, flexible: bool) -> Result<(), EncodeError> {
        match value {
            Records::Memory(bytes) => {
                // If the records filled the buffer exactly, the next field would make it copy them again.
                if bytes.len() > self.buf.capacity() - self.buf.len() {
                    self.buf.reserve(bytes.len() + TRAILING_BYTES);
                }
                self.bytes(bytes, flexible)?;
            }
            Records::External(external) => {
                self.length(external.len, flexible)?;
                let at = self.buf.len();
                self.splices.push(Splice { at, len: external.len, slot: external.slot });
                self.spliced += external.len;
            }
        }
        Ok(())
    }

    /// Writes nullable record batches.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] above 2 GiB.
    pub fn nullable_records(
        &mut self,
        value: Option<&Records>,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.records(value, flexible)?,
            None => self.null(flexible),
        }
        Ok(())
    }

    /// Writes the length of a byte field or the count of an array.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] above 2^31 - 1.
    #[inline(never)]
    pub fn length(&mut self, length: usize, flexible: bool) -> Result<(), EncodeError> {
        let short = wire_length(length)?;
        self.check_limit()?;
        if flexible {
            self.unsigned_varint(short.unsigned_abs() + 1);
        } else {
            self.i32(short);
        }
        Ok(())
    }

    /// Called before each string and array, because only those can make a message large.
    fn check_limit(&self) -> Result<(), EncodeError> {
        if self.buf.len() > self.limit { Err(EncodeError::OverLimit(self.limit)) } else { Ok(()) }
    }

    /// Writes a null byte field or array.
    #[inline(never)]
    pub fn null(&mut self, flexible: bool) {
        if flexible {
            self.unsigned_varint(0);
        } else {
            self.i32(-1);
        }
    }

    /// Writes the presence marker of a nullable struct.
    pub fn presence(&mut self, present: bool) {
        self.i8(if present { 1 } else { -1 });
    }

    /// Writes the presence marker of a nullable struct in a tagged field.
    pub fn tagged_presence(&mut self, present: bool) {
        self.unsigned_varint(u32::from(present));
    }

    /// Starts the tagged fields of a struct. A struct has far fewer than 128, so their count is one
    /// byte that [`Writer::end_tags`] fills in.
    #[inline(never)]
    pub fn begin_tags(&mut self) -> OpenTags {
        let at = self.buf.len();
        self.buf.extend_from_slice(&[0]);
        OpenTags { at, count: 0 }
    }

    /// Starts a tagged field. Numbers must ascend within a struct.
    #[inline(never)]
    pub fn begin_tag(&mut self, tags: &mut OpenTags, number: u32) -> OpenTag {
        tags.count += 1;
        self.unsigned_varint(number);
        OpenTag { at: self.buf.len() }
    }

    /// Ends a tagged field by inserting its size before its content.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] above 2 GiB.
    #[inline(never)]
    pub fn end_tag(&mut self, tag: &OpenTag) -> Result<(), EncodeError> {
        let end = self.buf.len();
        let size = wire_length(end.saturating_sub(tag.at))?;
        let (bytes, length) = varint::write_u32(size.unsigned_abs());
        let bytes = bytes.get(..length).unwrap_or_default();
        self.buf.extend_from_slice(bytes);
        self.buf.copy_within(tag.at..end, tag.at + length);
        if let Some(slot) = self.buf.get_mut(tag.at..tag.at + length) {
            slot.copy_from_slice(bytes);
        }
        Ok(())
    }

    /// Ends the tagged fields of a struct.
    pub fn end_tags(&mut self, tags: &OpenTags) {
        if let Some(slot) = self.buf.get_mut(tags.at) {
            *slot = tags.count;
        }
    }

    /// Writes an empty set of tagged fields.
    #[inline(never)]
    pub fn no_tags(&mut self) {
        self.buf.extend_from_slice(&[0]);
    }
}

fn wire_length(length: usize) -> Result<i32, EncodeError> {
    i32::try_from(length).map_err(|_| EncodeError::TooLong(length))
}
