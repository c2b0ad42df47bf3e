//! The beginning of an encrypted connection, at either end.
//!
//! A stranger can make us keep little and work little: nothing is kept before his first bytes come, what he
//! sends is bounded, and so is the time that we wait for him. Time that he waits for us does not count, or a
//! storm of clients that come back would never end. Handshakes cost as much as thousands of requests: of each
//! listener a few go on at once and the others wait in order, so that connections which are served go on.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_security::tls::{NoPrincipal, explain, hide_invalid_server_name};
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::TlsStream;
use super::session::Session;
use crate::foreign;
use crate::foreign::Foreign;
use crate::strangers::{PATIENCE, Patience};

/// A step of the handshake is read in pieces of this size: most are smaller.
const READ_BYTES: usize = 4 << 10;

/// What a peer may send before the handshake is over: more than ten certificates that were signed by RSA
/// keys of 4096 bits.
const SENT_BYTES_MAX: usize = 64 << 10;

/// How long a peer that is refused may take to hear of it.
const PARTING_TIME: Duration = Duration::from_secs(1);

/// Why there is no encrypted connection.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("{}", .0.advice())]
    Foreign(Foreign),
    #[error("the peer closed the connection during the TLS handshake")]
    Closed,
    #[error("the TLS handshake timed out after {} s", PATIENCE.as_secs())]
    Late,
    #[error("the TLS handshake is longer than {SENT_BYTES_MAX} bytes")]
    TooLong,
    /// In a sentence for the operator.
    #[error("SSL handshake failed: {0}")]
    Refused(String),
    #[error(transparent)]
    Principal(#[from] NoPrincipal),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl HandshakeError {
    /// Whether what the peer has done or shown is refused. Load balancers look whether somebody listens, and
    /// are gone: that is nothing.
    pub fn is_of_peer(&self) -> bool {
        match self {
            Self::Closed | Self::Io(_) => false,
            Self::Foreign(_)
            | Self::Late
            | Self::TooLong
            | Self::Principal(_)
            | Self::Refused(_) => true,
        }
    }
}

/// The handshakes of one listener that go on at once.
#[derive(Debug)]
pub struct Handshakes(Semaphore);

impl Default for Handshakes {
    /// Half of the processors, for the work of handshakes.
    fn default() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self(Semaphore::new(processors.div_ceil(2)))
    }
}

impl Handshakes {
    /// Has all that come wait until this is dropped.
    #[cfg(test)]
    pub(super) fn take_all(&self) -> tokio::sync::SemaphorePermit<'_> {
        let all = u32::try_from(self.0.available_permits()).unwrap();
        self.0.try_acquire_many(all).unwrap()
    }
}

impl TlsStream {
    /// Lets a client in. What he takes of `patience` he does not have for what comes next.
    pub async fn accept(
        socket: TcpStream,
        config: impl FnOnce() -> Arc<ServerConfig>,
        handshakes: &Handshakes,
        patience: &mut Patience,
    ) -> Result<Self, HandshakeError> {
        wait(patience, socket.readable()).await?;
        // What it costs to keep a session is spent on those who say something.
        let session = UnbufferedServerConnection::new(config()).map_err(io::Error::other)?;
        let mut stream = Self::new(socket, Session::Server(session));
        stream.receive(patience).await?;
        if let Some(foreign) = foreign::instead_of_tls(&stream.received) {
            if foreign == Foreign::Http {
                let _ = stream.socket.try_write(foreign::HTTP_ANSWER);
            }
            return Err(HandshakeError::Foreign(foreign));
        }
        stream.shake_hands(patience, Some(handshakes)).await?;
        Ok(stream)
    }

    /// Connects to a server that is to prove that it has this name.
    pub async fn connect(
        socket: TcpStream,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> Result<Self, HandshakeError> {
        let session = UnbufferedClientConnection::new(config, name).map_err(io::Error::other)?;
        let mut stream = Self::new(socket, Session::Client(session));
        stream.shake_hands(&mut Patience::default(), None).await?;
        Ok(stream)
    }

    /// The certificate that the peer has shown and those above it; empty if it showed none.
    pub fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        self.session.peer_certificates()
    }

    async fn shake_hands(
        &mut self,
        patience: &mut Patience,
        handshakes: Option<&Handshakes>,
    ) -> Result<(), HandshakeError> {
        let mut sent = self.received.len();
        loop {
            let went_on = {
                // It is never closed, and an error would let everybody in at once: no harm.
                let _turn = match handshakes {
                    Some(handshakes) => handshakes.0.acquire().await.ok(),
                    None => None,
                };
                self.go_on()
            };
            if let Err(error) = went_on {
                self.say_goodbye();
                self.part().await;
                return Err(refused(&error));
            }
            while !self.flush()? {
                wait(patience, self.socket.writable()).await?;
            }
            if !self.session.is_handshaking() {
                return Ok(());
            }
            if self.peer_has_ended {
                return Err(HandshakeError::Closed);
            }
            sent += self.receive(patience).await?;
            if sent > SENT_BYTES_MAX {
                return Err(HandshakeError::TooLong);
            }
        }
    }

    /// Lets the peer hear why: closing a socket from which not all was read takes back what was sent.
    async fn part(&mut self) {
        let listen = async {
            self.socket.shutdown().await?;
            // Not within the future, which every connection has to keep room for.
            let mut rest = vec![0; READ_BYTES];
            while self.socket.read(&mut rest).await? > 0 {}
            io::Result::Ok(())
        };
        // He may have gone already.
        let _ended = timeout(PARTING_TIME, listen).await;
    }

    /// Does what follows from what has come.
    fn go_on(&mut self) -> io::Result<()> {
        let mut received = std::mem::take(&mut self.received);
        if matches!(self.session, Session::Server(_)) {
            hide_invalid_server_name(&mut received);
        }
        self.open(&mut received, &mut ReadBuf::new(&mut []))
    }

    /// Waits for more bytes.
    async fn receive(&mut self, patience: &mut Patience) -> Result<usize, HandshakeError> {
        self.received.reserve(READ_BYTES);
        loop {
            wait(patience, self.socket.readable()).await?;
            match self.socket.try_read_buf(&mut self.received) {
                Ok(0) => return Err(HandshakeError::Closed),
                Ok(bytes) => return Ok(bytes),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

async fn wait(
    patience: &mut Patience,
    peer: impl Future<Output = io::Result<()>>,
) -> Result<(), HandshakeError> {
    Ok(patience.wait_for(peer).await.ok_or(HandshakeError::Late)??)
}

fn refused(error: &io::Error) -> HandshakeError {
    let of_tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    HandshakeError::Refused(of_tls.map_or_else(|| error.to_string(), explain))
}
