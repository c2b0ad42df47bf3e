//! The ordered queue of unsent response data, in memory and in files.
//!
//! Data in memory is sent with one vectored write, and a large file region with `sendfile`. Consecutive small regions
//! and their headers are gathered in a buffer of the thread and sent together. With TLS, everything is copied into full
//! TLS records instead. [`Output::try_write`] selects the method. In each case, data that is not in the page cache is
//! read in a long call (see [`storage_fs::fs::watch`]), which does not block the worker's other tasks. If its log directory
//! has too many readers, the output first waits for its turn.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;

use bytes::{Bytes, BytesMut};
use storage_fs::fs::{self, FileRegion};
use storage_fs::platform;
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::budget::{MemoryBudget, Reservation};
use super::processing::Charge;
use super::tls::TlsStream;
use crate::stream::Transport;

/// Responses up to this size are coalesced into one buffer.
const COPIED_BYTES_MAX: usize = 4 << 10;

/// File regions up to this size are copied, which is as fast as `sendfile` and saves two system calls.
const READ_REGION_BYTES_MAX: usize = 32 << 10;

/// The limit per `sendfile` call, so that one reader cannot monopolize a worker thread.
const SENDFILE_BYTES_MAX: usize = 512 << 10;

/// The bytes to encrypt before yielding. This takes about as long as the largest `sendfile` call.
const ENCRYPTED_BYTES_MAX: usize = 128 << 10;

/// The read size for files that do not support `sendfile`.
const READ_STEP_BYTES: usize = 128 << 10;

/// The maximum number of slices in one vectored write.
const SLICES_MAX: usize = 64;

/// The limit for the bytes that are gathered for one write. A slow reader keeps at most this many of them in memory.
const GATHERED_BYTES_MAX: usize = 256 << 10;

/// This many unsent bytes are not charged to the budget, so that ordinary responses are sent even if it is exhausted.
const UNCHARGED_BYTES_MAX: usize = 64 << 10;

/// The initial capacity of the coalescing buffer.
const TAIL_BYTES: usize = 4 << 10;

thread_local! {
    /// The buffer of [`Output::send_gathered`].
    static GATHERED: RefCell<Vec<u8>> = RefCell::new(vec![0; GATHERED_BYTES_MAX]);
}

/// The unsent data of one connection.
#[derive(Debug, Default)]
pub struct Output {
    /// Whether the peer is a node. Its regions wait for no turn, because producers wait for its acknowledgements.
    pub is_for_node: bool,
    pieces: VecDeque<Piece>,
    tail: BytesMut,
    bytes: usize,
    /// Encrypted bytes that are buffered in the transport.
    encrypted: usize,
    /// The number of bytes at the start of the first piece that are known to be in the page cache.
    prefetched: usize,
    /// Whether the first piece has waited for its turn at the disk, and has not been read since.
    has_turn: bool,
    /// Response bytes that are not charged to the budget yet.
    uncharged: usize,
    /// The budget reservations for the unsent data.
    reservations: Vec<Reservation>,
    /// Whether an unsent response did not fit into the budget.
    is_overdrawn: bool,
    /// The parts of the processing budget that are held for responses that did not fit into the memory budget.
    charges: Vec<Charge>,
}

#[derive(Debug)]
enum Piece {
    Memory(Bytes),
    Region(FileRegion),
}

impl Piece {
    fn bytes(&self) -> usize {
        match self {
            Piece::Memory(bytes) => bytes.len(),
            Piece::Region(region) => region.len,
        }
    }

    /// Returns whether the next write of this piece would be a cold read of a saturated log directory.
    fn needs_turn(&self) -> bool {
        matches!(self, Piece::Region(region) if region.needs_turn(SENDFILE_BYTES_MAX))
    }

    #[cfg(test)]
    fn memory_bytes(&self) -> usize {
        match self {
            Piece::Memory(bytes) => bytes.len(),
            Piece::Region(_) => 0,
        }
    }
}

