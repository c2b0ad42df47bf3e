//! Request dispatch: the wrapper around every request of the [API table](crate::api).
//!
//! The wrapper parses the header, rejects unsupported APIs and versions, charges ([`cost`]) and decodes the request,
//! and authorizes it if a single resource covers the whole request. It then runs the handler in a tracing span, catches
//! its panics, records quota usage, encodes the response and updates the metrics.
//!
//! Handlers authorize the individual topics of a request themselves ([`Broker::allows`]), and their table row declares
//! these checks.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use broker_coordinator::runtime::owned::owned_str;
use broker_metrics::RequestOutcome;
use broker_quota::Usage;
use broker_security::context::{ConnectionInfo, ListenerKind, RequestContext, without_secret};
use broker_security::sasl::FrameKind;
use bytes::Bytes;
use controller::image::client_quotas::QuotaKey;
use node_common::client_load::truncate_id;
use protocol_codec::ApiKey;
use protocol_codec::header::RequestHeader;
use protocol_codec::messages::Request;
use protocol_codec::wire::{DecodeError, Reader};

use crate::api::{Api, Serves, Waits, find};
use crate::broker::{Broker, Handler, is_own_tool};
use crate::handlers;
use crate::response::CompletedRequest;
use crate::response::Fault;
use crate::response::{IntoReply, Reply};

pub(crate) mod backlog;
pub mod cost;
mod inject;
pub mod running;
mod table;

pub use running::InFlightRequest;

/// Starts processing the request in `frame`.
///
/// # Errors
/// The header is malformed, the API or version is not supported, the client has not authenticated, or the request must
/// wait for a restore.
pub(crate) fn start<'a>(
    broker: &'a Broker,
    connection: &Arc<ConnectionInfo>,
    frame: Bytes,
) -> Result<InFlightRequest<'a>, Fault> {
    if let Some(exchange) = connection.exchange()
        && broker.authenticator().admit(exchange, &frame, || broker.clock().wall_ms())?
            == FrameKind::Bare
        && let Some(row) = find(ApiKey::SaslAuthenticate)
    {
        return Ok(start_raw_sasl_token(row, broker, connection, frame));
    }
    if let Some(context) = newer_api_versions(connection, &frame)
        && let Some(row) = find(ApiKey::ApiVersions)
    {
        let trace = running::RequestTrace::new(&context);
        backlog::charge_cpu_time(broker, connection, &backlog::client_id(&frame));
        let response =
            handlers::api_versions::unsupported_version(&context).map(CompletedRequest::from);
        let future = Box::pin(std::future::ready(response));
        return Ok(InFlightRequest::new(row, frame.len(), broker.metrics(), trace, future));
    }
    let request_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let header =
        RequestHeader::decode(&mut reader).map_err(|error| header_fault(error, &mut reader))?;
    let api = header.api_key;
    let version = header.api_version;
    let is_served =
        |row: &&Api| row.versions.contains(&version) && row.serves.is_reachable_by(connection);
    let Some((row, handler)) = find(api).filter(is_served).zip(handler_of(broker, api)) else {
        return Err(not_served(&header, connection));
    };
    // A slice would keep the frame, and its part of the memory budget, for as long as the request waits.
    let client_id = match row.waits {
        Waits::WhileConnected => header.client_id.as_ref().map(owned_str),
        Waits::Alone | Waits::Overlapping => header.client_id,
    };
    let context = RequestContext {
        api_key: api,
        api_version: version,
        correlation_id: header.correlation_id,
        client_id,
        connection: connection.clone(),
        received: Instant::now(),
        response_bytes_max: broker.net().response_bytes_max,
    };
    if let Some(reason) = broker.pending_restore()
        && broker_restore::waits_for_restore(api, is_own_tool(&context))
        && !has_broker_client_id(&context)
    {
        return Err(Fault::RestorePending(reason));
    }
    let trace = running::RequestTrace::new(&context);
    let future = match broker.net().fault_rules.get() {
        None => handler(broker, context, reader, request_bytes),
        Some(rules) => inject::start(rules, handler, broker, context, reader, request_bytes),
    };
    Ok(InFlightRequest::new(row, request_bytes, broker.metrics(), trace, future))
}

/// `reader` is at the position where decoding the header has failed.
#[cold]
fn header_fault(error: DecodeError, reader: &mut Reader) -> Fault {
    let DecodeError::UnknownApi(key) = error else { return Fault::Header(error) };
    // The version, the correlation ID and the client ID follow the key in the header of every API.
    let client_id = reader.i16().and_then(|_| reader.i32()).and_then(|_| reader.string(false));
    Fault::UnknownApi { client: logged_id(client_id.ok().as_deref()), key }
}

