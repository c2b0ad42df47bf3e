//! A plaintext or TLS socket. Reading is the same for both. [`super::output`] implements writing.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, Interest, ReadBuf};
use tokio::net::TcpStream;

use super::tls::TlsStream;

/// The socket of one connection.
#[derive(Debug)]
pub enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream>),
}

impl Transport {
    /// Returns the underlying socket.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => tls.socket(),
        }
    }

    /// Polls for readability, including plaintext that is already buffered.
    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.holds_input() { Poll::Ready(Ok(())) } else { self.socket().poll_read_ready(cx) }
    }

    /// Waits until a read may make progress.
    ///
    /// # Errors
    /// The socket fails.
    pub async fn readable(&self) -> io::Result<()> {
        if self.holds_input() { Ok(()) } else { self.socket().readable().await }
    }

    /// Waits until the peer closes the connection, even if there is unread data.
    ///
    /// # Errors
    /// The socket fails.
    pub async fn closed(&self) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if !storage_fs::platform::is_portable() {
            // This interest also matches TCP urgent data, which Kafka clients never send.
            return self.socket().ready(Interest::PRIORITY).await.map(drop);
        }
        // Unread data keeps the socket readable, so the portable path has to poll.
        while !self.socket().ready(Interest::READABLE).await?.is_read_closed() {
            Box::pin(tokio::time::sleep(std::time::Duration::from_millis(100))).await;
        }
        Ok(())
    }

    /// Waits until the socket is writable.
    ///
    /// # Errors
    /// The socket fails.
    pub async fn writable(&self) -> io::Result<()> {
        self.socket().writable().await
    }

    fn holds_input(&self) -> bool {
        matches!(self, Self::Tls(tls) if tls.holds_input())
    }

    /// Sends `close_notify` if the connection uses TLS.
    pub fn send_close_notify(&mut self) {
        if let Self::Tls(tls) = self {
            tls.send_close_notify();
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, into),
            Self::Tls(tls) => tls.poll_read(cx, into),
        }
    }
}
