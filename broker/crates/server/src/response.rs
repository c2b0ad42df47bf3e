//! What a handler's answer becomes on the wire.

use std::io;
use std::time::Duration;

use broker_security::authenticator::answers::Ending;
use broker_security::context::RequestContext;
use broker_security::sasl::Unexpected;
use broker_transport::output::Output;
use broker_transport::processing::Charge;
use bytes::{BufMut, BytesMut};
use protocol_codec::ApiKey;
use protocol_codec::header::ResponseHeader;
use protocol_codec::messages::{self, Message};
use protocol_codec::wire::{DecodeError, EncodeError};
use protocol_codec::wire::{Encoded, Writer};
use storage::FileRegion;

/// Room for an answer of ordinary size.
const RESPONSE_BYTES: usize = 256;

/// What leaves for one request.
#[derive(Debug)]
pub enum Reply {
    Response(Response),
    /// A Produce with acks=0 has no answer.
    Nothing,
}

/// How a request ended: what leaves, and for how long its client is to be silent then.
#[derive(Debug)]
pub struct Answered {
    pub reply: Reply,
    pub throttle: Duration,
    /// The request's part of the processing budget, if it was charged.
    pub charge: Option<Charge>,
    /// The response goes to another node, so it is sent even if no budget has room for it.
    pub is_for_node: bool,
}

impl From<Reply> for Answered {
    fn from(reply: Reply) -> Self {
        Self { reply, throttle: Duration::ZERO, charge: None, is_for_node: false }
    }
}

/// One encoded answer, with regions of files between its bytes.
#[derive(Debug, Default)]
pub struct Response {
    encoded: Encoded,
    /// The regions of each slot that the encoded bytes name.
    regions: Vec<Vec<FileRegion>>,
}

/// What handlers may return: a response, or something that holds one and more.
pub trait Answer {
    /// Where the answer says for how long its client is throttled. A handler that knows of a reason has
    /// said it there.
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;

    /// Whether the client waits for it.
    fn is_told(&self) -> bool {
        true
    }

    /// See [`crate::quota::Usage::acquired_bytes`].
    fn acquired_bytes(&self) -> usize {
        0
    }

    /// Whether it is for another broker, which is never throttled.
    fn is_for_broker(&self) -> bool {
        false
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault>;
}

/// An answer of an API by which brokers ask each other.
#[derive(Debug)]
pub struct ToBroker<R> {
    pub response: R,
    /// Whether who asked may do what brokers do. Otherwise he waits as all do.
    pub is_allowed: bool,
}

impl<R: messages::Response> Answer for ToBroker<R> {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        self.response.throttle_time_ms()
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
pub struct MaybeLast<R>(pub Ending<R>);

impl<R: messages::Response> Answer for MaybeLast<R> {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        match &mut self.0 {
            Ending::Open(response) | Ending::Last(response) => response.throttle_time_ms(),
        }
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        match self.0 {
            Ending::Open(response) => response.encode(context),
            Ending::Last(response) => {
                let last = Response::encode(context, &response, Vec::new())?;
                Err(Fault::Refused(Some(last)))
            }
        }
    }
}

impl<R: messages::Response> Answer for R {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        messages::Response::throttle_time_ms(self)
    }

    fn encode(self, context: &RequestContext) -> Result<Reply, Fault> {
        Response::encode(context, &self, Vec::new()).map(Reply::Response)
    }
}

impl Response {
    /// Encodes a response; `regions` holds what its `Elsewhere` slots stand for.
    pub fn encode(
        context: &RequestContext,
        response: &impl Message,
        regions: Vec<Vec<FileRegion>>,
    ) -> Result<Self, Fault> {
        Self::encode_as(context, context.api_version, response, regions)
    }

    /// As [`Response::encode`], in another version than that of the request.
    pub fn encode_as(
        context: &RequestContext,
        version: i16,
        response: &impl Message,
        regions: Vec<Vec<FileRegion>>,
    ) -> Result<Self, Fault> {
        let api = context.api_key;
        let fault = |error| Fault::Encode { api, version, error };
        let writer = Writer::new(BytesMut::with_capacity(RESPONSE_BYTES));
        let mut writer = writer.with_limit(context.answer_bytes_max);
        writer.begin_frame();
        let header = ResponseHeader { correlation_id: context.correlation_id };
        header.encode(&mut writer, api, version);
        response.encode(&mut writer, version).map_err(fault)?;
        writer.end_frame().map_err(fault)?;
        Ok(Self { encoded: writer.finish(), regions })
    }

    /// A frame that holds nothing but these bytes.
    pub fn bare(bytes: &[u8]) -> Self {
        let mut buf = BytesMut::with_capacity(4 + bytes.len());
        buf.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
        buf.put_slice(bytes);
        Self { encoded: Encoded { buf, splices: Vec::new() }, regions: Vec::new() }
    }

    /// The bytes of the whole frame.
    pub fn len(&self) -> usize {
        self.encoded.len()
    }

    pub fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    /// The bytes that are in memory.
    pub fn memory_bytes(&self) -> usize {
        self.encoded.buf.len()
    }

    /// Puts the frame where it leaves from. After an error the connection must end: a part of the
    /// frame is there.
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
                output.push_region(region.clone())?;
            }
        }
        output.push(buf.freeze());
        Ok(())
    }
}

/// Why a request ends its connection.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("malformed request: {0}")]
    Header(DecodeError),
    #[error("malformed {api} request, version {version}: {error}")]
    Decode { api: ApiKey, version: i16, error: DecodeError },
    #[error("{api} version {version} is not supported")]
    NotServed { api: ApiKey, version: i16 },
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
    /// A Produce with acks=0 failed: closing the connection is all that can be said.
    #[error("a Produce request with acks=0 failed")]
    NothingToSay,
    #[error(transparent)]
    Unexpected(#[from] Unexpected),
    /// The client has not authenticated. What he is told leaves first.
    #[error("the client was rejected")]
    Refused(Option<Response>),
}
