//! Reads files or stdin on a separate thread, in blocks of whole lines, so that records are sent while waiting for more
//! input. Reading stops as soon as a record is too large for its topic or for the memory.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node_common::logging::truncated;
use node_common::memory::memory_limit;
use node_common::text_file;
use protocol_codec::records::BuildError;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::LineError;
pub use super::limit::Destination;
use super::limit::RecordLimit;
use crate::producer::ProduceError;

/// The capacity of a pipe.
const BLOCK_BYTES: usize = 64 << 10;

/// The number of blocks that are buffered.
const BLOCKS_WAITING_MAX: usize = 8;

/// Only a longer record costs a request for the topic's limit. This is just below the default `max.message.bytes`.
const UNCHECKED_BYTES_MAX: usize = 1 << 20;

/// The most input for one record, whatever the topic allows.
const INPUT_BYTES_MAX: usize = 1 << 30;

/// How often a record can be in memory at once: as input, in its batch, and compressed or in a request.
const COPIES: u64 = 3;

/// The byte order mark of little-endian UTF-32, which the decoder would take for that of UTF-16.
const UTF32_MARK: &[u8] = b"\xff\xfe\0\0";

const ONLY_CR: &str = "the lines end with CR, so they would become one record; save the file with LF or CRLF \
     line ends, or pass --whole to send it as one record";

/// Whole lines, or a whole file.
#[derive(Debug)]
pub struct InputBlock {
    /// `None` for stdin.
    file: Option<Arc<Path>>,
    first_line: u64,
    pub(super) is_whole: bool,
    /// The topic's limit, if a long record has made it known.
    pub(super) limit: Option<RecordLimit>,
    bytes: Vec<u8>,
    /// The reader waits until this is dropped, so that long records do not accumulate.
    in_use: Option<oneshot::Sender<()>>,
}

impl InputBlock {
    /// Returns the lines without their LF or CRLF, or else the whole file, each with its line number.
    pub fn records(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let Self { is_whole, ref bytes, .. } = *self;
        let lines = if is_whole { bytes } else { bytes.strip_suffix(b"\n").unwrap_or(bytes) };
        let lines = lines.split(move |byte| !is_whole && *byte == b'\n');
        let lines =
            lines.map(move |line| line.strip_suffix(b"\r").filter(|_| !is_whole).unwrap_or(line));
        (self.first_line..).zip(lines)
    }

    /// Returns the error for the record in `line`, which names its position.
    pub fn invalid(&self, line: u64, reason: &str) -> LineError {
        // The reason may quote the input.
        let reason = truncated(reason);
        LineError::Input(match (self.file.as_deref().map(Path::display), self.is_whole) {
            (Some(file), true) => format!("{file}: {reason}"),
            (Some(file), false) => format!("{file}, line {line}: {reason}"),
            (None, true) => format!("stdin: {reason}"),
            (None, false) => format!("line {line}: {reason}"),
        })
    }

    /// Returns the error for a record that the producer did not accept. It names `line` only if that is the cause.
    pub fn unsent(&self, line: u64, error: ProduceError) -> LineError {
        match error {
            ProduceError::Build(BuildError::OutOfMemory) => self.out_of_memory(line),
            other => other.into(),
        }
    }

    fn out_of_memory(&self, line: u64) -> LineError {
        self.invalid(line, &BuildError::OutOfMemory.to_string())
    }

    /// Returns whether the block is all of a text whose lines end with CR. Other control characters mean binary data.
    fn has_only_cr(&self) -> bool {
        let is_text = |byte: &u8| !byte.is_ascii_control() || matches!(byte, b'\r' | b'\t');
        !self.is_whole
            && self.first_line == 1
            && self.bytes.iter().all(is_text)
            && self.bytes.trim_ascii_end().contains(&b'\r')
    }
}