impl Output {
    /// Returns whether everything has been written.
    pub fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    /// Returns the number of unsent bytes, including those in files.
    pub fn bytes(&self) -> usize {
        self.bytes + self.encrypted
    }

    /// Charges a response to the budget until all output is written. Returns `false` if the budget is exhausted and
    /// earlier responses are unsent. A client that has read everything always gets its next response.
    pub fn charge(&mut self, bytes: usize, budget: &MemoryBudget) -> bool {
        self.uncharged += bytes;
        if self.uncharged <= UNCHARGED_BYTES_MAX {
            return true;
        }
        let reservation = budget.try_reserve(std::mem::take(&mut self.uncharged));
        let is_charged = reservation.is_some();
        self.is_overdrawn |= !is_charged;
        self.reservations.extend(reservation);
        is_charged || self.is_empty()
    }

    /// Returns whether the response of `bytes` that was just passed to [`Output::charge`] is large and did not fit.
    pub fn exceeds_budget(&self, bytes: usize) -> bool {
        self.is_overdrawn && bytes > UNCHARGED_BYTES_MAX
    }

    /// Keeps a part of the processing budget until all output is written.
    pub fn keep_charge(&mut self, charge: Charge) {
        self.charges.push(charge);
    }

    /// Returns whether the unsent data holds or exceeds a part of the memory budget.
    pub fn holds_memory(&self) -> bool {
        self.is_overdrawn || !self.reservations.is_empty()
    }

    /// Appends bytes from memory.
    pub fn push(&mut self, bytes: Bytes) {
        self.bytes += bytes.len();
        if bytes.len() <= COPIED_BYTES_MAX {
            if self.tail.capacity() == 0 {
                self.tail.reserve(TAIL_BYTES);
            }
            self.tail.extend_from_slice(&bytes);
        } else {
            self.close_tail();
            self.pieces.push_back(Piece::Memory(bytes));
        }
    }

