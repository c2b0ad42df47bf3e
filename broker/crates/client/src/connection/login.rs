//! Client-side SASL authentication, before the first request and again before the session expires (KIP-368).

use std::time::Duration;

use broker_common::salt;
use broker_common::sasl_mechanism::SaslMechanism;
use broker_common::scram::ScramMechanism;
use broker_config::SaslIdentity;
use broker_security::sasl::plain;
use broker_security::sasl::scram::ScramClient;
use bytes::Bytes;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{Request, sasl_authenticate, sasl_handshake};

use super::{Connection, End};
use crate::{decode, encode};

/// All brokers since Kafka 2.2 support these versions.
const HANDSHAKE_VERSION: i16 = 1;
const AUTHENTICATE_VERSION: i16 = 1;

/// A SASL authentication failure.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoginError {
    #[error(transparent)]
    End(#[from] End),
    #[error("authentication as {user} failed: {why}")]
    Refused { user: String, why: String },
    #[error("failed to authenticate the server: {0}")]
    Stranger(String),
}

/// Authenticates on an idle connection. Returns the session lifetime, or `None` if it is unlimited.
pub(super) async fn log_in(
    connection: &mut Connection,
    identity: &SaslIdentity,
    client_id: &str,
) -> Result<Option<Duration>, LoginError> {
    let mut peer = Peer { connection, identity, client_id };
    peer.handshake().await?;
    let lifetime_ms = match identity.mechanism {
        SaslMechanism::Plain => {
            let message = plain::client_message(&identity.user, &identity.password);
            peer.say(message).await?.session_lifetime_ms
        }
        SaslMechanism::ScramSha256 => peer.prove(ScramMechanism::Sha256).await?,
        SaslMechanism::ScramSha512 => peer.prove(ScramMechanism::Sha512).await?,
        SaslMechanism::OauthBearer => peer.show_token().await?,
    };
    let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0);
    Ok(lifetime.map(Duration::from_millis))
}

struct Peer<'a> {
    connection: &'a mut Connection,
    identity: &'a SaslIdentity,
    client_id: &'a str,
}

impl Peer<'_> {
    async fn handshake(&mut self) -> Result<(), LoginError> {
        let mechanism = self.identity.mechanism.name();
        let request = sasl_handshake::Request { mechanism: mechanism.into() };
        let answer = self.ask(HANDSHAKE_VERSION, &request).await?;
        if answer.error_code == 0 {
            return Ok(());
        }
        let has: Vec<&str> = answer.mechanisms.iter().map(|name| &**name).collect();
        Err(self.refused(format!(
            "mechanism {mechanism} is not enabled; the broker offers {}",
            has.join(", ")
        )))
    }

    /// Runs SCRAM, which also authenticates the server.
    async fn prove(&mut self, mechanism: ScramMechanism) -> Result<i64, LoginError> {
        let SaslIdentity { user, password, .. } = self.identity;
        let client = ScramClient::new(mechanism, user, password, &salt::random());
        let client = if self.identity.is_by_token { client.by_token() } else { client };
        let challenge = self.say(client.first()).await?.auth_bytes;
        let (proof, expected) = client.answer(&challenge).map_err(LoginError::Stranger)?;
        let answer = self.say(proof).await?;
        if !expected.is(&answer.auth_bytes) {
            return Err(LoginError::Stranger("the SCRAM server signature is invalid".to_owned()));
        }
        Ok(answer.session_lifetime_ms)
    }

    /// Runs OAUTHBEARER (RFC 7628). The server sends a JSON error first and fails only after the client acknowledges
    /// it.
    async fn show_token(&mut self) -> Result<i64, LoginError> {
        const ACKNOWLEDGED: u8 = 1;
        let message = format!("n,,\u{1}auth=Bearer {}\u{1}\u{1}", self.identity.password);
        let answer = self.say(message.into_bytes()).await?;
        if answer.auth_bytes.is_empty() {
            return Ok(answer.session_lifetime_ms);
        }
        self.say(vec![ACKNOWLEDGED]).await?;
        Err(self.refused(String::from_utf8_lossy(&answer.auth_bytes).into_owned()))
    }

    async fn say(&mut self, message: Vec<u8>) -> Result<sasl_authenticate::Response, LoginError> {
        let request = sasl_authenticate::Request { auth_bytes: Bytes::from(message) };
        let answer = self.ask(AUTHENTICATE_VERSION, &request).await?;
        if answer.error_code == 0 {
            return Ok(answer);
        }
        let code = || format!("{:?}", ErrorCode::from_code(answer.error_code));
        let why = answer.error_message.as_deref().map_or_else(code, str::to_owned);
        Err(self.refused(why))
    }

    async fn ask<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, LoginError> {
        let stranger = |error: &dyn std::fmt::Display| LoginError::Stranger(error.to_string());
        let request = encode(version, 0, self.client_id, request).map_err(|e| stranger(&e))?;
        let answer = self.connection.exchange(request).await?;
        decode::<R>(version, answer).map_err(|e| stranger(&e))
    }

    fn refused(&self, why: String) -> LoginError {
        // A console user chooses this name without credentials, and the error is logged.
        LoginError::Refused { user: self.identity.user.chars().take(256).collect(), why }
    }
}
