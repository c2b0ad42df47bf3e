//! HTTPS, using the same TLS implementation and `ssl.*` configs as the Kafka listeners.
//!
//! Plain HTTP requests are redirected to `https://`.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use broker_security::tls::ServerTls;
use broker_transport::auth_deadline::AuthDeadline;
use broker_transport::tls::TlsStream;
use broker_transport::tls::handshake::{HandshakeError, HandshakeLimiter};
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The first byte of every TLS connection. No HTTP request starts with it.
const HANDSHAKE: u8 = 22;

/// Accepts the connections of an HTTPS listener.
#[derive(Debug)]
pub(super) struct HttpsAcceptor {
    tls: Arc<ServerTls>,
    pub(super) handshakes: HandshakeLimiter,
}

pub(super) enum AcceptedStream {
    Encrypted(HttpsStream),
    Plain(TcpStream),
}

/// Adapts a TLS stream to `AsyncRead` and `AsyncWrite`.
pub(super) struct HttpsStream(Box<TlsStream>);

impl HttpsAcceptor {
    pub(super) fn new(tls: Arc<ServerTls>) -> Self {
        Self { tls, handshakes: HandshakeLimiter::default() }
    }

    /// Runs the TLS handshake within a ten-second deadline, unless the client sends plain HTTP.
    pub(super) async fn accept(&self, stream: TcpStream) -> Result<AcceptedStream, HandshakeError> {
        let mut deadline = AuthDeadline::default();
        let mut first = [HANDSHAKE];
        deadline.wait_for(stream.peek(&mut first)).await.ok_or(HandshakeError::Timeout)??;
        if first != [HANDSHAKE] {
            return Ok(AcceptedStream::Plain(stream));
        }
        let config = || self.tls.config();
        let accepted = TlsStream::accept(stream, config, &self.handshakes, &mut deadline).await?;
        Ok(AcceptedStream::Encrypted(HttpsStream(Box::new(accepted))))
    }
}

/// Returns a router that redirects every request to its `https://` URL.
pub(super) fn redirect_to_https() -> Router {
    Router::new().fallback(async |uri: Uri, headers: HeaderMap| -> Response {
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let Some(host) = host else { return StatusCode::BAD_REQUEST.into_response() };
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let headers = [
            (header::LOCATION, format!("https://{host}{path}")),
            (header::CONNECTION, "close".to_owned()),
        ];
        (StatusCode::TEMPORARY_REDIRECT, headers, "this listener requires https://\n")
            .into_response()
    })
}

impl HttpsStream {
    pub(super) fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        self.0.peer_certificates()
    }

    /// Waits until all encrypted data is written to the socket.
    fn poll_sent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.0.flush()? {
            ready!(self.0.socket().poll_write_ready(cx))?;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for HttpsStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().0.poll_read(cx, into)
    }
}

impl AsyncWrite for HttpsStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_sent(cx))?;
        Poll::Ready(this.0.send(|plain| {
            let fitting = data.len().min(plain.len());
            let into = plain.get_mut(..fitting);
            let from = data.get(..fitting);
            if let (Some(into), Some(from)) = (into, from) {
                into.copy_from_slice(from);
            }
            Ok(fitting)
        }))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_sent(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_sent(cx))?;
        this.0.send_close_notify();
        this.poll_sent(cx)
    }
}
