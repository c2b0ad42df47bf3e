//! Client-side SASL authentication, before the first request and again before the session expires (KIP-368).

use std::time::Duration;

use broker_config::SaslIdentity;
use broker_security::kerberos::{GssapiClient, KerberosError};
use broker_security::oauth::source::NoToken;
use broker_security::sasl::plain;
use broker_security::sasl::scram::ScramClient;
use bytes::Bytes;
use node_common::salt;
use node_common::sasl_mechanism::SaslMechanism;
use node_common::scram::ScramMechanism;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{Request, sasl_authenticate, sasl_handshake};

use super::{CloseReason, Connection};
use crate::{decode, encode};

/// All brokers since Kafka 2.2 support these versions.
const HANDSHAKE_VERSION: i16 = 1;
const AUTHENTICATE_VERSION: i16 = 1;

/// A SASL authentication failure.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SaslError {
    #[error(transparent)]
    Closed(#[from] CloseReason),
    #[error("authentication as {user} failed: {reason}")]
    Rejected { user: String, reason: String },
    #[error("failed to authenticate the server: {0}")]
    InvalidServer(String),
    #[error("Kerberos authentication failed: {0}")]
    Kerberos(#[from] KerberosError),
    #[error("authentication timed out after {} s", .0.as_secs())]
    TimedOut(Duration),
    #[error("{}", crate::NOT_VERIFIED)]
    NotVerified,
    #[error(transparent)]
    Token(#[from] NoToken),
}

impl SaslError {
    /// Returns whether the credentials were never checked, so that a prompt retry can succeed.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::NotVerified | Self::Token(_))
    }
}

/// Authenticates on an idle connection. Returns the session lifetime, or `None` if it is unlimited.
pub(super) async fn authenticate(
    connection: &mut Connection,
    identity: &SaslIdentity,
    client_id: &str,
) -> Result<Option<Duration>, SaslError> {
    let mut exchange = SaslExchange { connection, identity, client_id };
    exchange.handshake().await?;
    let lifetime_ms = match identity.mechanism {
        SaslMechanism::Plain => {
            let message = plain::client_message(&identity.user, &identity.password);
            exchange.send_token(message).await?.session_lifetime_ms
        }
        SaslMechanism::Gssapi => exchange.gssapi().await?,
        SaslMechanism::ScramSha256 => exchange.scram(ScramMechanism::Sha256).await?,
        SaslMechanism::ScramSha512 => exchange.scram(ScramMechanism::Sha512).await?,
        SaslMechanism::OauthBearer => exchange.oauth_bearer().await?,
    };
    let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0);
    Ok(lifetime.map(Duration::from_millis))
}

struct SaslExchange<'a> {
    connection: &'a mut Connection,
    identity: &'a SaslIdentity,
    client_id: &'a str,
}

impl SaslExchange<'_> {
    async fn handshake(&mut self) -> Result<(), SaslError> {
        let mechanism = self.identity.mechanism.name();
        let request = sasl_handshake::Request { mechanism: mechanism.into() };
        let response = self.call(HANDSHAKE_VERSION, &request).await?;
        if response.error_code == 0 {
            return Ok(());
        }
        let enabled: Vec<&str> = response.mechanisms.iter().map(|name| &**name).collect();
        Err(self.rejected(format!(
            "mechanism {mechanism} is not enabled; the broker offers {}",
            enabled.join(", ")
        )))
    }

    /// Runs GSSAPI (RFC 4752), which also authenticates the server.
    async fn gssapi(&mut self) -> Result<i64, SaslError> {
        let Some(login) = self.identity.kerberos.clone() else {
            return Err(self.rejected("GSSAPI needs a keytab or a ticket cache".to_owned()));
        };
        let (mut client, ticket) = GssapiClient::start(&login, &self.connection.host).await?;
        let proof = self.send_token(ticket).await?.auth_bytes;
        let offer = self.send_token(client.verify_server(&proof)?).await?.auth_bytes;
        Ok(self.send_token(client.finish(&offer)?).await?.session_lifetime_ms)
    }

    /// Runs SCRAM, which also authenticates the server.
    async fn scram(&mut self, mechanism: ScramMechanism) -> Result<i64, SaslError> {
        let SaslIdentity { user, password, .. } = self.identity;
        let client = ScramClient::new(mechanism, user, password, &salt::random());
        let client =
            if self.identity.is_delegation_token { client.with_token_auth() } else { client };
        let challenge = self.send_token(client.first()).await?.auth_bytes;
        let (proof, expected) = client
            .respond(&challenge)
            .map_err(|error| SaslError::InvalidServer(error.to_string()))?;
        let response = self.send_token(proof).await?;
        if !expected.matches(&response.auth_bytes) {
            return Err(SaslError::InvalidServer(
                "the SCRAM server signature is invalid".to_owned(),
            ));
        }
        Ok(response.session_lifetime_ms)
    }

    /// Runs OAUTHBEARER (RFC 7628). The server sends a JSON error first and fails only after the client acknowledges
    /// it.
    async fn oauth_bearer(&mut self) -> Result<i64, SaslError> {
        const ACKNOWLEDGED: u8 = 1;
        let tokens = self.connection.tokens.clone();
        let token = match &self.identity.oauth {
            Some(login) => tokens.token(login).await?,
            None => self.identity.password.clone(),
        };
        let message = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
        let response = self.send_token(message.into_bytes()).await?;
        if response.auth_bytes.is_empty() {
            return Ok(response.session_lifetime_ms);
        }
        tokens.request_refresh();
        self.send_token(vec![ACKNOWLEDGED]).await?;
        Err(self.rejected(String::from_utf8_lossy(&response.auth_bytes).into_owned()))
    }

    async fn send_token(
        &mut self,
        message: Vec<u8>,
    ) -> Result<sasl_authenticate::Response, SaslError> {
        let request = sasl_authenticate::Request { auth_bytes: Bytes::from(message) };
        let response = match self.call(AUTHENTICATE_VERSION, &request).await {
            Err(SaslError::Closed(CloseReason::Closed)) => return Err(SaslError::NotVerified),
            result => result?,
        };
        if response.error_code == 0 {
            return Ok(response);
        }
        let code = || format!("{:?}", ErrorCode::from_code(response.error_code));
        let reason = response.error_message.as_deref().map_or_else(code, str::to_owned);
        Err(self.rejected(reason))
    }

    async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, SaslError> {
        let invalid = |error: &dyn std::fmt::Display| SaslError::InvalidServer(error.to_string());
        let request = encode(version, 0, self.client_id, request).map_err(|e| invalid(&e))?;
        let response = self.connection.exchange(request).await?;
        decode::<R>(version, response).map_err(|e| invalid(&e))
    }

    fn rejected(&self, reason: String) -> SaslError {
        if self.identity.oauth.is_some() {
            return SaslError::Rejected { user: "the owner of this token".to_owned(), reason };
        }
        // A console user chooses this name without credentials, and the error is logged.
        SaslError::Rejected { user: self.identity.user.chars().take(256).collect(), reason }
    }
}
