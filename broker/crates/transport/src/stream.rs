//! The socket of a connection, plain or encrypted. What comes is read the same way from both; how answers
//! leave is decided in [`super::output`], and nowhere else.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, Interest, ReadBuf};
use tokio::net::TcpStream;

use super::tls::TlsStream;

/// One connection's way to its peer.
#[derive(Debug)]
pub enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream>),
}

impl Transport {
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => tls.socket(),
        }
    }

    /// Whether there may be something to read, also what was decrypted earlier and had no room.
    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.holds_input() { Poll::Ready(Ok(())) } else { self.socket().poll_read_ready(cx) }
    }

    /// Waits until there may be something to read.
    pub async fn readable(&self) -> io::Result<()> {
        if self.holds_input() { Ok(()) } else { self.socket().readable().await }
    }

    /// Waits until the peer has closed the connection, also while what it sent before is not read.
    pub async fn closed(&self) -> io::Result<()> {
        // Urgent data, which this asks for besides, is nothing that a client of ours sends.
        self.socket().ready(Interest::PRIORITY).await.map(drop)
    }

    pub async fn writable(&self) -> io::Result<()> {
        self.socket().writable().await
    }

    fn holds_input(&self) -> bool {
        matches!(self, Self::Tls(tls) if tls.holds_input())
    }

    /// Says that nothing more comes, where the protocol has a word for it.
    pub fn say_goodbye(&mut self) {
        if let Self::Tls(tls) = self {
            tls.say_goodbye();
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
