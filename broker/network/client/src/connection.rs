//! One pipelined connection to a peer. Responses arrive in request order.

mod sasl;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use broker_config::SaslIdentity;
use broker_security::oauth::source::TokenSource;
use broker_transport::input::{FrameError, Input};
use broker_transport::output::{Output, WriteStatus};
use broker_transport::protocol_sniff;
use broker_transport::stream::Transport;
use bytes::Bytes;
use node_common::address::Address;
use socket2::SockRef;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};

use self::sasl::SaslError;
use super::{Call, ClientConfig, ClientError, TrafficCounters};

/// The maximum number of in-flight requests per connection.
const IN_FLIGHT_MAX: usize = 64;

/// The SASL authentication timeout. It allows for a peer that authenticates many clients at once.
const AUTH_TIMEOUT: Duration = Duration::from_secs(10);

/// The fraction of the session lifetime after which to re-authenticate. The rest lets in-flight requests finish.
const REAUTH_FRACTION: f64 = 0.8;

/// No further request is accepted while this many bytes are waiting to be written.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// The reason why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("the client was dropped")]
    Unused,
    #[error("closed by the peer")]
    Closed,
    #[error("no response within {} ms", .0.as_millis())]
    TimedOut(Duration),
    #[error("received a response with an unexpected correlation ID")]
    OutOfOrder,
    #[error("re-authentication failed: {0}")]
    AuthFailed(Box<SaslError>),
    #[error("the peer uses {0}, not the Kafka protocol")]
    WrongProtocol(&'static str),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Debug)]
pub(super) struct Connection {
    transport: Transport,
    input: Input,
    output: Output,
    in_flight: VecDeque<InFlight>,
    request_timeout: Duration,
    has_responded: bool,
    /// The SASL credentials, if the listener requires them.
    identity: Arc<ArcSwapOption<SaslIdentity>>,
    /// The peer's host, which is part of its Kerberos principal.
    host: Arc<str>,
    tokens: Arc<TokenSource>,
    client_id: Arc<str>,
    /// The time of the next re-authentication.
    reauth_at: Option<Instant>,
    traffic: Option<Arc<TrafficCounters>>,
}

/// A request that is waiting for its response.
#[derive(Debug)]
struct InFlight {
    correlation_id: i32,
    deadline: Instant,
    reply: oneshot::Sender<Result<Bytes, ClientError>>,
}

impl Connection {
    pub(super) fn new(transport: Transport, peer: &Address, config: &ClientConfig) -> Self {
        let pool = config.pool.clone();
        let budget = config.budget.clone();
        Self {
            transport,
            input: Input::new(pool, budget, config.response_bytes_max),
            output: Output::default(),
            in_flight: VecDeque::new(),
            request_timeout: config.request_timeout,
            has_responded: false,
            identity: config.security.sasl.clone(),
            tokens: config.security.tokens.clone(),
            host: peer.host.clone(),
            client_id: config.client_id.clone(),
            reauth_at: None,
            traffic: config.traffic.clone(),
        }
    }

    /// Authenticates if SASL is configured. No request may be in flight.
    pub(super) async fn authenticate(&mut self) -> Result<(), SaslError> {
        let Some(identity) = self.identity.load_full() else { return Ok(()) };
        let client_id = self.client_id.clone();
        let login = timeout(AUTH_TIMEOUT, sasl::authenticate(self, &identity, &client_id)).await;
        let lifetime = login.map_err(|_| SaslError::TimedOut(AUTH_TIMEOUT))??;
        self.reauth_at =
            lifetime.map(|lifetime| Instant::now() + lifetime.mul_f64(REAUTH_FRACTION));
        Ok(())
    }

    /// Returns whether the peer has sent at least one response.
    pub(super) fn has_responded(&self) -> bool {
        self.has_responded
    }

    /// Makes the kernel discard unsent data instead of retransmitting it for minutes. The callers have already seen
    /// these requests fail, so they must not arrive late.
    pub(super) fn abandon(&self) {
        if let Err(error) = SockRef::from(self.transport.socket()).set_linger(Some(Duration::ZERO))
        {
            tracing::warn!(
                "Failed to reset an abandoned connection, so it may still deliver requests: {error}"
            );
        }
    }

    /// Sends one request on an idle connection and waits for the response.
    pub(super) async fn exchange(&mut self, request: Bytes) -> Result<Bytes, CloseReason> {
        self.output.push(request);
        self.output.write_all(&mut self.transport).await?;
        loop {
            if let Some(response) = self.input.next_frame()? {
                return Ok(response);
            }
            self.transport.readable().await?;
            self.read().await?;
        }
    }

    /// Processes calls until the connection closes, then fails all in-flight requests. It keeps `next_reauth` up to date.
    pub(super) async fn serve(
        &mut self,
        peer: &Address,
        calls: &mut mpsc::Receiver<Call>,
        next_reauth: &watch::Sender<Option<Instant>>,
    ) -> CloseReason {
        let end = loop {
            if *next_reauth.borrow() != self.reauth_at {
                next_reauth.send_replace(self.reauth_at);
            }
            if let Err(end) = self.handle_next_event(calls).await {
                break end;
            }
        };
        let reason: Arc<str> = end.to_string().into();
        for request in self.in_flight.drain(..) {
            let error = ClientError::Disconnected { peer: peer.clone(), reason: reason.clone() };
            let _gone = request.reply.send(Err(error));
        }
        end
    }

    /// Waits for one event and handles it.
    async fn handle_next_event(
        &mut self,
        calls: &mut mpsc::Receiver<Call>,
    ) -> Result<(), CloseReason> {
        let is_due = self.reauth_at.is_some_and(|at| at <= Instant::now());
        if is_due && self.in_flight.is_empty() {
            return self
                .authenticate()
                .await
                .map_err(|error| CloseReason::AuthFailed(error.into()));
        }
        let reauth_at = self.reauth_at.filter(|_| !is_due);
        let has_capacity = !is_due
            && self.in_flight.len() < IN_FLIGHT_MAX
            && self.output.bytes() < OUTPUT_BYTES_MAX;
        let oldest = self.in_flight.front().map(|request| request.deadline);
        tokio::select! {
            call = calls.recv(), if has_capacity => {
                self.enqueue(call.ok_or(CloseReason::Unused)?);
                while self.in_flight.len() < IN_FLIGHT_MAX
                    && self.output.bytes() < OUTPUT_BYTES_MAX
                    && let Ok(call) = calls.try_recv()
                {
                    self.enqueue(call);
                }
                self.write()?;
            }
            ready = self.transport.readable() => {
                ready?;
                self.read().await?;
                if let Some(protocol) = self.input.first_bytes().and_then(protocol_sniff::detect_server) {
                    return Err(CloseReason::WrongProtocol(protocol));
                }
                while let Some(response) = self.input.next_frame()? {
                    self.handle_response(response)?;
                }
                self.input.release();
            }
            ready = self.transport.writable(), if !self.output.is_empty() => {
                ready?;
                self.write()?;
            }
            () = sleep_until(reauth_at.unwrap_or_else(Instant::now)), if reauth_at.is_some() => {}
            () = sleep_until(oldest.unwrap_or_else(Instant::now)), if oldest.is_some() => {
                return Err(CloseReason::TimedOut(self.request_timeout));
            }
        }
        Ok(())
    }

    fn enqueue(&mut self, call: Call) {
        if let Some(traffic) = &self.traffic {
            traffic.requests.fetch_add(1, Relaxed);
            traffic.bytes_sent.fetch_add(call.frame.len() as u64, Relaxed);
        }
        self.output.push(call.frame);
        if !call.expects_response {
            let _gone = call.response.send(Ok(Bytes::new()));
            return;
        }
        self.in_flight.push_back(InFlight {
            correlation_id: call.correlation_id,
            deadline: Instant::now() + self.request_timeout,
            reply: call.response,
        });
    }

    /// Writes as much as the socket accepts. Returns `true` if the output is drained.
    fn write(&mut self) -> Result<bool, CloseReason> {
        Ok(self.output.try_write(&mut self.transport)? == WriteStatus::All)
    }

    /// Reads the available bytes without waiting.
    async fn read(&mut self) -> Result<(), CloseReason> {
        self.input.prepare().await?;
        let read = poll_fn(|cx| Poll::Ready(pin!(self.input.read(&mut self.transport)).poll(cx)));
        match read.await {
            Poll::Ready(Ok(0)) => Err(CloseReason::Closed),
            Poll::Ready(Ok(_)) | Poll::Pending => Ok(()),
            Poll::Ready(Err(error)) => Err(error.into()),
        }
    }

    fn handle_response(&mut self, response: Bytes) -> Result<(), CloseReason> {
        let correlation_id = response.first_chunk().copied().map(i32::from_be_bytes);
        let oldest = self.in_flight.pop_front_if(|r| Some(r.correlation_id) == correlation_id);
        let request = oldest.ok_or(CloseReason::OutOfOrder)?;
        self.has_responded = true;
        if let Some(traffic) = &self.traffic {
            traffic.responses.fetch_add(1, Relaxed);
            // The frame's length prefix has been removed.
            traffic.bytes_received.fetch_add((size_of::<i32>() + response.len()) as u64, Relaxed);
        }
        let _gone = request.reply.send(Ok(response));
        Ok(())
    }
}
