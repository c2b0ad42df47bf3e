//! gzip (RFC 1952): a sequence of members that wrap raw deflate (RFC 1951).
//!
//! Headers and trailers are parsed here so that the inflate context can be reused. A context in gzip mode cannot be
//! reset.

use std::io::{self, Write};

use bytes::Buf;
use flate2::{Crc, Decompress, FlushDecompress, Status};

use super::scratch::Scratch;
use super::{CompressError, DecompressError, WINDOW};
use crate::records::Compression;

const HEADER_CRC: u8 = 0x02;
const EXTRA: u8 = 0x04;
const NAME: u8 = 0x08;
const COMMENT: u8 = 0x10;
const RESERVED: u8 = 0xe0;

pub(super) struct Stream<'a> {
    input: &'a [u8],
    // The running checksum of the current member, or `None` between members.
    member: Option<Crc>,
    has_member: bool,
}

impl<'a> Stream<'a> {
    pub(super) fn new(input: &'a [u8]) -> Self {
        Self { input, member: None, has_member: false }
    }

    pub(super) const fn unread_bytes(&self) -> usize {
        self.input.len()
    }

    /// Decompresses into the start of the window. Returns the number of bytes, or 0 at the end.
    pub(super) fn fill(&mut self, scratch: &mut Scratch) -> Result<usize, DecompressError> {
        let inflate = scratch.inflate.get_or_insert_with(|| Decompress::new(false));
        let window = Scratch::window_of(&mut scratch.window, WINDOW);
        loop {
            let Some(checksum) = &mut self.member else {
                self.input = match after_header(self.input) {
                    Ok(rest) => rest,
                    // As in Java, the stream ends where no further member begins.
                    Err(_) if self.has_member => return Ok(0),
                    Err(error) => return Err(error),
                };
                inflate.reset(false);
                self.has_member = true;
                self.member = Some(Crc::new());
                continue;
            };
            let read = inflate.total_in();
            let written = inflate.total_out();
            let status = inflate
                .decompress(self.input, window, FlushDecompress::None)
                .map_err(|_| corrupt("invalid deflate data"))?;
            let read = (inflate.total_in() - read) as usize;
            let written = (inflate.total_out() - written) as usize;
            self.input = self.input.get(read..).unwrap_or_default();
            checksum.update(window.get(..written).unwrap_or_default());
            if status == Status::StreamEnd {
                let crc = checksum.sum();
                self.member = None;
                check_trailer(&mut self.input, crc, inflate.total_out())?;
            } else if read == 0 && written == 0 {
                return Err(corrupt("unexpected end of data"));
            }
            if written > 0 {
                return Ok(written);
            }
        }
    }
}

fn check_trailer(input: &mut &[u8], crc: u32, len: u64) -> Result<(), DecompressError> {
    let stored = input.try_get_u32_le().map_err(|_| corrupt("the trailer is missing"))?;
    let size = input.try_get_u32_le().map_err(|_| corrupt("the trailer is missing"))?;
    if stored != crc || size != len as u32 {
        return Err(corrupt("checksum or size mismatch"));
    }
    Ok(())
}

/// Checks the header of the member at the start of `member` and returns the bytes after the header.
fn after_header(member: &[u8]) -> Result<&[u8], DecompressError> {
    let early = || corrupt("the header is truncated");
    let (head, mut input) = member.split_first_chunk::<10>().ok_or_else(early)?;
    let [0x1f, 0x8b, 8, flags, ..] = *head else {
        return Err(corrupt("invalid gzip header"));
    };
    if flags & RESERVED != 0 {
        return Err(corrupt("unknown header flags"));
    }
    if flags & EXTRA != 0 {
        let len = usize::from(input.try_get_u16_le().map_err(|_| early())?);
        input = input.get(len..).ok_or_else(early)?;
    }
    for text in [NAME, COMMENT] {
        if flags & text != 0 {
            let end = input.iter().position(|byte| *byte == 0).ok_or_else(early)?;
            input = input.get(end + 1..).ok_or_else(early)?;
        }
    }
    if flags & HEADER_CRC != 0 {
        let mut checksum = Crc::new();
        checksum.update(member.get(..member.len() - input.len()).unwrap_or_default());
        if input.try_get_u16_le().map_err(|_| early())? != checksum.sum() as u16 {
            return Err(corrupt("header checksum mismatch"));
        }
    }
    Ok(input)
}

fn corrupt(reason: &'static str) -> DecompressError {
    DecompressError::Corrupt { kind: Compression::Gzip, reason }
}

/// Appends one member to `output`.
pub(super) fn compress(
    level: Option<i32>,
    input: &[u8],
    output: &mut Vec<u8>,
) -> Result<(), CompressError> {
    let level = level
        .and_then(|level| u32::try_from(level).ok())
        .map_or_else(flate2::Compression::default, flate2::Compression::new);
    let failed = |_| CompressError::Failed { kind: Compression::Gzip };
    let mut encoder = flate2::write::GzEncoder::new(FallibleOutput(output), level);
    encoder.write_all(input).map_err(failed)?;
    encoder.finish().map_err(failed)?;
    Ok(())
}

/// Reports a failed allocation as an error, where the `Write` of a `Vec` would abort the process.
struct FallibleOutput<'a>(&'a mut Vec<u8>);

impl Write for FallibleOutput<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_reserve(bytes.len())?;
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