#[cold]
fn not_served(header: &RequestHeader, connection: &ConnectionInfo) -> Fault {
    let RequestHeader { api_key: api, api_version: version, .. } = *header;
    let client = logged_id(header.client_id.as_deref());
    match find(api) {
        Some(row) if !row.serves.is_reachable_by(connection) => {
            Fault::WrongListener { client, api }
        }
        Some(row) => {
            let (min, max) = row.versions.clone().into_inner();
            Fault::Version { client, api, version, min, max }
        }
        None => Fault::UnknownApi { client, key: api.code() },
    }
}

/// Returns the part of a client ID that a log line may show.
fn logged_id(client_id: Option<&str>) -> Box<str> {
    truncate_id(without_secret(client_id.unwrap_or_default())).into()
}

fn handler_of(broker: &Broker, api: ApiKey) -> Option<Handler> {
    handlers::handler(api).or_else(|| broker.admin_handler(api))
}

/// Starts a raw SASL token that has no request header.
fn start_raw_sasl_token<'a>(
    row: &'static Api,
    broker: &'a Broker,
    connection: &Arc<ConnectionInfo>,
    frame: Bytes,
) -> InFlightRequest<'a> {
    let context = RequestContext {
        api_key: row.key,
        api_version: 0,
        correlation_id: 0,
        client_id: None,
        connection: connection.clone(),
        received: Instant::now(),
        response_bytes_max: usize::MAX,
    };
    let trace = running::RequestTrace::new(&context);
    let request_bytes = frame.len();
    let future =
        Box::pin(
            async move { handlers::sasl_authenticate::raw_token(broker, &context, &frame).await },
        );
    InFlightRequest::new(row, request_bytes, broker.metrics(), trace, future)
}

/// Returns a context if `frame` is an ApiVersions request with an unsupported version. Only the bytes up to the
/// correlation id are parsed, because the format of the rest is unknown.
fn newer_api_versions(connection: &Arc<ConnectionInfo>, frame: &Bytes) -> Option<RequestContext> {
    let [k0, k1, v0, v1, correlation_id @ ..] = *frame.first_chunk::<8>()?;
    let api_version = i16::from_be_bytes([v0, v1]);
    let is_newer = i16::from_be_bytes([k0, k1]) == ApiKey::ApiVersions.code()
        && !ApiKey::ApiVersions.versions().contains(&api_version);
    is_newer.then(|| RequestContext {
        api_key: ApiKey::ApiVersions,
        api_version,
        correlation_id: i32::from_be_bytes(correlation_id),
        client_id: None,
        connection: connection.clone(),
        received: Instant::now(),
        response_bytes_max: usize::MAX,
    })
}

/// The kind of sender. An unauthorized request always counts as a client's, even if it claims to be from a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Client,
    Broker,
}

/// Completes a request that the wrapper has denied.
///
/// # Errors
/// The response cannot be encoded.
pub fn deny(
    broker: &Broker,
    context: &RequestContext,
    request_bytes: usize,
    response: impl IntoReply,
) -> Result<CompletedRequest, Fault> {
    complete(broker, context, request_bytes, response, Origin::Client)
}

/// Completes a request whose handler has returned.
///
/// # Errors
/// The handler has returned a fault, or the response cannot be encoded.
pub fn finish(
    broker: &Broker,
    context: &RequestContext,
    request_bytes: usize,
    response: impl IntoReply,
    serves: Serves,
) -> Result<CompletedRequest, Fault> {
    let is_for_broker = response.is_for_broker() || serves == Serves::Quorum;
    let origin = if is_for_broker { Origin::Broker } else { Origin::Client };
    complete(broker, context, request_bytes, response, origin)
}

/// Records the request's quota usage, sets the throttle time and encodes the response.
fn complete(
    broker: &Broker,
    context: &RequestContext,
    request_bytes: usize,
    mut response: impl IntoReply,
    origin: Origin,
) -> Result<CompletedRequest, Fault> {
    let throttle = record_usage(broker, context, request_bytes, &mut response, origin);
    let is_for_node = origin == Origin::Broker;
    let error_code = response.error_code();
    let reply = response.encode(context);
    if !is_for_node {
        let outcome = RequestOutcome { request_bytes, error_code, throttle, ..Default::default() };
        record_client(broker, context, outcome, reply.as_ref().ok());
    }
    Ok(CompletedRequest { reply: reply?, throttle, charge: None, is_for_node })
}