    /// Appends a file region, which is read when it is written.
    pub fn push_region(&mut self, region: FileRegion) {
        if region.len > 0 {
            self.bytes += region.len;
            self.close_tail();
            self.pieces.push_back(Piece::Region(region));
        }
    }

    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            self.pieces.push_back(Piece::Memory(self.tail.split().freeze()));
        }
    }

    /// Writes until the queue is empty, the socket is full, or the task should yield.
    ///
    /// # Errors
    /// A socket write or a file read fails.
    pub fn try_write(&mut self, transport: &mut Transport) -> io::Result<WriteStatus> {
        self.close_tail();
        match transport {
            Transport::Plain(socket) => self.try_send(socket),
            Transport::Tls(tls) => self.try_encrypt(tls),
        }
    }

    /// Writes everything, without a timeout.
    ///
    /// # Errors
    /// A socket write or a file read fails.
    pub async fn write_all(&mut self, transport: &mut Transport) -> io::Result<()> {
        loop {
            match self.try_write(transport)? {
                WriteStatus::All => return Ok(()),
                WriteStatus::Yield => self.wait_for_turn().await,
                WriteStatus::Full => transport.writable().await?,
            }
        }
    }

    /// Waits after [`WriteStatus::Yield`]: for the log directory if that is necessary, and otherwise for the other tasks.
    pub async fn wait_for_turn(&mut self) {
        if let Some(piece @ Piece::Region(region)) = self.pieces.front()
            && !self.is_for_node
            && piece.needs_turn()
            && let Some(watch) = region.file.watch()
        {
            watch.wait_for_turn().await;
            self.has_turn = true;
        } else {
            tokio::task::yield_now().await;
        }
    }

    /// Returns whether the first piece must wait before it is read. Otherwise the caller must read it.
    fn lacks_turn(&mut self) -> bool {
        !std::mem::take(&mut self.has_turn)
            && !self.is_for_node
            && self.prefetched == 0
            && self.pieces.front().is_some_and(Piece::needs_turn)
    }

    fn try_encrypt(&mut self, tls: &mut TlsStream) -> io::Result<WriteStatus> {
        let mut bytes = 0;
        loop {
            let is_flushed = tls.flush()?;
            self.encrypted = tls.waiting_bytes();
            if !is_flushed {
                return Ok(WriteStatus::Full);
            }
            if self.pieces.is_empty() {
                self.all_written();
                return Ok(WriteStatus::All);
            }
            if bytes >= ENCRYPTED_BYTES_MAX || self.lacks_turn() {
                return Ok(WriteStatus::Yield);
            }
            bytes += tls.send(|buffer| self.fill(buffer))?;
        }
    }

    /// Moves as many of the next bytes as fit into `buffer`. It stops at a later piece that must wait for its turn.
    fn fill(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while let (Some(piece), free @ [_, ..]) = (self.pieces.front(), &mut buffer[filled..]) {
            if filled > 0 && piece.needs_turn() {
                break;
            }
            let len = free.len().min(piece.bytes());
            let free = &mut free[..len];
            match piece {
                Piece::Memory(bytes) => free.copy_from_slice(&bytes[..len]),
                Piece::Region(region) => region.read(free)?,
            }
            filled += len;
            self.advance(len);
        }
        Ok(filled)
    }

    fn all_written(&mut self) {
        self.uncharged = 0;
        self.reservations.clear();
        self.charges.clear();
        self.is_overdrawn = false;
        self.release_idle_memory();
    }

    fn try_send(&mut self, stream: &TcpStream) -> io::Result<WriteStatus> {
        let mut file_bytes = 0;
        loop {
            if self.lacks_turn() {
                return Ok(WriteStatus::Yield);
            }
            if let Some(len) = self.bytes_to_gather() {
                if file_bytes >= SENDFILE_BYTES_MAX {
                    return Ok(WriteStatus::Yield);
                }
                if self.send_gathered(stream, len)? == 0 {
                    return Ok(WriteStatus::Full);
                }
                file_bytes += len;
                continue;
            }
            let written = match self.pieces.front() {
                None => {
                    self.all_written();
                    return Ok(WriteStatus::All);
                }
                Some(Piece::Memory(_)) => self.try_write_memory(stream),
                Some(Piece::Region(_)) if file_bytes >= SENDFILE_BYTES_MAX => {
                    return Ok(WriteStatus::Yield);
                }
                Some(Piece::Region(region)) => {
                    let sent = send_region(stream, region, &mut self.prefetched);
                    file_bytes += sent.as_ref().copied().unwrap_or(0);
                    sent
                }
            };
            match written {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => self.advance(written),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(WriteStatus::Full);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the size of the small pieces at the front that fit into one write, or `None` if none is a file region.
    fn bytes_to_gather(&self) -> Option<usize> {
        let mut len = 0;
        let mut has_region = false;
        for piece in &self.pieces {
            if piece.bytes() > READ_REGION_BYTES_MAX || len + piece.bytes() > GATHERED_BYTES_MAX {
                break;
            }
            len += piece.bytes();
            has_region |= matches!(piece, Piece::Region(_));
        }
        // A range that `sendfile` has begun is also completed by it.
        (has_region && self.prefetched == 0).then_some(len)
    }

    /// Sends up to `len` bytes with one system call, and returns how many the socket has accepted. The rest stays
    /// in memory, so no file is read twice.
    fn send_gathered(&mut self, stream: &TcpStream, len: usize) -> io::Result<usize> {
        GATHERED.with_borrow_mut(|buffer| {
            let len = self.fill(&mut buffer[..len])?;
            let buffer = &buffer[..len];
            let sent = match send_memory(stream, &[IoSlice::new(buffer)], !self.pieces.is_empty()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
                sent => sent?,
            };
            if sent < len {
                self.bytes += len - sent;
                self.pieces.push_front(Piece::Memory(Bytes::copy_from_slice(&buffer[sent..])));
            }
            Ok(sent)
        })
    }

    fn try_write_memory(&self, stream: &TcpStream) -> io::Result<usize> {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let mut count = 0;
        for (slice, piece) in slices.iter_mut().zip(&self.pieces) {
            let Piece::Memory(bytes) = piece else { break };
            *slice = IoSlice::new(bytes);
            count += 1;
        }
        send_memory(stream, &slices[..count], count < self.pieces.len())
    }

    fn advance(&mut self, mut written: usize) {
        self.bytes -= written;
        while written > 0 {
            let Some(front) = self.pieces.front_mut() else { return };
            let len = front.bytes();
            if written >= len {
                written -= len;
                self.pieces.pop_front();
                continue;
            }
            match front {
                Piece::Memory(bytes) => *bytes = bytes.slice(written..),
                Piece::Region(region) => {
                    region.position += written as u64;
                    region.len -= written;
                }
            }
            return;
        }
    }

    /// Reclaims or shrinks the buffers after everything has been written.
    fn release_idle_memory(&mut self) {
        if !self.tail.try_reclaim(TAIL_BYTES) || self.tail.capacity() > 4 * TAIL_BYTES {
            self.tail = BytesMut::new();
        }
        if self.pieces.capacity() > SLICES_MAX {
            self.pieces.shrink_to(SLICES_MAX);
        }
    }

    /// Frees all memory of an idle connection.
    pub fn release(&mut self) {
        if self.is_empty() {
            *self = Self::default();
        }
    }
}

/// The result of [`Output::try_write`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteStatus {
    All,
    /// The socket's send buffer is full.
    Full,
    /// The task has written enough for now, or the disk is busy. Call [`Output::wait_for_turn`].
    Yield,
}

/// Writes `parts` with one system call. `has_more` is whether another write follows at once.
fn send_memory(stream: &TcpStream, parts: &[IoSlice<'_>], has_more: bool) -> io::Result<usize> {
    match parts {
        // A header shares its TCP segment with the records that follow, which saves the client a wakeup.
        _ if has_more => {
            stream.try_io(Interest::WRITABLE, || platform::send_more(stream.as_fd(), parts))
        }
        [one] => stream.try_write(one),
        several => stream.try_write_vectored(several),
    }
}

/// Sends the start of `region`, and updates `prefetched`, the number of its leading bytes that are known to be cached.
fn send_region(
    stream: &TcpStream,
    region: &FileRegion,
    prefetched: &mut usize,
) -> io::Result<usize> {
    let Some(file) = region.file.as_fd().filter(|_| !platform::is_portable()) else {
        return send_by_reading(stream, region);
    };
    if *prefetched == 0 {
        let len = region.len.min(SENDFILE_BYTES_MAX);
        region.prefetch(len)?;
        *prefetched = len;
    }
    let len = *prefetched;
    let sent = stream.try_io(Interest::WRITABLE, || {
        let send = || platform::send_file(stream.as_fd(), file, region.position, len);
        match region.file.watch() {
            Some(watch) => watch.call(fs::watch::Latency::Short, send),
            None => send(),
        }
    });
    if sent
        .as_ref()
        .is_err_and(|it| fs::is_bad_block(it) || it.kind() == io::ErrorKind::NotSeekable)
    {
        // The log learns of a bad block only from its own reads, and only they explain that a file was revoked.
        fs::read_exact_at(&*region.file, &mut [0], region.position)?;
    }
    let sent = sent?;
    if sent == 0 {
        // The file is shorter than its index indicates, so the response cannot be completed.
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    *prefetched -= sent;
    Ok(sent)
}

fn send_by_reading(stream: &TcpStream, region: &FileRegion) -> io::Result<usize> {
    let mut buffer = vec![0; region.len.min(READ_STEP_BYTES)];
    region.read(&mut buffer)?;
    stream.try_write(&buffer)
}

#[cfg(test)]
mod tests;
