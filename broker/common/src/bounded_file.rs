//! Reads the files that configs and commands name, such as keystores and password files, with bounded memory.
//!
//! A client with the AlterConfigs permission chooses some of these paths. `/dev/zero` must not exhaust the memory, and a
//! FIFO must not block the thread that applies configs.

use std::fs::{self, File, Metadata};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::path::Path;

use rustix::fs::{Mode, OFlags};

use crate::text_file::{Text, decoded};
use crate::units;

/// The maximum size of a file, in bytes.
pub const BYTES_MAX: u64 = 16 << 20;

/// The maximum size of a file with an entry for each partition or offset of a cluster. A million entries fit.
pub const PLAN_BYTES_MAX: u64 = 256 << 20;

/// Returns the contents of a regular file. Symbolic links are followed.
///
/// # Errors
/// The file cannot be read, is not a regular file, or is larger than [`BYTES_MAX`]. The message omits the path.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_limited(&mut open(path.as_ref())?)
}

/// Returns the contents of a regular text file.
///
/// # Errors
/// [`read`] fails.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<Text> {
    Text::read(read(path)?.as_slice())
}

/// Returns the contents of a regular file as UTF-8 text.
///
/// # Errors
/// [`read`] or [`Text::into_utf8`] fails.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    read_text(path)?.into_utf8()
}

/// Returns the text of a file that the command line names. It may be a pipe, such as `/dev/stdin` or `<(command)`.
///
/// # Errors
/// The file cannot be read, or is larger than [`BYTES_MAX`].
pub fn read_argument(path: impl AsRef<Path>) -> io::Result<Text> {
    read_stream(File::open(path)?)
}

/// Like [`read_argument`], for a format that is defined as UTF-8, and with a limit of `bytes_max`.
///
/// # Errors
/// The file cannot be read or is larger than `bytes_max`, or [`Text::into_utf8`] fails. The message omits the path.
pub fn read_utf8_argument(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<String> {
    let mut file = File::open(path)?;
    check_size(file.metadata()?.len(), bytes_max)?;
    read_limited_text(&mut file, bytes_max)?.into_utf8()
}

/// Returns the text of a stream, such as stdin.
///
/// # Errors
/// The stream cannot be read, or is larger than [`BYTES_MAX`].
pub fn read_stream(mut input: impl Read) -> io::Result<Text> {
    read_limited_text(&mut input, BYTES_MAX)
}

/// Returns the first line of a stream without its line break. It does not wait for the end of the stream.
///
/// # Errors
/// The stream cannot be read, or the line is larger than [`BYTES_MAX`] or is not UTF-8.
pub fn read_first_line(input: impl Read) -> io::Result<String> {
    let mut line = Vec::new();
    BufReader::new(decoded(input).take(BYTES_MAX + 1)).read_until(b'\n', &mut line)?;
    check_size(line.len() as u64, BYTES_MAX)?;
    let line = Text::read(line.as_slice())?.into_utf8()?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Checks the type and the size of a file that a library will read.
///
/// # Errors
/// The file does not exist, is not a regular file, or is larger than [`BYTES_MAX`].
pub fn check(path: impl AsRef<Path>) -> io::Result<()> {
    check_metadata(&fs::metadata(path)?)
}

fn open(path: &Path) -> io::Result<File> {
    // Opening a device can have side effects. The flags and the second check cover a file that is replaced meanwhile.
    check(path)?;
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    check_metadata(&file.metadata()?)?;
    Ok(file)
}

fn check_metadata(metadata: &Metadata) -> io::Result<()> {
    if !metadata.is_file() {
        let found = if metadata.is_dir() { "a directory" } else { "a device, a pipe or a socket" };
        let message = format!("expected a regular file, but found {found}");
        return Err(io::Error::new(ErrorKind::InvalidInput, message));
    }
    check_size(metadata.len(), BYTES_MAX)
}

fn check_size(bytes: u64, bytes_max: u64) -> io::Result<()> {
    if bytes > bytes_max {
        let limit = units::size(bytes_max).replace(".0 ", " ");
        let message = format!(
            "the file is larger than the limit of {limit}; check that it is the right file, or make it smaller"
        );
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(())
}

fn read_limited(file: &mut dyn Read) -> io::Result<Vec<u8>> {
    // The size in the metadata is not a bound, because the files in /proc report 0.
    let mut bytes = Vec::new();
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    check_size(bytes.len() as u64, BYTES_MAX)?;
    Ok(bytes)
}

fn read_limited_text(input: &mut dyn Read, bytes_max: u64) -> io::Result<Text> {
    let mut input = input.take(bytes_max + 1);
    let text = Text::read(&mut input)?;
    check_size(bytes_max + 1 - input.limit(), bytes_max)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_devices_directories_and_endless_input() {
        assert_eq!(read("/dev/zero").unwrap_err().kind(), ErrorKind::InvalidInput);
        assert_eq!(read("/").unwrap_err().kind(), ErrorKind::InvalidInput);
        assert_eq!(read_argument("/dev/zero").unwrap_err().kind(), ErrorKind::FileTooLarge);
        assert!(read_argument("/dev/null").unwrap().into_bytes().is_empty());
    }

    #[test]
    fn only_the_first_line_of_a_stream_is_read_and_limited() {
        let endless = || File::open("/dev/zero").unwrap();
        assert_eq!(read_first_line(b"secret\r\n".chain(endless())).unwrap(), "secret");
        assert_eq!(read_first_line(endless()).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn the_limit_counts_the_bytes_before_decoding() {
        let read = |bytes_max| read_limited_text(&mut &b"\xff\xfea\0b\0"[..], bytes_max);
        assert_eq!(read(6).unwrap().into_bytes(), b"ab");
        assert_eq!(read(5).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}
