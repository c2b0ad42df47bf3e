//! A TLS stream on top of the unbuffered API of rustls.
//!
//! Encryption and decryption use thread-local buffers. A connection holds memory only for partial records and for bytes
//! that the socket has not accepted, so an idle connection holds none.

pub mod handshake;
mod session;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;

use self::session::{Did, Opened, Outgoing, Session};

/// The plaintext that is encrypted per socket write: four full records.
const PLAIN_BYTES: usize = 64 << 10;

/// The buffer size for [`PLAIN_BYTES`] after encryption (up to 256 more bytes per record, RFC 8446, section 5.2), plus
/// protocol messages.
const WIRE_BYTES: usize = PLAIN_BYTES + (8 << 10);

/// The maximum record size (RFC 5246, section 6.2.3, which allows more than TLS 1.3).
const RECORD_BYTES_MAX: usize = (16 << 10) + 2048 + 5;

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch {
        plain: vec![0; PLAIN_BYTES],
        wire: vec![0; WIRE_BYTES],
    });
}

/// Thread-local buffers, which are never held across an await.
struct Scratch {
    plain: Vec<u8>,
    wire: Vec<u8>,
}

/// One TLS connection.
pub struct TlsStream {
    socket: TcpStream,
    session: Session,
    /// Received bytes that are not decrypted yet.
    received: BytesMut,
    /// Whether `received` may contain complete records, left over because the reader's buffer was full.
    has_records: bool,
    /// Plaintext that did not fit into the reader's buffer.
    opened: BytesMut,
    /// Ciphertext that the socket has not accepted yet.
    sealed: BytesMut,
    peer_has_ended: bool,
}

impl fmt::Debug for TlsStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsStream").field("socket", &self.socket).finish_non_exhaustive()
    }
}

impl TlsStream {
    fn new(socket: TcpStream, session: Session) -> Self {
        Self {
            socket,
            session,
            received: BytesMut::new(),
            has_records: false,
            opened: BytesMut::new(),
            sealed: BytesMut::new(),
            peer_has_ended: false,
        }
    }

    /// Returns the underlying socket.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Returns whether a read can make progress without the socket becoming readable.
    pub fn holds_input(&self) -> bool {
        self.has_records || self.peer_has_ended || !self.opened.is_empty()
    }

    /// Returns the number of encrypted bytes that are not written yet.
    pub fn waiting_bytes(&self) -> usize {
        self.sealed.len()
    }

    /// Reads decrypted bytes into `into`, like `AsyncRead::poll_read`.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let fitting = self.opened.len().min(into.remaining());
        into.put_slice(&self.opened.split_to(fitting));
        if fitting > 0 || into.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        self.opened = BytesMut::new();
        SCRATCH.with_borrow_mut(|scratch| self.poll_records(cx, into, &mut scratch.wire))
    }

    /// Reads from the socket until some plaintext is available.
    fn poll_records(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
        wire: &mut [u8],
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        while into.filled().len() == before && !self.peer_has_ended {
            let held = self.received.len();
            let mut end = held;
            if !self.has_records {
                let (_, free) = wire.split_at_mut(held);
                // Read at most one record more than fits after decryption.
                let len = free.len().min(into.remaining() + RECORD_BYTES_MAX);
                let mut more = ReadBuf::new(&mut free[..len]);
                ready!(Pin::new(&mut self.socket).poll_read(cx, &mut more))?;
                if more.filled().is_empty() {
                    return Poll::Ready(Ok(()));
                }
                end += more.filled().len();
            }
            wire[..held].copy_from_slice(&self.received);
            self.open(&mut wire[..end], into)?;
        }
        Poll::Ready(Ok(()))
    }

    /// Decrypts records while they fit, and handles protocol messages. The rest of `wire` is kept even after an error,
    /// because the session refers to it.
    fn open(&mut self, wire: &mut [u8], into: &mut ReadBuf<'_>) -> io::Result<()> {
        let (used, opened) = self.open_records(wire, into);
        let rest = wire.get(used..).unwrap_or_default();
        self.received = if rest.is_empty() { BytesMut::new() } else { BytesMut::from(rest) };
        opened
    }

    /// Returns the number of bytes consumed from `wire`.
    fn open_records(&mut self, wire: &mut [u8], into: &mut ReadBuf<'_>) -> (usize, io::Result<()>) {
        let mut used = 0;
        self.has_records = false;
        loop {
            let mut opened = Opened { into, rest: &mut self.opened };
            let rest = wire.get_mut(used..).unwrap_or_default();
            let step =
                self.session.step(rest, &mut opened, &mut self.sealed, Outgoing::Nothing, &mut []);
            used += step.used;
            match step.did {
                Ok(Did::Open) if into.remaining() == 0 || !self.opened.is_empty() => {
                    self.has_records = used < wire.len();
                    return (used, Ok(()));
                }
                Ok(Did::Open | Did::Queue | Did::Seal(_)) => {}
                Ok(Did::Nothing) => return (used, Ok(())),
                Ok(Did::End) => {
                    self.peer_has_ended = true;
                    return (used, Ok(()));
                }
                Err(error) => return (used, Err(error)),
            }
        }
    }

    /// Encrypts and writes the bytes that `fill` puts into a buffer, and returns their length. Call it only after
    /// [`TlsStream::flush`] has returned `true`.
    ///
    /// # Errors
    /// `fill`, the encryption or the write fails.
    pub fn send(&mut self, fill: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<usize> {
        SCRATCH.with_borrow_mut(|Scratch { plain, wire }| {
            let len = fill(plain)?;
            let data = plain.get(..len).unwrap_or_default();
            if !data.is_empty() {
                self.seal(Outgoing::Data(data), wire)?;
            }
            Ok(len)
        })
    }

    fn seal(&mut self, outgoing: Outgoing<'_>, wire: &mut [u8]) -> io::Result<()> {
        loop {
            let mut nowhere = ReadBuf::new(&mut []);
            let mut opened = Opened { into: &mut nowhere, rest: &mut self.opened };
            let Self { session, received, sealed, .. } = self;
            let step = session.step(received, &mut opened, sealed, outgoing, wire);
            self.received.advance(step.used);
            match step.did? {
                Did::Seal(len) => return self.write(wire.get(..len).unwrap_or_default()),
                Did::Open | Did::Queue => {}
                Did::Nothing | Did::End => return Err(io::ErrorKind::BrokenPipe.into()),
            }
        }
    }

    /// Writes encrypted bytes to the socket and buffers the rest.
    fn write(&mut self, wire: &[u8]) -> io::Result<()> {
        let mut taken = 0;
        while self.sealed.is_empty() && taken < wire.len() {
            match self.socket.try_write(&wire[taken..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => taken += written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.sealed.extend_from_slice(&wire[taken..]);
        Ok(())
    }

    /// Writes the buffered ciphertext. Returns `false` if the socket is full.
    ///
    /// # Errors
    /// The write fails.
    pub fn flush(&mut self) -> io::Result<bool> {
        while !self.sealed.is_empty() {
            match self.socket.try_write(&self.sealed) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => self.sealed.advance(written),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if self.sealed.capacity() > 0 {
            self.sealed = BytesMut::new();
        }
        Ok(true)
    }

    /// Sends `close_notify` or a pending fatal alert, without waiting for the socket.
    pub fn say_goodbye(&mut self) {
        let said =
            SCRATCH.with_borrow_mut(|scratch| self.seal(Outgoing::Goodbye, &mut scratch.wire));
        if let Err(error) = said.and(self.flush()) {
            tracing::trace!("Failed to send TLS close_notify: {error}");
        }
    }
}
