//! SASL authentication before the broker is running, for connections between nodes during bootstrap and log recovery.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use node_common::clock::Clock;
use protocol_codec::ApiKey;
use protocol_codec::frame::encode_response;
use protocol_codec::header::RequestHeader;
use protocol_codec::messages::{Message, Request, sasl_authenticate, sasl_handshake};
use protocol_codec::wire::Reader;

use super::Authenticator;
use super::responses::{self, BareReply, SaslReply};
use crate::context::ConnectionInfo;
use crate::sasl::exchange::FrameKind;

/// The result of passing a frame through the SASL exchange.
#[derive(Debug)]
pub enum FrameOutcome {
    /// The frame is an ordinary request, which the caller handles.
    Request(Bytes),
    /// The frame was part of the exchange. Send this response, which may be empty.
    Respond(Bytes),
    /// Authentication failed. Send this response, which may be empty, and close the connection.
    Reject(Bytes),
}

/// Handles a frame if it is part of the SASL exchange, and otherwise returns it.
///
/// # Errors
/// The frame is malformed or not allowed in this state. The caller must close the connection.
pub async fn receive(
    authenticator: &Arc<Authenticator>,
    client: &ConnectionInfo,
    frame: Bytes,
) -> io::Result<FrameOutcome> {
    let Some(exchange) = client.exchange() else { return Ok(FrameOutcome::Request(frame)) };
    let wall_ms = Clock::new().wall_ms();
    if authenticator.admit(exchange, &frame, || wall_ms).map_err(io::Error::other)?
        == FrameKind::Bare
    {
        let reply = responses::bare_message(authenticator, client, wall_ms, &frame).await;
        let reply = reply.ok_or_else(|| io::Error::other("authentication failed"))?;
        let BareReply::Message(reply) = reply else {
            return Ok(FrameOutcome::Respond(Bytes::new()));
        };
        let length = u32::try_from(reply.len()).unwrap_or(u32::MAX);
        return Ok(FrameOutcome::Respond([&length.to_be_bytes(), &reply[..]].concat().into()));
    }
    let mut reader = Reader::new(frame.clone());
    let header = RequestHeader::decode(&mut reader).map_err(io::Error::other)?;
    let version = header.api_version;
    if !header.api_key.versions().contains(&version) {
        return Ok(FrameOutcome::Request(frame));
    }
    match header.api_key {
        ApiKey::SaslHandshake => {
            let request = sasl_handshake::Request::decode(&mut reader, version);
            let request = request.map_err(io::Error::other)?;
            let reply = responses::handshake(authenticator, client, version, request).await;
            encode::<sasl_handshake::Request>(&header, reply)
        }
        ApiKey::SaslAuthenticate => {
            let request = sasl_authenticate::Request::decode(&mut reader, version);
            let request = request.map_err(io::Error::other)?;
            let reply = responses::authenticate(authenticator, client, wall_ms, request).await;
            encode::<sasl_authenticate::Request>(&header, reply)
        }
        _ => Ok(FrameOutcome::Request(frame)),
    }
}

fn encode<R: Request>(
    header: &RequestHeader,
    reply: SaslReply<R::Response>,
) -> io::Result<FrameOutcome> {
    let encode = |response| {
        let version = header.api_version;
        let id = header.correlation_id;
        let encoded = encode_response::<R>(BytesMut::new(), version, id, &response);
        encoded.map(|encoded| encoded.buf.freeze()).map_err(io::Error::other)
    };
    Ok(match reply {
        SaslReply::KeepOpen(response) => FrameOutcome::Respond(encode(response)?),
        SaslReply::Close(last) => FrameOutcome::Reject(encode(last)?),
        SaslReply::Disconnect => FrameOutcome::Reject(Bytes::new()),
    })
}
