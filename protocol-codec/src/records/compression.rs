//! Compression and decompression of the records of a batch.
//!
//! Decompression is streamed. A [`Decompressor`] exposes one window of output at a time and keeps no earlier output, so
//! the memory for validating a batch does not depend on the size that it claims. The bounds are:
//!
//! | codec | memory in addition to the input |
//! |---|---|
//! | gzip | a 64 KiB window and inflate's 32 KiB history |
//! | snappy, framed | one frame (32 KiB from Java); its declared length is checked first |
//! | snappy, raw | the whole output: at most 22 times the input, its declared length is checked first |
//! | lz4 | one block: 64 KiB from Kafka's clients, at most 4 MiB |
//! | zstd | a 64 KiB window and the frame's own window, at most the output so far and at most 128 MiB |
//!
//! The output limit always applies too: the first window that exceeds it is an error. Each thread caches its contexts
//! and windows (up to a few MiB, see `scratch`), so a series of similar batches allocates nothing.
//!
//! Windows above 4 MiB share a limit of 256 MiB per process. Once its output exceeds 1 MiB, a decompressor may block until
//! others are dropped. Never keep one across an `await` or while using another one.
//!
//! The decompressor accepts the same input as Kafka's Java consumer. Like Kafka, it ignores bytes after a gzip stream
//! or an lz4 frame, and up to three bytes after framed snappy; see [`Decompressor::trailing_bytes`].

use thiserror::Error;

use super::header::Compression;
pub(super) use lz4::repair_descriptor_checksum as repair_lz4_descriptor;
use scratch::Scratch;

mod gzip;
mod lz4;
mod scratch;
mod snappy;
mod zstd;

/// Output size per step for codecs that have no blocks of their own.
const WINDOW: usize = 64 * 1024;

/// The largest output that a [`Decompressor`] copies.
const COPY_BYTES_MAX: usize = 4 << 20;

/// An error during decompression.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum DecompressError {
    /// The input is not valid for the codec.
    #[error("failed to decompress {}: {reason}", kind.name())]
    Corrupt {
        /// The codec.
        kind: Compression,
        /// The cause.
        reason: &'static str,
    },
    /// The output exceeds the limit.
    #[error("the records decompress to more than {limit} bytes")]
    TooLarge {
        /// The budget in bytes.
        limit: usize,
    },
}

/// An error during compression.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum CompressError {
    /// The codec does not support this level.
    #[error("compression level {level} is not valid for {}", kind.name())]
    Level {
        /// The codec.
        kind: Compression,
        /// The requested level.
        level: i32,
    },
    /// The codec failed, which in practice means that there was no memory for its state or its output.
    #[error(
        "failed to compress with {}, probably for lack of memory; raise the memory limit, or use smaller records",
        kind.name()
    )]
    Failed {
        /// The codec.
        kind: Compression,
    },
}

