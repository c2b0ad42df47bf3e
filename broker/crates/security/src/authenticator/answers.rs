//! Builds SaslHandshake and SaslAuthenticate responses, for both the running broker and a node that is still
//! bootstrapping.

use std::sync::Arc;
use std::time::Instant;

use protocol_codec::messages::{sasl_authenticate, sasl_handshake};
use protocol_codec::{ErrorCode, StrBytes};

use super::{Authenticator, HandshakeError};
use crate::context::ConnectionInfo;
use crate::sasl::exchange::{Framing, Now, Progress};
use crate::sasl::mechanism::Refusal;

/// The first SaslHandshake version after which SASL messages are wrapped in SaslAuthenticate (KIP-152).
const VERSION_WITH_AUTHENTICATE: i16 = 1;

/// A response, and whether to close the connection after it.
#[derive(Debug)]
pub enum Ending<R> {
    /// The connection stays open.
    Open(R),
    /// The connection is closed once the response is sent.
    Last(R),
}

/// Handles a SaslHandshake request, in which the client selects a mechanism.
pub async fn handshake(
    authenticator: &Arc<Authenticator>,
    client: &ConnectionInfo,
    version: i16,
    request: sasl_handshake::Request,
) -> Ending<sasl_handshake::Response> {
    let framing =
        if version < VERSION_WITH_AUTHENTICATE { Framing::Bare } else { Framing::Requests };
    let mechanisms = || {
        let names = authenticator.mechanisms(&client.listener);
        names.into_iter().map(StrBytes::from).collect()
    };
    match authenticator.begin(client, &request.mechanism, framing) {
        Ok(()) => {
            Ending::Open(sasl_handshake::Response { mechanisms: mechanisms(), error_code: 0 })
        }
        Err(HandshakeError::IllegalState) => Ending::Open(illegal_state()),
        Err(HandshakeError::OutOfTurn) => {
            let refusal =
                Refusal::silent("the client sent a second handshake during authentication");
            authenticator.report(client, &request.mechanism, &refusal);
            authenticator.hold_back().await;
            Ending::Last(illegal_state())
        }
        Err(HandshakeError::UnsupportedMechanism) => {
            let why = "the mechanism is not enabled on this listener (sasl.enabled.mechanisms)";
            authenticator.report(client, &request.mechanism, &Refusal::silent(why));
            authenticator.hold_back().await;
            let error_code = ErrorCode::UnsupportedSaslMechanism.into();
            Ending::Last(sasl_handshake::Response { error_code, mechanisms: mechanisms() })
        }
    }
}

fn illegal_state() -> sasl_handshake::Response {
    let error_code = ErrorCode::IllegalSaslState.into();
    sasl_handshake::Response { error_code, ..Default::default() }
}

/// Handles a SaslAuthenticate request. `wall_ms` is the Unix time in milliseconds.
pub async fn authenticate(
    authenticator: &Authenticator,
    client: &ConnectionInfo,
    wall_ms: i64,
    request: sasl_authenticate::Request,
) -> Ending<sasl_authenticate::Response> {
    match step(authenticator, client, wall_ms, &request.auth_bytes).await {
        None => Ending::Open(sasl_authenticate::Response {
            error_code: ErrorCode::IllegalSaslState.into(),
            error_message: Some(
                "SaslAuthenticate request received after successful authentication".into(),
            ),
            ..Default::default()
        }),
        Some(Ok(progress)) => Ending::Open(sasl_authenticate::Response {
            session_lifetime_ms: progress
                .known
                .and_then(|known| known.lifetime)
                .map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX)),
            auth_bytes: progress.answer.into(),
            ..Default::default()
        }),
        Some(Err(told)) => Ending::Last(sasl_authenticate::Response {
            error_code: ErrorCode::SaslAuthenticationFailed.into(),
            error_message: Some(told.into()),
            ..Default::default()
        }),
    }
}

/// Handles a raw SASL message, as sent after SaslHandshake v0. Returns `None` on failure, because this framing cannot
/// carry an error.
pub async fn bare_message(
    authenticator: &Authenticator,
    client: &ConnectionInfo,
    wall_ms: i64,
    message: &[u8],
) -> Option<Vec<u8>> {
    let progress = step(authenticator, client, wall_ms, message).await?.ok()?;
    Some(progress.answer)
}

/// Runs one step of the mechanism. An error holds the message for the client, and the details are logged.
async fn step(
    authenticator: &Authenticator,
    client: &ConnectionInfo,
    wall_ms: i64,
    message: &[u8],
) -> Option<Result<Progress, String>> {
    let now = Now { instant: Instant::now(), wall_ms };
    let (mechanism, is_known) = {
        let exchange = client.exchange()?.lock();
        (exchange.mechanism()?, exchange.is_known())
    };
    let refusal = match authenticator.step(client, message, now)? {
        Ok(progress) => return Some(Ok(progress)),
        Err(refusal) => refusal,
    };
    authenticator.report(client, mechanism.name(), &refusal);
    authenticator.hold_back().await;
    let again = if is_known { "re-authentication" } else { "authentication" };
    Some(Err(refusal.told.unwrap_or_else(|| {
        format!(
            "Authentication failed during {again} due to invalid credentials with SASL mechanism \
             {mechanism}"
        )
    })))
}
