//! The client and server sides of the TLS handshake.
//!
//! An unauthenticated peer can use only bounded resources: no session is allocated before its first bytes, and both its
//! bytes and its time are limited. Time spent waiting for this node does not count, or a reconnect storm would never
//! end. A handshake costs as much as thousands of requests, so each listener runs only a few at a time and queues the
//! rest, which keeps established connections responsive.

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

/// The read size during the handshake. Most flights are smaller.
const READ_BYTES: usize = 4 << 10;

/// The maximum bytes from a peer during the handshake, enough for more than ten RSA-4096 certificates.
const SENT_BYTES_MAX: usize = 64 << 10;

/// How long to wait for a rejected peer to read the alert.
const PARTING_TIME: Duration = Duration::from_secs(1);

/// The reason why a TLS handshake failed.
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
    /// Holds a description for the operator.
    #[error("SSL handshake failed: {0}")]
    Refused(String),
    #[error(transparent)]
    Principal(#[from] NoPrincipal),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl HandshakeError {
    /// Returns whether the peer was rejected, as opposed to just disconnecting like a load balancer's health check.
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

/// Limits the concurrent handshakes of one listener.
#[derive(Debug)]
pub struct Handshakes(Semaphore);

impl Default for Handshakes {
    /// Allows handshakes to use half of the CPU cores.
    fn default() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self(Semaphore::new(processors.div_ceil(2)))
    }
}

impl Handshakes {
    /// Blocks all handshakes until the permit is dropped.
    #[cfg(test)]
    pub(super) fn take_all(&self) -> tokio::sync::SemaphorePermit<'_> {
        let all = u32::try_from(self.0.available_permits()).unwrap();
        self.0.try_acquire_many(all).unwrap()
    }
}

impl TlsStream {
    /// Performs the server handshake. The time spent waiting for the client is deducted from `auth_deadline`.
    ///
    /// # Errors
    /// The handshake fails or times out, or the client does not use TLS.
    pub async fn accept(
        socket: TcpStream,
        config: impl FnOnce() -> Arc<ServerConfig>,
        handshakes: &Handshakes,
        patience: &mut Patience,
    ) -> Result<Self, HandshakeError> {
        wait(patience, socket.readable()).await?;
        // Allocate the session only after the client has sent something.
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

    /// Performs the client handshake with a server whose certificate must match `name`.
    ///
    /// # Errors
    /// The handshake fails or times out.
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

    /// Returns the peer's certificate chain, which is empty if it sent none.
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
                // The semaphore is never closed. If it were, handshakes would merely be unlimited.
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

    /// Drains the socket so that the peer gets the alert. Closing with unread data would reset the connection and
    /// discard it.
    async fn part(&mut self) {
        let listen = async {
            self.socket.shutdown().await?;
            // Allocate on the heap, because an array would enlarge the future of every connection.
            let mut rest = vec![0; READ_BYTES];
            while self.socket.read(&mut rest).await? > 0 {}
            io::Result::Ok(())
        };
        // The peer may already have disconnected.
        let _ended = timeout(PARTING_TIME, listen).await;
    }

    /// Processes the received handshake bytes.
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
