//! Sets up an accepted connection before its first request, with a TLS handshake if the listener uses TLS.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use broker_config::SecurityProtocol;
use broker_security::authenticator::Authenticator;
use broker_security::context::{ConnectionInfo, ListenerInfo};
use broker_security::metrics::BY_CERTIFICATE;
use broker_security::metrics::{LoginMetrics, LoginOutcome};
use broker_security::tls::ServerTls;
use broker_transport::auth_deadline::AuthDeadline;
use broker_transport::stream::Transport;
use broker_transport::tls::TlsStream;
use broker_transport::tls::handshake::{HandshakeError, HandshakeLimiter};
use node_common::logging::repeats;
use node_common::logging::repeats::Client;
use node_common::principal::Principal;
use tokio::net::TcpStream;

/// Performs the connection setup for one listener.
#[derive(Debug)]
pub struct Acceptor {
    pub info: ListenerInfo,
    tls: Option<Arc<ServerTls>>,
    authenticator: Arc<Authenticator>,
    logins: Arc<LoginMetrics>,
    handshakes: HandshakeLimiter,
}

impl Acceptor {
    /// Creates an acceptor. `tls` must be set if the listener's protocol uses TLS.
    pub fn new(
        info: ListenerInfo,
        tls: Option<Arc<ServerTls>>,
        authenticator: Arc<Authenticator>,
        logins: Arc<LoginMetrics>,
    ) -> Self {
        let mechanisms = authenticator.mechanisms(&info.name);
        for mechanism in mechanisms.into_iter().chain(tls.as_ref().map(|_| BY_CERTIFICATE)) {
            logins.register(&info.name, mechanism, Instant::now());
        }
        Self { info, tls, authenticator, logins, handshakes: HandshakeLimiter::default() }
    }

    /// Returns the SASL authenticator.
    pub fn authenticator(&self) -> &Arc<Authenticator> {
        &self.authenticator
    }

    /// Sets up a connection and records the principal from its certificate, if any. Logs a failure and returns `None`.
    pub(crate) async fn establish(
        &self,
        socket: TcpStream,
        connection: &ConnectionInfo,
        auth_deadline: &mut AuthDeadline,
    ) -> Option<Transport> {
        match self.secure(socket, auth_deadline).await {
            Ok((transport, principal)) => {
                if let Some(principal) = principal {
                    connection.authenticated_as(principal);
                }
                Some(transport)
            }
            Err(error) => {
                self.log_failure(connection.peer.ip(), &error);
                None
            }
        }
    }

    /// Performs the TLS handshake if the listener uses TLS. On an SSL listener it also returns the principal.
    ///
    /// # Errors
    /// The handshake fails, or the certificate cannot be mapped to a principal.
    pub async fn secure(
        &self,
        socket: TcpStream,
        auth_deadline: &mut AuthDeadline,
    ) -> Result<(Transport, Option<Principal>), HandshakeError> {
        let Some(tls) = &self.tls else { return Ok((Transport::Plain(socket), None)) };
        let secured = self.encrypt(tls, socket, auth_deadline).await;
        let outcome = match &secured {
            Ok((_, principal)) => principal.is_some().then_some(LoginOutcome::Success),
            Err(error) => error.is_rejection().then_some(LoginOutcome::Failure),
        };
        if let Some(outcome) = outcome {
            self.logins.record(&self.info.name, BY_CERTIFICATE, outcome, Instant::now());
        }
        secured
    }

    async fn encrypt(
        &self,
        tls: &ServerTls,
        socket: TcpStream,
        auth_deadline: &mut AuthDeadline,
    ) -> Result<(Transport, Option<Principal>), HandshakeError> {
        let accepting = TlsStream::accept(socket, || tls.config(), &self.handshakes, auth_deadline);
        let stream = accepting.await?;
        let principal = match self.info.protocol {
            SecurityProtocol::Ssl => Some(tls.principal(stream.peer_certificates())?),
            // On SASL_SSL, the principal comes from SASL.
            _ => None,
        };
        Ok((Transport::Tls(Box::new(stream)), principal))
    }

    fn log_failure(&self, peer: IpAddr, error: &HandshakeError) {
        let listener = &self.info.name;
        if error.is_rejection() {
            // Omit the port, so that repeats are counted instead of logged.
            repeats::for_client(Client { principal: Principal::anonymous(), host: peer }, || {
                tracing::warn!(%listener, %peer, "Closing connection: {error}");
            });
        } else {
            tracing::debug!(%listener, %peer, "Connection closed: {error}");
        }
    }
}
