//! Snappy, both raw and in the snappy-java framing that Kafka's clients write.
//!
//! ```text
//! 0x82 "SNAPPY" 0x00   magic
//! int32 version = 1, int32 lowest compatible version = 1
//! then, to the end: int32 length, raw snappy of that length
//! ```
//!
//! Integers are big-endian. In concatenated streams, the magic appears again where a length is expected.

use bytes::Buf;

use super::scratch::Scratch;
use super::{CompressError, DecompressError};
use crate::records::Compression;

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const VERSION: i32 = 1;
/// Uncompressed size of the frames that are written, which is snappy-java's default.
const FRAME: usize = 32 * 1024;

pub(super) struct Stream<'a> {
    input: &'a [u8],
    framed: bool,
}

impl<'a> Stream<'a> {
    pub(super) fn new(mut input: &'a [u8]) -> Result<Self, DecompressError> {
        if input.is_empty() {
            return Err(corrupt("no data"));
        }
        let framed = skip_frame_header(&mut input)?;
        Ok(Self { input, framed })
    }

    pub(super) const fn unread_bytes(&self) -> usize {
        self.input.len()
    }

    /// Decompresses one frame into the start of the window. Returns the number of bytes, or 0 at the end. Nothing is
    /// allocated for a frame that declares more than `remaining` bytes.
    pub(super) fn fill(
        &mut self,
        scratch: &mut Scratch,
        remaining: usize,
    ) -> Result<usize, DecompressError> {
        while let Some(frame) = self.next_frame()? {
            let declared = declared_len(frame)?;
            if declared > remaining {
                // The caller reports a size above the limit as `TooLarge`.
                return Ok(declared);
            }
            scratch.reserve(declared);
            let window = Scratch::window_of(&mut scratch.window, declared);
            let written = snap::raw::Decoder::new()
                .decompress(frame, window)
                .map_err(|_| corrupt("invalid data"))?;
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }

    fn next_frame(&mut self) -> Result<Option<&'a [u8]>, DecompressError> {
        if !self.framed {
            let whole = std::mem::take(&mut self.input);
            return Ok((!whole.is_empty()).then_some(whole));
        }
        while skip_frame_header(&mut self.input)? {}
        // As in snappy-java, the stream ends where too few bytes remain for a length.
        let Ok(length) = self.input.try_get_i32() else { return Ok(None) };
        let length =
            usize::try_from(length).map_err(|_| corrupt("a frame's length is negative"))?;
        let (frame, rest) =
            self.input.split_at_checked(length).ok_or_else(|| corrupt("a frame is truncated"))?;
        self.input = rest;
        Ok(Some(frame))
    }
}

fn skip_frame_header(input: &mut &[u8]) -> Result<bool, DecompressError> {
    let Some(mut rest) = input.strip_prefix(&MAGIC) else { return Ok(false) };
    let version = rest.try_get_i32().map_err(|_| corrupt("the frame header is truncated"))?;
    rest.try_get_i32().map_err(|_| corrupt("the frame header is truncated"))?;
    if version < VERSION {
        return Err(corrupt("unknown framing version"));
    }
    *input = rest;
    Ok(true)
}

fn declared_len(frame: &[u8]) -> Result<usize, DecompressError> {
    let declared = snap::raw::decompress_len(frame).map_err(|_| corrupt("invalid length"))?;
    // The densest element encodes 64 bytes in 3, so valid data expands at most 22 times.
    if declared > frame.len().saturating_mul(22) {
        return Err(corrupt("the declared length is more than the data can hold"));
    }
    Ok(declared)
}

fn corrupt(reason: &'static str) -> DecompressError {
    DecompressError::Corrupt { kind: Compression::Snappy, reason }
}

/// Appends frames to `output`.
pub(super) fn compress(input: &[u8], output: &mut Vec<u8>) -> Result<(), CompressError> {
    output.extend_from_slice(&MAGIC);
    output.extend_from_slice(&VERSION.to_be_bytes());
    output.extend_from_slice(&VERSION.to_be_bytes());
    let failed = CompressError::Failed { kind: Compression::Snappy };
    let mut encoder = snap::raw::Encoder::new();
    let mut frame = vec![0; snap::raw::max_compress_len(FRAME)];
    for piece in input.chunks(FRAME) {
        let len = encoder.compress(piece, &mut frame).map_err(|_| failed)?;
        let length = i32::try_from(len).map_err(|_| failed)?;
        output.try_reserve(4 + len).map_err(|_| failed)?;
        output.extend_from_slice(&length.to_be_bytes());
        output.extend_from_slice(frame.get(..len).ok_or(failed)?);
    }
    Ok(())
}