/// How the input is divided into records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Each line of a text is a record.
    Lines,
    /// Like `Lines`, but a CR alone also ends a line, as in Kafka's console producer.
    KafkaLines,
    /// Each text is a record.
    WholeText,
    /// Each file is a record, byte for byte.
    WholeBytes,
}

/// The blocks of the input, in order.
#[derive(Debug)]
pub struct Input(mpsc::Receiver<Result<InputBlock, LineError>>);

impl Input {
    /// Starts reading. The thread is never joined, because a read from stdin cannot be interrupted. The input for a
    /// record may be `expansion` times as large as the limit of `destination`.
    pub fn open(
        files: Vec<PathBuf>,
        framing: Framing,
        destination: Destination,
        expansion: usize,
    ) -> Self {
        let (blocks, waiting) = mpsc::channel(BLOCKS_WAITING_MAX);
        let runtime = Handle::current();
        std::thread::spawn(move || {
            // The runtime may shut down meanwhile. That cancels a task, but a future on this thread would panic.
            let look_up = || {
                let task = runtime.spawn(destination.clone().limit());
                runtime.block_on(task).unwrap_or(RecordLimit::ASSUMED)
            };
            let send = |mut block: InputBlock| {
                let is_long = block.bytes.len() > UNCHECKED_BYTES_MAX;
                let (in_use, dropped) = is_long.then(oneshot::channel).unzip();
                block.in_use = in_use;
                let is_sent = blocks.blocking_send(Ok(block)).is_ok();
                if let Some(dropped) = dropped {
                    let _ = dropped.blocking_recv();
                }
                is_sent
            };
            let mut reader = Reader {
                framing,
                expansion,
                fitting_bytes_max: usize::try_from(memory_limit() / COPIES).unwrap_or(usize::MAX),
                limit: None,
                looked_up: false,
                look_up: &look_up,
                send: &send,
            };
            if let Err(error) = reader.read_all(files) {
                let _ = blocks.blocking_send(Err(error));
            }
        });
        Self(waiting)
    }

    /// Returns the next block, or `None` at the end of the input. Drop the previous block first.
    pub async fn next(&mut self) -> Option<Result<InputBlock, LineError>> {
        self.0.recv().await
    }
}

/// Divides the input into blocks. Its methods return false if the receiver is gone.
struct Reader<'a> {
    framing: Framing,
    expansion: usize,
    /// The most input for one record that the memory can hold. Beyond the limit of a container, allocations succeed and
    /// the kernel kills the process.
    fitting_bytes_max: usize,
    /// The last result of `look_up`.
    limit: Option<RecordLimit>,
    /// Whether `limit` was read for the unfinished record.
    looked_up: bool,
    look_up: &'a dyn Fn() -> RecordLimit,
    send: &'a dyn Fn(InputBlock) -> bool,
}