enum CodecStream<'a> {
    Plain(&'a [u8]),
    Gzip(gzip::Stream<'a>),
    Snappy(snappy::Stream<'a>),
    Lz4(lz4::Stream<'a>),
    Zstd(zstd::Stream<'a>),
}

/// Reads decompressed bytes, one window at a time.
pub struct Decompressor<'a> {
    stream: CodecStream<'a>,
    scratch: Scratch,
    // The range of the scratch window that is produced but not yet consumed.
    start: usize,
    end: usize,
    produced: usize,
    limit: usize,
    /// Receives the output of a codec, and is emptied if that exceeds [`COPY_BYTES_MAX`].
    pub(super) copy: Option<&'a mut Vec<u8>>,
}

impl std::fmt::Debug for Decompressor<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Decompressor")
            .field("produced", &self.produced)
            .field("limit", &self.limit)
            .finish_non_exhaustive()
    }
}

impl<'a> Decompressor<'a> {
    /// Starts decompressing `input`, with at most `limit` bytes of output.
    ///
    /// # Errors
    /// `Corrupt` if the codec's header is invalid.
    pub fn new(kind: Compression, input: &'a [u8], limit: usize) -> Result<Self, DecompressError> {
        let mut scratch = scratch::take();
        let stream = match kind {
            Compression::None => CodecStream::Plain(input),
            Compression::Gzip => CodecStream::Gzip(gzip::Stream::new(input)),
            Compression::Snappy => CodecStream::Snappy(snappy::Stream::new(input)?),
            Compression::Lz4 => CodecStream::Lz4(lz4::Stream::new(input)?),
            Compression::Zstd => CodecStream::Zstd(zstd::Stream::new(input, &mut scratch)?),
        };
        Ok(Self { stream, scratch, start: 0, end: 0, produced: 0, limit, copy: None })
    }

    /// Returns the unconsumed output, decompressing more if there is none. The slice is empty at the end.
    ///
    /// # Errors
    /// `Corrupt` or `TooLarge`. The decompressor cannot be used afterwards.
    #[inline]
    pub fn window(&mut self) -> Result<&[u8], DecompressError> {
        if self.start == self.end {
            self.fill()?;
        }
        Ok(match &self.stream {
            CodecStream::Plain(input) => input,
            _ => self.scratch.window.get(self.start..self.end).unwrap_or_default(),
        })
    }

    /// Marks `count` bytes of the window as read. `count` must not exceed the window's length.
    #[inline]
    pub fn consume(&mut self, count: usize) {
        match &mut self.stream {
            CodecStream::Plain(input) => *input = input.get(count..).unwrap_or_default(),
            _ => self.start = self.end.min(self.start + count),
        }
    }

    /// Returns the number of bytes produced so far.
    #[must_use]
    pub const fn produced(&self) -> usize {
        self.produced
    }

    /// Returns the number of input bytes that follow the compressed data and were ignored. The value is only
    /// meaningful after [`window`](Self::window) has returned an empty slice.
    pub(super) const fn trailing_bytes(&self) -> usize {
        match &self.stream {
            CodecStream::Gzip(stream) => stream.unread_bytes(),
            CodecStream::Snappy(stream) => stream.unread_bytes(),
            CodecStream::Lz4(stream) => stream.unread_bytes(),
            CodecStream::Plain(_) | CodecStream::Zstd(_) => 0,
        }
    }

    #[cold]
    fn fill(&mut self) -> Result<(), DecompressError> {
        let remaining = self.limit - self.produced;
        let produced = match &mut self.stream {
            // Uncompressed input serves as the window, and is counted on first use.
            CodecStream::Plain(input) => {
                return if self.produced > 0 || input.len() <= remaining {
                    self.produced = self.produced.max(input.len());
                    Ok(())
                } else {
                    Err(DecompressError::TooLarge { limit: self.limit })
                };
            }
            CodecStream::Gzip(stream) => stream.fill(&mut self.scratch),
            CodecStream::Snappy(stream) => stream.fill(&mut self.scratch, remaining),
            CodecStream::Lz4(stream) => stream.fill(&mut self.scratch, remaining),
            CodecStream::Zstd(stream) => {
                // zstd touches its window only as output fills it, so a small batch never waits.
                if self.produced > scratch::CACHED_WINDOW_MAX {
                    let bytes = self.scratch.zstd.as_ref().map_or(0, |context| context.sizeof());
                    self.scratch.reserve(bytes);
                }
                stream.fill(&mut self.scratch)
            }
        }?;
        if produced > remaining {
            return Err(DecompressError::TooLarge { limit: self.limit });
        }
        self.produced += produced;
        self.start = 0;
        self.end = produced;
        match &mut self.copy {
            Some(copy) if self.produced > COPY_BYTES_MAX => copy.clear(),
            Some(copy) => {
                copy.extend_from_slice(self.scratch.window.get(..produced).unwrap_or_default())
            }
            None => {}
        }
        Ok(())
    }
}

impl Drop for Decompressor<'_> {
    fn drop(&mut self) {
        scratch::release(std::mem::take(&mut self.scratch));
    }
}

/// Decompresses all of `input`, with at most `limit` bytes of output.
///
/// # Errors
/// `Corrupt` and `TooLarge`.
pub fn decompress(
    kind: Compression,
    input: &[u8],
    limit: usize,
) -> Result<Vec<u8>, DecompressError> {
    let mut decompressor = Decompressor::new(kind, input, limit)?;
    let mut output = Vec::new();
    loop {
        let window = decompressor.window()?;
        if window.is_empty() {
            return Ok(output);
        }
        output.extend_from_slice(window);
        let count = window.len();
        decompressor.consume(count);
    }
}

/// Returns whether `kind` supports `level`: 1 to 9 or the default -1 for gzip, 1 to 17 for lz4, and -131072 to 22 for
/// zstd.
#[must_use]
pub fn is_valid_level(kind: Compression, level: i32) -> bool {
    match kind {
        Compression::None | Compression::Snappy => false,
        Compression::Gzip => level == -1 || (1..=9).contains(&level),
        Compression::Lz4 => (1..=17).contains(&level),
        Compression::Zstd => (-131_072..=22).contains(&level),
    }
}

/// Compresses `input` as Kafka's clients do and appends the result to `output`.
///
/// A `level` of `None` uses the codec's default. All of Kafka's lz4 levels are accepted, but give the same output.
///
/// # Errors
/// `Level` for an invalid level, or `Failed` if the codec fails.
pub fn compress(
    kind: Compression,
    level: Option<i32>,
    input: &[u8],
    output: &mut Vec<u8>,
) -> Result<(), CompressError> {
    if let Some(level) = level.filter(|level| !is_valid_level(kind, *level)) {
        return Err(CompressError::Level { kind, level });
    }
    match kind {
        Compression::None => {
            output.extend_from_slice(input);
            Ok(())
        }
        Compression::Gzip => gzip::compress(level, input, output),
        Compression::Snappy => snappy::compress(input, output),
        Compression::Lz4 => lz4::compress(input, output),
        Compression::Zstd => zstd::compress(level, input, output),
    }
}

#[cfg(test)]
mod tests;
