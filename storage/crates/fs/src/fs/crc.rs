//! The CRC-32C of byte slices and of whole files.

use std::io;

use super::{File, read_at_most};

/// The read size for reading a whole file.
pub const WINDOW_BYTES: usize = 256 << 10;

/// Returns the size and the CRC-32C of a file. Bytes that are appended during the call are not read.
///
/// `pace` receives the size of each read. If it returns `false`, the result covers only the bytes that were read so far.
///
/// # Errors
/// Returns the errors of [`read_at_most`].
pub fn size_and_crc(file: &dyn File, pace: &dyn Fn(usize) -> bool) -> io::Result<(u64, u32)> {
    let end = file.len()?;
    let mut window = vec![0; end.min(WINDOW_BYTES as u64) as usize];
    let mut crc = Crc::new();
    let mut size = 0;
    while size < end && !window.is_empty() {
        window.truncate(usize::try_from(end - size).unwrap_or(usize::MAX));
        let read = read_at_most(file, &mut window, size)?;
        window.truncate(read);
        crc.update(&window);
        size += read as u64;
        if !pace(read) {
            break;
        }
    }
    Ok((size, crc.value()))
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
    use std::path::Path;

    use super::*;
    use crate::fs::{Fs, MemFs, OpenMode, replace_file};

    #[test]
    fn checksums_a_file_that_is_larger_than_the_window() {
        let fs = MemFs::new();
        let path = Path::new("/file");
        let bytes: Vec<u8> = (0..WINDOW_BYTES * 2 + 100).map(|at| (at % 251) as u8).collect();
        replace_file(&fs, path, &bytes).unwrap();
        let checksum = size_and_crc(&*fs.open(path, OpenMode::Read).unwrap(), &|_| true).unwrap();
        assert_eq!(checksum, (bytes.len() as u64, crc32c::crc32c(&bytes)));
    }
}