impl Reader<'_> {
    fn read_all(&mut self, files: Vec<PathBuf>) -> Result<bool, LineError> {
        if files.is_empty() {
            return self.read(None, &mut io::stdin().lock());
        }
        for file in files {
            let mut opened = File::open(&file).map_err(|error| unreadable(Some(&file), &error))?;
            if !self.read(Some(file.into()), &mut opened)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads one file, or stdin, to its end.
    fn read(&mut self, file: Option<Arc<Path>>, input: &mut dyn Read) -> Result<bool, LineError> {
        let is_whole = matches!(self.framing, Framing::WholeText | Framing::WholeBytes);
        let block = InputBlock {
            file,
            first_line: 1,
            is_whole,
            limit: None,
            bytes: Vec::new(),
            in_use: None,
        };
        if self.framing == Framing::WholeBytes {
            return self.read_blocks(block, input);
        }
        let mut input = BufReader::new(input);
        match input.fill_buf().map_err(|error| unreadable(block.file.as_deref(), &error))? {
            // A terminal reports the end of the input only once.
            [] => self.read_blocks(block, &mut io::empty()),
            // The decoder waits for three bytes, which would delay a first line of one character.
            [b'\n'] | [_, b'\n'] => self.read_blocks(block, &mut input),
            start if start.starts_with(UTF32_MARK) => {
                Err(block.invalid(1, "the text is UTF-32; save the file as UTF-8"))
            }
            _ => self.read_blocks(block, &mut text_file::decoded(input)),
        }
    }

    /// Sends the available input immediately, up to the last newline. `block` keeps the unfinished record.
    fn read_blocks(
        &mut self,
        mut block: InputBlock,
        input: &mut dyn Read,
    ) -> Result<bool, LineError> {
        let mut follows_cr = false;
        loop {
            let carried = block.bytes.len();
            if carried > self.fitting_bytes_max || self.reserve(&mut block.bytes).is_err() {
                return Err(block.out_of_memory(block.first_line));
            }
            let read = append(&mut block.bytes, input);
            if read.map_err(|error| unreadable(block.file.as_deref(), &error))? == 0 {
                break;
            }
            if self.framing == Framing::KafkaLines {
                replace_cr(&mut block.bytes, carried, &mut follows_cr);
            }
            let (_, new) = block.bytes.split_at(carried);
            if !block.is_whole
                && let Some(last) = new.iter().rposition(|byte| *byte == b'\n')
            {
                let rest = InputBlock {
                    file: block.file.clone(),
                    first_line: block.first_line + count_newlines(new),
                    bytes: block.bytes.split_off(carried + last + 1),
                    in_use: None,
                    ..block
                };
                if !(self.send)(std::mem::replace(&mut block, rest)) {
                    return Ok(false);
                }
            }
            if let Err(reason) = self.check_size(block.bytes.len()) {
                let reason = if block.has_only_cr() { ONLY_CR } else { &reason };
                return Err(block.invalid(block.first_line, reason));
            }
            block.limit = self.limit;
        }
        if block.has_only_cr() {
            return Err(block.invalid(1, ONLY_CR));
        }
        Ok((block.bytes.is_empty() && !block.is_whole) || (self.send)(block))
    }

    /// Returns the most input for one record that is known to be acceptable.
    fn input_bytes_max(&self) -> usize {
        let bytes_max = |limit: RecordLimit| limit.bytes.saturating_mul(self.expansion);
        self.limit.map_or(UNCHECKED_BYTES_MAX, bytes_max).min(INPUT_BYTES_MAX)
    }

    /// Checks the length of an unfinished record.
    fn check_size(&mut self, length: usize) -> Result<(), String> {
        if length <= self.limit.map_or(0, |limit| limit.bytes).max(UNCHECKED_BYTES_MAX) {
            self.looked_up = false;
            return Ok(());
        }
        if length > INPUT_BYTES_MAX {
            return Err("the input for one record exceeds 1 GiB; split the record".to_owned());
        }
        // A known limit is read again, because it may have been raised since.
        let limit = self.limit.filter(|_| self.looked_up).unwrap_or_else(self.look_up);
        self.limit = Some(limit);
        self.looked_up = true;
        if length <= self.input_bytes_max() { Ok(()) } else { Err(limit.refusal()) }
    }

    /// Makes room for one read. The capacity doubles, but its last step ends at the limit instead of up to twice that.
    fn reserve(&self, bytes: &mut Vec<u8>) -> io::Result<()> {
        let length = bytes.len();
        if bytes.capacity() - length >= BLOCK_BYTES {
            return Ok(());
        }
        let remaining = self.input_bytes_max().min(self.fitting_bytes_max).saturating_sub(length);
        let growth = if remaining / 3 < length { remaining } else { length };
        Ok(bytes.try_reserve_exact(growth + BLOCK_BYTES)?)
    }
}

/// Appends the bytes of one read and returns their number.
fn append(bytes: &mut Vec<u8>, input: &mut dyn Read) -> io::Result<usize> {
    let length = bytes.len();
    bytes.resize(length + BLOCK_BYTES, 0);
    loop {
        match input.read(bytes.split_at_mut(length).1) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            read => return read.inspect(|read| bytes.truncate(length + read)),
        }
    }
}