/// Adds a request to the statistics of its client, unless a node sent it.
fn record_client(
    broker: &Broker,
    context: &RequestContext,
    mut outcome: RequestOutcome,
    reply: Option<&Reply>,
) {
    // Without an authorizer, any client can pass for a broker. That must not hide the records that it moves.
    let moves_records = || {
        matches!(context.api_key, ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)
            && outcome.error_code == 0
            && !broker.is_own_request(context)
    };
    if context.connection.kind == ListenerKind::Controller
        || cost::is_from_node(broker, context) && !moves_records()
    {
        return;
    }
    if outcome.error_code != 0 && handlers::is_inspection(context) {
        outcome.error_code = 0;
    }
    if let Some(Reply::Response(response)) = reply {
        outcome.response_bytes = response.len();
    }
    if !outcome.throttle.is_zero() {
        let exceeded = broker.client_quotas().take_exceeded(&context.connection);
        outcome.quota = exceeded.unwrap_or(QuotaKey::ControllerMutationRate).name();
    }
    broker.metrics().clients.record(context, &outcome, broker.clock());
}

/// Records the request's quota usage, sets the throttle time, and returns how long to mute the connection.
fn record_usage(
    broker: &Broker,
    context: &RequestContext,
    request_bytes: usize,
    response: &mut dyn IntoReply,
    origin: Origin,
) -> Duration {
    let is_broker = has_broker_client_id(context);
    let is_handshake = matches!(
        context.api_key,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    );
    if origin == Origin::Client && !is_handshake && !is_broker {
        context.connection.count_as_client(&broker.net().clients);
    }
    let usage = Usage {
        connection: &context.connection,
        client_id: context.client_id.as_deref().unwrap_or_default(),
        api: context.api_key,
        request_bytes,
        acquired_bytes: response.acquired_bytes(),
        is_inter_broker: origin == Origin::Broker || is_broker && broker.is_own_request(context),
    };
    let quotas = broker.client_quotas();
    let mut throttle = quotas.record(&usage);
    if let Some(throttle_ms) = response.throttle_time_ms() {
        // The handler may have set a throttle time for the controller mutation quota.
        throttle = throttle.max(Duration::from_millis(u64::try_from(*throttle_ms).unwrap_or(0)));
        *throttle_ms = i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX);
    }
    if quotas.wants_cpu_time() {
        // Nodes also send requests such as ApiVersions, possibly as the same principal as clients.
        let is_client = !usage.is_inter_broker && !cost::is_from_node(broker, context);
        context
            .connection
            .extensions
            .get::<backlog::IsClient>()
            .0
            .store(is_client, Ordering::Relaxed);
    }
    throttle
}

/// Returns whether the client ID is one that brokers use, such as `broker-1-fetcher`. Any client can claim such an ID.
fn has_broker_client_id(context: &RequestContext) -> bool {
    let suffix = context.client_id.as_deref().and_then(|id| id.strip_prefix("broker-"));
    suffix.is_some_and(|suffix| suffix.starts_with(|c: char| c.is_ascii_digit()))
}

/// Returns whether the request in `frame` may start while another overlapping request waits.
pub(crate) fn overlaps(frame: &[u8]) -> bool {
    let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
    key.and_then(ApiKey::from_code)
        .and_then(find)
        .is_some_and(|api| api.waits == Waits::Overlapping)
}

/// Returns whether `frame` holds a Produce request.
pub(crate) fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&ApiKey::Produce.code().to_be_bytes())
}

/// The body of a request of any API. As a trait object, it lets all APIs share one copy of the admission code.
pub trait RequestBody: Any + Send {
    /// Replaces the body with the one in `reader`.
    fn read(&mut self, reader: &mut Reader, version: i16) -> Result<(), DecodeError>;

    /// Frees the decoded fields.
    fn clear(&mut self);
}

impl<R: Request + Default + Send + 'static> RequestBody for R {
    fn read(&mut self, reader: &mut Reader, version: i16) -> Result<(), DecodeError> {
        *self = R::decode(reader, version)?;
        Ok(())
    }

    fn clear(&mut self) {
        *self = R::default();
    }
}

fn decode(
    context: &RequestContext,
    reader: &mut Reader,
    request: &mut dyn RequestBody,
) -> Result<(), Fault> {
    let api = context.api_key;
    let version = context.api_version;
    request.read(reader, version).map_err(|error| Fault::Decode {
        client: logged_id(context.client_id.as_deref()),
        api,
        version,
        error,
    })?;
    let surplus = reader.remaining();
    if surplus > 0 {
        // Kafka ignores them, and librdkafka sends three after a Metadata request for all topics.
        tracing::debug!(%api, version, surplus, "Ignored trailing bytes after a request");
    }
    Ok(())
}
