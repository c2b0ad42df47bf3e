//! Encodes the result of a handler as a response frame.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use broker_security::authenticator::responses::SaslReply;
use broker_security::context::RequestContext;
use broker_security::sasl::SaslViolation;
use broker_transport::output::Output;
use broker_transport::processing::Charge;
use bytes::{BufMut, BytesMut};
use protocol_codec::ApiKey;
use protocol_codec::header::ResponseHeader;
use protocol_codec::messages::{self, Message};
use protocol_codec::wire::{DecodeError, EncodeError};
use protocol_codec::wire::{Encoded, Writer};
use storage::FileRegion;

/// A started request: decoding, handling and encoding, as one future.
pub type RequestFuture<'a> =
    Pin<Box<dyn Future<Output = Result<CompletedRequest, Fault>> + Send + 'a>>;

/// The initial buffer capacity, which fits a typical response.
const RESPONSE_BYTES: usize = 256;

/// The data that is sent for one request.
#[derive(Debug)]
pub enum Reply {
    Response(Response),
    /// A Produce with acks=0 and the last raw GSSAPI token have no response.
    Nothing,
}

/// A completed request: its reply, and how long to throttle the connection afterwards.
#[derive(Debug)]
pub struct CompletedRequest {
    pub reply: Reply,
    pub throttle: Duration,
    /// The request's part of the processing budget, if it was charged.
    pub charge: Option<Charge>,
    /// The response goes to another node, so it is sent even if all budgets are exhausted.
    pub is_for_node: bool,
}

impl From<Reply> for CompletedRequest {
    fn from(reply: Reply) -> Self {
        Self { reply, throttle: Duration::ZERO, charge: None, is_for_node: false }
    }
}

/// An encoded response, with file regions spliced between its bytes.
#[derive(Debug, Default)]
pub struct Response {
    encoded: Encoded,
    /// The file regions for each slot in the encoded bytes.
    regions: Vec<Vec<FileRegion>>,
}

/// A handler's return value: a response, or a wrapper that adds information to one.
pub trait IntoReply {
    /// Returns the response's throttle time field, if it has one. The handler may already have set it.
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;

    /// Returns the first error code in the response, or 0.
    fn error_code(&self) -> i16;

    /// See [`broker_quota::Usage::acquired_bytes`].
    fn acquired_bytes(&self) -> usize {
        0
    }

    /// Returns whether the response goes to another broker, which is never throttled.
    fn is_for_broker(&self) -> bool {
        false
    }

    /// Encodes the response.
    ///
    /// # Errors
    /// Encoding failed, or the connection must be closed.
    fn encode(self, context: &RequestContext) -> Result<Reply, Fault>;
}

/// A response of an inter-broker API.
#[derive(Debug)]
pub(crate) struct InterBrokerResponse<R> {
    pub response: R,
    /// Whether the sender has broker permissions. Otherwise it is throttled like any client.
    pub is_allowed: bool,
}

impl<R: messages::Response> IntoReply for InterBrokerResponse<R> {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        self.response.throttle_time_ms()
    }

    fn error_code(&self) -> i16 {
        self.response.first_error_code()
    }

    fn is_for_broker(&self) -> bool {
        self.is_allowed
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        self.response.encode(context)
    }
}

/// A response after which the broker may close the connection.
#[derive(Debug)]
pub struct MaybeLast<R>(pub SaslReply<R>);

impl<R: messages::Response> IntoReply for MaybeLast<R> {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        match &mut self.0 {
            SaslReply::KeepOpen(response) | SaslReply::Close(response) => {
                response.throttle_time_ms()
            }
            SaslReply::Disconnect => None,
        }
    }

    fn error_code(&self) -> i16 {
        match &self.0 {
            SaslReply::KeepOpen(response) | SaslReply::Close(response) => {
                response.first_error_code()
            }
            SaslReply::Disconnect => 0,
        }
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        match self.0 {
            SaslReply::KeepOpen(response) => response.encode(context),
            SaslReply::Close(response) => {
                let last = Response::encode(context, &response, Vec::new())?;
                Err(Fault::Rejected(Some(last)))
            }
            SaslReply::Disconnect => Err(Fault::Rejected(None)),
        }
    }
}

impl<R: messages::Response> IntoReply for R {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        messages::Response::throttle_time_ms(self)
    }

    fn error_code(&self) -> i16 {
        self.first_error_code()
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        Response::encode(context, &self, Vec::new()).map(Reply::Response)
    }
}

impl Response {
    /// Encodes a response. `regions` holds the data for its `Elsewhere` slots.
    ///
    /// # Errors
    /// [`Fault::Encode`] if the response is too large or invalid for the version.
    pub fn encode(
        context: &RequestContext,
        response: &impl Message,
        regions: Vec<Vec<FileRegion>>,
    ) -> Result<Self, Fault> {
        Self::encode_as(context, context.api_version, response, regions)
    }

    /// Like [`Response::encode`], but in a version other than the request's.
    ///
    /// # Errors
    /// [`Fault::Encode`] if the response is too large or invalid for the version.
    pub fn encode_as(
        context: &RequestContext,
        version: i16,
        response: &impl Message,
        regions: Vec<Vec<FileRegion>>,
    ) -> Result<Self, Fault> {
        Self::frame(context, version, &|writer| response.encode(writer, version), regions)
    }