/// Replaces each CR and CRLF from `start` on with LF. `follows_cr` joins a CRLF that spans two calls.
fn replace_cr(bytes: &mut Vec<u8>, start: usize, follows_cr: &mut bool) {
    if !*follows_cr && !bytes.split_at(start).1.contains(&b'\r') {
        return;
    }
    for byte in bytes.split_off(start) {
        if !(*follows_cr && byte == b'\n') {
            bytes.push(if byte == b'\r' { b'\n' } else { byte });
        }
        *follows_cr = byte == b'\r';
    }
}

fn count_newlines(bytes: &[u8]) -> u64 {
    // A sum that fits in a byte lets the compiler compare a whole vector register at once.
    let add = |count: u8, byte: &u8| count.wrapping_add(u8::from(*byte == b'\n'));
    bytes.chunks(128).map(|chunk| u64::from(chunk.iter().fold(0, add))).sum()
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
    use std::cell::RefCell;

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

    /// Returns each block as the numbers and texts of its records.
    fn blocks(framing: Framing, pieces: &[&str]) -> Vec<String> {
        let blocks = RefCell::new(Vec::new());
        let send = |block: InputBlock| {
            let records = block.records();
            let records = records.map(|(line, text)| format!("{line}={}", text.escape_ascii()));
            blocks.borrow_mut().push(records.collect::<Vec<_>>().join(" "));
            true
        };
        let look_up = || -> RecordLimit { panic!("short records need no request") };
        let mut reader = Reader {
            framing,
            expansion: 1,
            fitting_bytes_max: usize::MAX,
            limit: None,
            looked_up: false,
            look_up: &look_up,
            send: &send,
        };
        assert!(reader.read(None, &mut Pieces(pieces.iter())).unwrap());
        blocks.into_inner()
    }

    #[test]
    fn only_lines_lose_their_ends() {
        assert_eq!(blocks(Framing::Lines, &["a\n", "\nb\r\n"]), ["1=a", "2= 3=b"]);
        assert_eq!(blocks(Framing::WholeBytes, &["a\r\n", "\nb\r\n"]), [r"1=a\r\n\nb\r\n"]);
    }

    #[test]
    fn sends_only_complete_lines() {
        let pieces = ["a\nb", "c", "c\n", "d\ne\n", "f"];
        assert_eq!(blocks(Framing::Lines, &pieces), ["1=a", "2=bcc", "3=d 4=e", "5=f"]);
    }

    #[test]
    fn empty_input_is_a_record_only_as_a_whole() {
        assert!(blocks(Framing::Lines, &[]).is_empty());
        assert_eq!(blocks(Framing::WholeText, &[]), ["1="]);
        assert_eq!(blocks(Framing::WholeBytes, &[]), ["1="]);
    }

    #[test]
    fn a_crlf_that_spans_two_reads_ends_one_line() {
        let pieces = ["ab\r", "\n", "c\r\rd\r\n", "\ne"];
        assert_eq!(blocks(Framing::KafkaLines, &pieces), ["1=ab", "2=c 3= 4=d", "5=", "6=e"]);
    }

    #[test]
    fn refuses_only_a_record_that_the_memory_cannot_hold() {
        let mut reader = Reader {
            framing: Framing::Lines,
            expansion: 1,
            fitting_bytes_max: 2 << 20,
            limit: None,
            looked_up: false,
            look_up: &|| RecordLimit::ASSUMED,
            send: &|_| true,
        };
        let lines = ("x".repeat(2 << 20) + "\n").repeat(2);
        assert!(reader.read(None, &mut lines.as_bytes()).unwrap());
        let error = reader.read(None, &mut lines.as_bytes().chain(io::repeat(b'x'))).unwrap_err();
        assert!(error.to_string().starts_with("line 3: the record does not fit"), "{error}");
    }
}
