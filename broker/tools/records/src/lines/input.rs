//! Reads files or stdin on a separate thread, in blocks of whole lines, so that records are sent while waiting for more
//! input.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node_common::text_file;
use tokio::sync::mpsc;

use super::LineError;

/// The capacity of a pipe.
const BLOCK_BYTES: usize = 64 << 10;

/// The number of blocks that are buffered.
const BLOCKS_WAITING_MAX: usize = 8;

/// Far above any broker's limit, so a longer record indicates a mistake.
const RECORD_BYTES_MAX: usize = 1 << 30;

/// Whole lines, or a whole file.
#[derive(Debug)]
pub struct InputBlock {
    /// `None` for stdin.
    pub file: Option<Arc<Path>>,
    /// Whether this is the first block of its file.
    pub is_first: bool,
    pub(super) is_whole: bool,
    bytes: Vec<u8>,
}

impl InputBlock {
    /// Returns the lines without their LF or CRLF, or else the whole file.
    pub fn records(&self) -> impl Iterator<Item = &[u8]> {
        let Self { is_whole, ref bytes, .. } = *self;
        let lines = if is_whole { bytes } else { bytes.strip_suffix(b"\n").unwrap_or(bytes) };
        let lines = lines.split(move |byte| !is_whole && *byte == b'\n');
        lines.map(move |line| line.strip_suffix(b"\r").filter(|_| !is_whole).unwrap_or(line))
    }
}

/// How the input is divided into records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Each line of a text is a record.
    Lines,
    /// Each text is a record.
    WholeText,
    /// Each file is a record, byte for byte.
    WholeBytes,
}

/// The blocks of the input, in order.
#[derive(Debug)]
pub struct Input(mpsc::Receiver<Result<InputBlock, LineError>>);

impl Input {
    /// Starts reading. The thread is never joined, because a read from stdin cannot be interrupted.
    pub fn open(files: Vec<PathBuf>, framing: Framing) -> Self {
        let (blocks, waiting) = mpsc::channel(BLOCKS_WAITING_MAX);
        std::thread::spawn(move || {
            if files.is_empty() {
                read(None, io::stdin().lock(), framing, &blocks);
            }
            for file in files {
                let opened = File::open(&file).and_then(|opened| {
                    // A directory can be opened but not read.
                    let is_directory = opened.metadata()?.is_dir();
                    if is_directory { Err(io::ErrorKind::IsADirectory.into()) } else { Ok(opened) }
                });
                let is_read = match opened {
                    Ok(opened) => read(Some(file.into()), opened, framing, &blocks),
                    Err(error) => {
                        let _ = blocks.blocking_send(Err(unreadable(Some(&file), &error)));
                        false
                    }
                };
                if !is_read {
                    return;
                }
            }
        });
        Self(waiting)
    }

    /// Returns the next block, or `None` at the end of the input.
    pub async fn next(&mut self) -> Option<Result<InputBlock, LineError>> {
        self.0.recv().await
    }
}

/// Reads one input to its end. Returns false after an error or if the receiver is gone.
fn read(
    file: Option<Arc<Path>>,
    input: impl Read,
    framing: Framing,
    blocks: &mpsc::Sender<Result<InputBlock, LineError>>,
) -> bool {
    let mut is_first = true;
    let send = |bytes: Vec<u8>| {
        let is_first = std::mem::replace(&mut is_first, false);
        let is_whole = framing != Framing::Lines;
        blocks
            .blocking_send(Ok(InputBlock { file: file.clone(), is_first, is_whole, bytes }))
            .is_ok()
    };
    let mut input = BufReader::new(input);
    let result = match framing {
        // The decoder waits for three bytes, which would delay a first line of one character.
        Framing::Lines
            if input.fill_buf().is_ok_and(|start| matches!(start, [b'\n'] | [_, b'\n'])) =>
        {
            read_lines(input, send)
        }
        Framing::Lines => read_lines(text_file::decoded(input), send),
        Framing::WholeText => read_whole(text_file::decoded(input), send),
        Framing::WholeBytes => read_whole(input, send),
    };
    match result {
        Ok(should_continue) => should_continue,
        Err(error) => {
            let _ = blocks.blocking_send(Err(unreadable(file.as_deref(), &error)));
            false
        }
    }
}

fn read_whole(input: impl Read, mut send: impl FnMut(Vec<u8>) -> bool) -> io::Result<bool> {
    let mut bytes = Vec::new();
    input.take(RECORD_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    check_size(&bytes)?;
    Ok(send(bytes))
}

/// Sends the available input immediately, up to the last newline.
fn read_lines(mut input: impl Read, mut send: impl FnMut(Vec<u8>) -> bool) -> io::Result<bool> {
    let mut rest: Vec<u8> = Vec::new();
    loop {
        let mut block = std::mem::take(&mut rest);
        let carried = block.len();
        block.resize(carried + BLOCK_BYTES, 0);
        let (_, free) = block.split_at_mut(carried);
        let read = match input.read(free) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            Ok(0) => {
                block.truncate(carried);
                return Ok(block.is_empty() || send(block));
            }
            read => read?,
        };
        block.truncate(carried + read);
        let (_, new) = block.split_at(carried);
        match new.iter().rposition(|byte| *byte == b'\n') {
            Some(last) => {
                rest = block.split_off(carried + last + 1);
                if !send(block) {
                    return Ok(false);
                }
            }
            None => rest = block,
        }
        check_size(&rest)?;
    }
}

fn check_size(record: &[u8]) -> io::Result<()> {
    if record.len() <= RECORD_BYTES_MAX {
        return Ok(());
    }
    Err(io::Error::other(
        "the record exceeds 1 GiB; without --whole, each line is a separate record",
    ))
}

fn unreadable(file: Option<&Path>, error: &io::Error) -> LineError {
    match file {
        Some(file) => {
            let hint = match error.kind() {
                io::ErrorKind::NotFound => {
                    "; arguments after the topic are file names, so pass record text on stdin"
                }
                _ => "",
            };
            LineError::Input(format!("cannot read {}: {error}{hint}", file.display()))
        }
        None => LineError::Input(format!("cannot read stdin: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that returns one piece per call.
    struct Pieces<'a>(std::slice::Iter<'a, &'a str>);

    impl Read for Pieces<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let Some(piece) = self.0.next() else { return Ok(0) };
            buffer[..piece.len()].copy_from_slice(piece.as_bytes());
            Ok(piece.len())
        }
    }

    #[test]
    fn only_lines_lose_their_ends() {
        let block = |is_whole| InputBlock {
            file: None,
            is_first: true,
            is_whole,
            bytes: b"a\r\n\nb\r\n".into(),
        };
        assert!(block(false).records().eq([&b"a"[..], b"", b"b"]));
        assert!(block(true).records().eq([b"a\r\n\nb\r\n"]));
    }

    #[test]
    fn sends_only_complete_lines() {
        let mut blocks = Vec::new();
        let pieces = ["a\nb", "c", "c\n", "d\ne\n", "f"];
        let send = |block| {
            blocks.push(String::from_utf8(block).unwrap());
            true
        };
        assert!(read_lines(Pieces(pieces.iter()), send).unwrap());
        assert_eq!(blocks, ["a\n", "bcc\n", "d\ne\n", "f"]);
    }
}