    /// Writes the length and the header around `body`. It is not generic, so that all APIs share one copy.
    fn frame(
        context: &RequestContext,
        version: i16,
        body: &dyn Fn(&mut Writer) -> Result<(), EncodeError>,
        regions: Vec<Vec<FileRegion>>,
    ) -> Result<Self, Fault> {
        let api = context.api_key;
        let fault = |error| Fault::Encode { api, version, error };
        let writer = Writer::new(BytesMut::with_capacity(RESPONSE_BYTES));
        let mut writer = writer.with_limit(context.response_bytes_max);
        writer.begin_frame();
        let header = ResponseHeader { correlation_id: context.correlation_id };
        header.encode(&mut writer, api, version);
        body(&mut writer).map_err(fault)?;
        writer.end_frame().map_err(fault)?;
        Ok(Self { encoded: writer.finish(), regions })
    }

    /// Returns a frame that contains only these bytes, without a response header.
    pub fn bare(bytes: &[u8]) -> Self {
        let mut buf = BytesMut::with_capacity(4 + bytes.len());
        buf.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
        buf.put_slice(bytes);
        Self { encoded: Encoded { buf, splices: Vec::new() }, regions: Vec::new() }
    }

    /// Returns the size of the whole frame in bytes.
    pub fn len(&self) -> usize {
        self.encoded.len()
    }

    /// Returns whether the frame has no bytes.
    pub fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    /// Returns the number of bytes held in memory, without the file regions.
    pub fn memory_bytes(&self) -> usize {
        self.encoded.buf.len()
    }

    /// Appends the frame to the connection's output.
    ///
    /// # Errors
    /// A file region is unusable. The connection must then be closed, because part of the frame has been queued.
    pub fn write_to(self, output: &mut Output) -> io::Result<()> {
        let Self { encoded: Encoded { mut buf, splices }, regions } = self;
        let mut written = 0;
        for splice in splices {
            output.push(buf.split_to(splice.at - written).freeze());
            written = splice.at;
            let slot = regions.get(splice.slot as usize).map(Vec::as_slice).unwrap_or_default();
            let len: usize = slot.iter().map(|region| region.len).sum();
            if len != splice.len {
                return Err(io::Error::other(
                    "the record length in the response does not match its file regions",
                ));
            }
            for region in slot {
                output.push_region(region.clone());
            }
        }
        output.push(buf.freeze());
        Ok(())
    }
}

/// Kafka 4.0 removed the request versions that clients before 2.1 need (KIP-896).
const OLD_CLIENT_ADVICE: &str = "upgrade the client, or configure it for Kafka 2.1 or newer \
    (Version in sarama, api_version in kafka-python, kafka_version in Telegraf)";

const NEW_CLIENT_ADVICE: &str = "configure the client for Kafka 4.4 or older, or upgrade Barnabas";

/// The reason that a request closes its connection.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error(
        "malformed request header: {0}; check that the client speaks Kafka's protocol and has this listener's \
         security.protocol"
    )]
    Header(DecodeError),
    #[error(
        "client {client:?} sent a malformed {api} request of version {version}: {error}; upgrade its client library"
    )]
    Decode { client: Box<str>, api: ApiKey, version: i16, error: DecodeError },
    #[error(
        "client {client:?} sent the unknown API key {key}; use a client for Kafka 2.1 to 4.4, and do not connect \
         Kafka's brokers or controllers to this cluster"
    )]
    UnknownApi { client: Box<str>, key: i16 },
    #[error(
        "client {client:?} sent {api} version {version}, but this broker supports versions {min} to {max}; {}",
        if .version < .min { OLD_CLIENT_ADVICE } else { NEW_CLIENT_ADVICE }
    )]
    Version { client: Box<str>, api: ApiKey, version: i16, min: i16, max: i16 },
    #[error(
        "client {client:?} sent {api}, which this listener does not serve; bootstrap.servers must name broker \
         listeners, and controller.quorum.voters must name controller listeners"
    )]
    WrongListener { client: Box<str>, api: ApiKey },
    #[error("failed to encode the {api} response, version {version}: {error}")]
    Encode { api: ApiKey, version: i16, error: EncodeError },
    #[error("the handler of {api} version {version} panicked")]
    Panic { api: ApiKey, version: i16 },
    #[error(
        "the {api} request needs about {bytes} bytes of memory, and the limit is {limit} bytes; send smaller \
         requests or increase queued.max.request.bytes"
    )]
    TooExpensive { api: ApiKey, bytes: usize, limit: usize },
    #[error(
        "the {api} request waited too long for memory and blocked other requests; send fewer large requests at a \
         time or increase queued.max.request.bytes"
    )]
    Overloaded { api: ApiKey },
    #[error(
        "the Produce request took too long to validate while another principal waited for memory; send fewer large \
         compressed batches at a time or increase queued.max.request.bytes"
    )]
    SlowValidation,
    #[error("the Produce request cannot wait any longer for a hung log directory; check the disk")]
    HungDisk,
    #[error(
        "the first batch of a producer may follow one that was rejected; the client will reconnect and retry them in order"
    )]
    UnknownOrder,
    #[error(transparent)]
    RestorePending(broker_restore::RestorePending),
    /// A Produce with acks=0 failed. Closing the connection is the only way to signal that.
    #[error("a Produce request with acks=0 failed")]
    UnackedProduceFailed,
    #[error("a fault rule matched the request")]
    Injected,
    #[error(transparent)]
    Unexpected(#[from] SaslViolation),
    /// The client failed to authenticate or is being redirected. The response, if any, is sent before closing.
    #[error("the client was rejected")]
    Rejected(Option<Response>),
}
