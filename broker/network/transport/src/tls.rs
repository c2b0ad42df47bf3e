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

use self::session::{Outgoing, PlaintextSink, Session, TlsAction};

/// The plaintext that is encrypted per socket write: five full records, so that a response with 64 KiB of records and
/// its headers takes one write.
const PLAIN_BYTES: usize = 80 << 10;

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
    decrypted: BytesMut,
    /// Ciphertext that the socket has not accepted yet.
    unsent: BytesMut,
    peer_has_closed: bool,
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
            decrypted: BytesMut::new(),
            unsent: BytesMut::new(),
            peer_has_closed: false,
        }
    }

    /// Returns the underlying socket.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Returns whether a read can make progress without the socket becoming readable.
    pub fn holds_input(&self) -> bool {
        self.has_records || self.peer_has_closed || !self.decrypted.is_empty()
    }

    /// Returns the number of encrypted bytes that are not written yet.
    pub fn waiting_bytes(&self) -> usize {
        self.unsent.len()
    }

    /// Reads decrypted bytes into `into`, like `AsyncRead::poll_read`.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let fitting = self.decrypted.len().min(into.remaining());
        into.put_slice(&self.decrypted.split_to(fitting));
        if fitting > 0 || into.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        self.decrypted = BytesMut::new();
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
        while into.filled().len() == before && !self.peer_has_closed {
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
            self.decrypt(&mut wire[..end], into)?;
        }
        Poll::Ready(Ok(()))
    }

    /// Decrypts records while they fit, and handles protocol messages. The rest of `wire` is kept even after an error,
    /// because the session refers to it.
    fn decrypt(&mut self, wire: &mut [u8], into: &mut ReadBuf<'_>) -> io::Result<()> {
        let (used, result) = self.decrypt_records(wire, into);
        let rest = wire.get(used..).unwrap_or_default();
        self.received = if rest.is_empty() { BytesMut::new() } else { BytesMut::from(rest) };
        result
    }

    /// Returns the number of bytes consumed from `wire`.
    fn decrypt_records(
        &mut self,
        wire: &mut [u8],
        into: &mut ReadBuf<'_>,
    ) -> (usize, io::Result<()>) {
        let mut used = 0;
        self.has_records = false;
        loop {
            let mut plaintext = PlaintextSink { into, rest: &mut self.decrypted };
            let rest = wire.get_mut(used..).unwrap_or_default();
            let step = self.session.step(
                rest,
                &mut plaintext,
                &mut self.unsent,
                Outgoing::Nothing,
                &mut [],
            );
            used += step.used;
            match step.action {
                Ok(TlsAction::Decrypted) if into.remaining() == 0 || !self.decrypted.is_empty() => {
                    self.has_records = used < wire.len();
                    return (used, Ok(()));
                }
                Ok(TlsAction::Decrypted | TlsAction::Queued | TlsAction::Encrypted(_)) => {}
                Ok(TlsAction::Blocked) => return (used, Ok(())),
                Ok(TlsAction::PeerClosed) => {
                    self.peer_has_closed = true;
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
                self.encrypt(Outgoing::Data(data), wire)?;
            }
            Ok(len)
        })
    }

    fn encrypt(&mut self, outgoing: Outgoing<'_>, wire: &mut [u8]) -> io::Result<()> {
        loop {
            let mut empty = ReadBuf::new(&mut []);
            let mut plaintext = PlaintextSink { into: &mut empty, rest: &mut self.decrypted };
            let Self { session, received, unsent: sealed, .. } = self;
            let step = session.step(received, &mut plaintext, sealed, outgoing, wire);
            self.received.advance(step.used);
            match step.action? {
                TlsAction::Encrypted(len) => {
                    return self.write(wire.get(..len).unwrap_or_default());
                }
                TlsAction::Decrypted | TlsAction::Queued => {}
                TlsAction::Blocked | TlsAction::PeerClosed => {
                    return Err(io::ErrorKind::BrokenPipe.into());
                }
            }
        }
    }

    /// Writes encrypted bytes to the socket and buffers the rest.
    fn write(&mut self, wire: &[u8]) -> io::Result<()> {
        let mut taken = 0;
        while self.unsent.is_empty() && taken < wire.len() {
            match self.socket.try_write(&wire[taken..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => taken += written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.unsent.extend_from_slice(&wire[taken..]);
        Ok(())
    }

    /// Writes the buffered ciphertext. Returns `false` if the socket is full.
    ///
    /// # Errors
    /// The write fails.
    pub fn flush(&mut self) -> io::Result<bool> {
        while !self.unsent.is_empty() {
            match self.socket.try_write(&self.unsent) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => self.unsent.advance(written),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if self.unsent.capacity() > 0 {
            self.unsent = BytesMut::new();
        }
        Ok(true)
    }

    /// Sends `close_notify` or a pending fatal alert, without waiting for the socket.
    pub fn send_close_notify(&mut self) {
        let result = SCRATCH
            .with_borrow_mut(|scratch| self.encrypt(Outgoing::CloseNotify, &mut scratch.wire));
        if let Err(error) = result.and(self.flush()) {
            tracing::trace!("Failed to send TLS close_notify: {error}");
        }
    }
}
