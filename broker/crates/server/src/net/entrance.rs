//! What a connection has to pass before its first request is read: the TLS handshake, where its listener has
//! one.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use broker_common::logging::repeats;
use broker_common::logging::repeats::Client;
use broker_common::principal::Principal;
use broker_config::SecurityProtocol;
use broker_security::authenticator::Authenticator;
use broker_security::context::{ConnectionInfo, ListenerInfo};
use broker_security::metrics::BY_CERTIFICATE;
use broker_security::metrics::{LoginMetrics, LoginOutcome};
use broker_security::tls::ServerTls;
use broker_transport::strangers::Patience;
use broker_transport::stream::Transport;
use broker_transport::tls::TlsStream;
use broker_transport::tls::handshake::{HandshakeError, Handshakes};
use tokio::net::TcpStream;

/// The entrance of one listener.
#[derive(Debug)]
pub struct Entrance {
    pub info: ListenerInfo,
    tls: Option<Arc<ServerTls>>,
    authenticator: Arc<Authenticator>,
    logins: Arc<LoginMetrics>,
    handshakes: Handshakes,
}

impl Entrance {
    /// `tls` is there if the listener's protocol has it.
    pub fn new(
        info: ListenerInfo,
        tls: Option<Arc<ServerTls>>,
        authenticator: Arc<Authenticator>,
        logins: Arc<LoginMetrics>,
    ) -> Self {
        let mechanisms = authenticator.mechanisms(&info.name);
        for mechanism in mechanisms.into_iter().chain(tls.as_ref().map(|_| BY_CERTIFICATE)) {
            logins.expect(&info.name, mechanism, Instant::now());
        }
        Self { info, tls, authenticator, logins, handshakes: Handshakes::default() }
    }

    /// Who knows whom SASL lets in.
    pub fn authenticator(&self) -> &Arc<Authenticator> {
        &self.authenticator
    }

    /// Lets a connection in, and notes who it is if a certificate says so. Why one is refused is logged.
    pub async fn pass(
        &self,
        socket: TcpStream,
        connection: &ConnectionInfo,
        patience: &mut Patience,
    ) -> Option<Transport> {
        match self.secure(socket, patience).await {
            Ok((transport, principal)) => {
                if let Some(principal) = principal {
                    connection.authenticated_as(principal);
                }
                Some(transport)
            }
            Err(error) => {
                self.report(connection.peer.ip(), &error);
                None
            }
        }
    }

    /// Encrypts a connection, if this listener's are, and says who it is if a certificate decides that.
    pub async fn secure(
        &self,
        socket: TcpStream,
        patience: &mut Patience,
    ) -> Result<(Transport, Option<Principal>), HandshakeError> {
        let Some(tls) = &self.tls else { return Ok((Transport::Plain(socket), None)) };
        let secured = self.encrypt(tls, socket, patience).await;
        let outcome = match &secured {
            Ok((_, principal)) => principal.is_some().then_some(LoginOutcome::Success),
            Err(error) => error.is_of_peer().then_some(LoginOutcome::Failure),
        };
        if let Some(outcome) = outcome {
            self.logins.note(&self.info.name, BY_CERTIFICATE, outcome, Instant::now());
        }
        secured
    }

    async fn encrypt(
        &self,
        tls: &ServerTls,
        socket: TcpStream,
        patience: &mut Patience,
    ) -> Result<(Transport, Option<Principal>), HandshakeError> {
        let accepting = TlsStream::accept(socket, || tls.config(), &self.handshakes, patience);
        let stream = accepting.await?;
        let principal = match self.info.protocol {
            SecurityProtocol::Ssl => Some(tls.principal(stream.peer_certificates())?),
            // There it is who logs in afterwards.
            _ => None,
        };
        Ok((Transport::Tls(Box::new(stream)), principal))
    }

    fn report(&self, peer: IpAddr, error: &HandshakeError) {
        let listener = &self.info.name;
        if error.is_of_peer() {
            // Without the port, so that the same again is counted and not said.
            repeats::about(Client { principal: Principal::anonymous(), host: peer }, || {
                tracing::warn!(%listener, %peer, "Closing connection: {error}");
            });
        } else {
            tracing::debug!(%listener, %peer, "Connection closed: {error}");
        }
    }
}
