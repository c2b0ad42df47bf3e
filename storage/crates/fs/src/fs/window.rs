//! Sequential, buffered reading of large files, with an optional running checksum.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::{File, Fs, OpenMode, read_at_most};

/// Reads a file sequentially through a sliding window, and optionally computes its CRC-32C.
///
/// A read may go backwards only within the current window.
#[derive(Debug)]
pub struct WindowReader {
    file: Arc<dyn File>,
    /// The position at which reading stops, even if the file grows.
    end: u64,
    window: Vec<u8>,
    window_start: u64,
    checksum: Option<Crc>,
}

/// The minimum size of a read.
pub const WINDOW_BYTES: usize = 256 << 10;

impl WindowReader {
    pub fn open(fs: &dyn Fs, path: &Path) -> io::Result<Self> {
        let file = fs.open(path, OpenMode::Read)?;
        let end = file.len()?;
        Ok(Self { file, end, window: Vec::new(), window_start: 0, checksum: None })
    }

    pub fn with_checksum(mut self) -> Self {
        self.checksum = Some(Crc::new());
        self
    }

    pub fn end(&self) -> u64 {
        self.end
    }

    fn window_end(&self) -> u64 {
        self.window_start + self.window.len() as u64
    }

    /// Returns `len` bytes at `position`, or fewer at the end of the file.
    pub fn bytes_at(&mut self, position: u64, len: usize) -> io::Result<&[u8]> {
        let wanted_end = position.saturating_add(len as u64).min(self.end);
        if self.checksum.is_none() && position > self.window_end() {
            // Without a checksum, the bytes in between can be skipped.
            self.window.clear();
            self.window_start = position;
        }
        while self.window_end() < wanted_end {
            if !self.slide(position, len)? {
                break;
            }
        }
        let start = usize::try_from(position.saturating_sub(self.window_start)).unwrap_or(0);
        let rest = self.window.get(start..).unwrap_or_default();
        Ok(rest.get(..len).unwrap_or(rest))
    }

    /// Discards the bytes before `keep_from` and reads more. Returns `false` at the end of the file.
    fn slide(&mut self, keep_from: u64, len: usize) -> io::Result<bool> {
        let window_end = self.window_end();
        let dropped = keep_from.min(window_end).saturating_sub(self.window_start) as usize;
        self.window.drain(..dropped);
        self.window_start += dropped as u64;
        let kept = self.window.len();
        let read_size = len.saturating_sub(kept).max(WINDOW_BYTES) as u64;
        let mut more = read_size.min(self.end.saturating_sub(window_end)) as usize;
        self.window.resize(kept + more, 0);
        let fresh = &mut self.window[kept..];
        let mut read = read_at_most(&*self.file, fresh, window_end);
        let needed = (keep_from + len as u64).saturating_sub(window_end) as usize;
        if read.is_err() && (1..more).contains(&needed) {
            // The bad block may lie after the requested bytes.
            more = needed;
            read = read_at_most(&*self.file, &mut fresh[..needed], window_end);
        }
        self.window.truncate(kept + read.as_ref().copied().unwrap_or(0));
        let read = read?;
        if let (Some(checksum), Some(fresh)) = (&mut self.checksum, self.window.get(kept..)) {
            checksum.update(fresh);
        }
        if read < more {
            // The file has been truncated since it was opened.
            self.end = self.window_end();
        }
        Ok(read > 0)
    }

    /// Reads the rest of the file and returns its size and CRC-32C.
    pub fn finish_checksum(mut self) -> io::Result<(u64, u32)> {
        loop {
            let at = self.window_end();
            if !self.slide(at, 0)? {
                break;
            }
        }
        Ok((self.end, self.checksum.map_or(0, |checksum| checksum.value())))
    }
}

/// An incremental CRC-32C.
#[derive(Clone, Default)]
pub struct Crc(u32);

impl Crc {
    pub fn new() -> Self {
        Self(0)
    }

    /// Continues after bytes whose CRC is `value`.
    pub fn resume(value: u32) -> Self {
        Self(value)
    }

    pub fn update(&mut self, bytes: &[u8]) {
        self.0 = crc32c::crc32c_append(self.0, bytes);
    }

    pub fn value(&self) -> u32 {
        self.0
    }
}

impl std::fmt::Debug for Crc {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Crc({:08x})", self.value())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{MemFs, replace_file};

    #[test]
    fn overlapping_reads_checksum_each_byte_once() {
        let fs = MemFs::new();
        let path = Path::new("/file");
        let bytes: Vec<u8> = (0..WINDOW_BYTES * 2 + 100).map(|at| (at % 251) as u8).collect();
        replace_file(&fs, path, &bytes).unwrap();
        let mut reader = WindowReader::open(&fs, path).unwrap().with_checksum();
        let mut at = 0;
        while at < bytes.len() {
            // Overlapping pieces, some larger than the window.
            let len = if at == 3_000 { WINDOW_BYTES + 10 } else { 700 };
            let got = reader.bytes_at(at as u64, len).unwrap();
            assert_eq!(got, &bytes[at..bytes.len().min(at + len)], "{at}");
            at += 500;
        }
        let checksum = reader.finish_checksum().unwrap();
        let whole =
            WindowReader::open(&fs, path).unwrap().with_checksum().finish_checksum().unwrap();
        assert_eq!(checksum, whole);
        assert_eq!(checksum, (bytes.len() as u64, crc32c::crc32c(&bytes)));
    }
}
