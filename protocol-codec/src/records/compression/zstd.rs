//! A sequence of zstd frames (RFC 8878).

use zstd::zstd_safe::{
    CCtx, CParameter, DCtx, DParameter, InBuffer, OutBuffer, ResetDirective, compress_bound,
};

use super::scratch::Scratch;
use super::{CompressError, DecompressError, WINDOW};
use crate::records::Compression;

/// Log2 of the largest frame window: 128 MiB, which is zstd's default and the limit of every Kafka client. The memory
/// is touched only as output fills it, so the output limit bounds it too.
const MAX_WINDOW_LOG: u32 = 27;
/// The default of Kafka's `compression.zstd.level`.
const DEFAULT_LEVEL: i32 = 3;
/// With room for the largest possible output, zstd bypasses its own buffers. For larger input, the output grows on demand.
const SINGLE_PASS_BYTES_MAX: usize = 8 << 20;

pub(super) struct Stream<'a> {
    input: &'a [u8],
    inside_frame: bool,
    // The last call filled the window, so the context may hold more output.
    more: bool,
}

impl<'a> Stream<'a> {
    pub(super) fn new(input: &'a [u8], scratch: &mut Scratch) -> Result<Self, DecompressError> {
        let context = match &mut scratch.zstd {
            Some(context) => context,
            none => none.insert(DCtx::create()),
        };
        let ready = context
            .reset(ResetDirective::SessionOnly)
            .and_then(|_| context.set_parameter(DParameter::WindowLogMax(MAX_WINDOW_LOG)));
        ready.map_err(|_| corrupt("the context cannot be used"))?;
        Ok(Self { input, inside_frame: true, more: false })
    }

    /// Decompresses into the start of the window. Returns the number of bytes, or 0 at the end.
    pub(super) fn fill(&mut self, scratch: &mut Scratch) -> Result<usize, DecompressError> {
        let Scratch { window, zstd: Some(context), .. } = scratch else {
            return Err(corrupt("the context is missing"));
        };
        let window = Scratch::window_of(window, WINDOW);
        while !self.input.is_empty() || self.more {
            let mut from = InBuffer::around(self.input);
            let mut to = OutBuffer::around(&mut *window);
            let hint = context
                .decompress_stream(&mut to, &mut from)
                .map_err(|code| corrupt(zstd::zstd_safe::get_error_name(code)))?;
            let read = from.pos();
            let written = to.pos();
            self.input = self.input.get(read..).unwrap_or_default();
            self.inside_frame = hint != 0;
            self.more = self.inside_frame && written == WINDOW;
            if written > 0 {
                return Ok(written);
            }
            if read == 0 {
                break;
            }
        }
        if self.inside_frame { Err(corrupt("unexpected end of data")) } else { Ok(0) }
    }
}

fn corrupt(reason: &'static str) -> DecompressError {
    DecompressError::Corrupt { kind: Compression::Zstd, reason }
}

/// Appends one frame to `output`.
pub(super) fn compress(
    level: Option<i32>,
    input: &[u8],
    output: &mut Vec<u8>,
) -> Result<(), CompressError> {
    let mut scratch = super::scratch::take();
    let context = scratch.zstd_compress.get_or_insert_with(CCtx::create);
    let level = CParameter::CompressionLevel(level.unwrap_or(DEFAULT_LEVEL));
    let done = context
        .reset(ResetDirective::SessionAndParameters)
        .and_then(|_| context.set_parameter(level))
        .ok()
        .and_then(|_| write_frame(context, input, output));
    super::scratch::release(scratch);
    done.ok_or(CompressError::Failed { kind: Compression::Zstd })
}

fn write_frame(context: &mut CCtx<'_>, input: &[u8], output: &mut Vec<u8>) -> Option<()> {
    let room = compress_bound(input.len().min(SINGLE_PASS_BYTES_MAX));
    let end = zstd::zstd_safe::zstd_sys::ZSTD_EndDirective::ZSTD_e_end;
    let mut from = InBuffer::around(input);
    loop {
        output.try_reserve(room).ok()?;
        let start = output.len();
        let mut to = OutBuffer::around_pos(output, start);
        if context.compress_stream2(&mut to, &mut from, end).ok()? == 0 {
            return Some(());
        }
    }
}
