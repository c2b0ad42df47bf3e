//! A fetcher's connection to its leader, and the fetches in flight on it.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use broker_client::{BufferPool, Client, ClientConfig, ClientError, Security};
use broker_config::BrokerConfig;
use node_common::address::Address;
use node_common::task::spawn;
use protocol_codec::BrokerId;
use protocol_codec::messages::Message;
use protocol_codec::messages::fetch::{Request, Response};
use protocol_codec::wire::Reader;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::fetch_session::next_epoch;
use crate::node::NodeContext;
use crate::transport::ReplicationTransport;

/// The Fetch version used between brokers.
const FETCH_VERSION: i16 = 17;

/// How often a pending fetch checks whether the leader has restarted.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A connection to the address that a leader has registered. Dropping it abandons its fetches.
#[derive(Debug)]
pub(super) struct LeaderConnection {
    leader: BrokerId,
    client: Client,
    /// The oldest fetch is first.
    in_flight: VecDeque<PendingFetch>,
}

type LeaderResponse = Pin<Box<dyn Future<Output = Result<Response, ClientError>> + Send + Sync>>;

enum PendingResponse {
    Direct(LeaderResponse),
    /// The result of [`resolve_pointer`].
    Resolved(oneshot::Receiver<Result<Response, FetchFailure>>),
}

struct PendingFetch {
    response: PendingResponse,
    /// The leader's broker epoch when the fetch was sent.
    broker_epoch: Option<i64>,
    check_at: Instant,
}

/// The reason why a connection must be replaced.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchFailure {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("the leader has restarted")]
    LeaderRestarted,
    /// A new connection notices the end of the fault sooner than TCP's retransmissions do.
    #[error("the leader is unreachable")]
    LeaderUnreachable,
    #[error("the response cannot be read from the bucket")]
    Download,
}

impl LeaderConnection {
    /// Starts to connect. Returns `None` if the leader has no inter-broker endpoint in the metadata.
    pub(super) fn open(
        node: &NodeContext,
        leader: BrokerId,
        pool: Arc<BufferPool>,
    ) -> Option<Self> {
        let config = client_config(&node.config(), node.to_brokers.clone());
        let client = Client::connect(address_of(node, leader)?, ClientConfig { pool, ..config });
        Some(Self { leader, client, in_flight: VecDeque::new() })
    }

    /// Returns whether the leader still has the address of this connection.
    pub(super) fn is_current(&self, node: &NodeContext) -> bool {
        let config = node.config();
        let image = node.image();
        let address = self.client.address();
        let broker = image.brokers.get(self.leader);
        let endpoint = broker.and_then(|broker| broker.endpoint(&config.listeners.inter_broker));
        endpoint.is_some_and(|it| it.host == address.host && it.port == address.port)
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Sends a fetch. Its session epoch is the one after the last response, and is advanced past the fetches in flight.
    pub(super) fn send(
        &mut self,
        node: &NodeContext,
        mut request: Request,
    ) -> Result<(), FetchFailure> {
        request.session_epoch =
            self.in_flight.iter().fold(request.session_epoch, |epoch, _| next_epoch(epoch));
        // A re-authentication delays all acknowledgements until the spare fetches have expired.
        let reauth_ms = self.client.time_to_reauth().as_micros().div_ceil(1_000);
        request.max_wait_ms = request.max_wait_ms.min(i32::try_from(reauth_ms).unwrap_or(i32::MAX));
        let response = Box::pin(self.client.try_send(FETCH_VERSION, &request)?.response());
        let response = match node.transport.as_ref().filter(|_| request.barnabas_accepts_pointer) {
            Some(transport) => resolve_pointer(transport.clone(), response),
            None => PendingResponse::Direct(response),
        };
        let broker_epoch = self.broker_epoch(node);
        let check_at = Instant::now() + LEADER_CHECK_INTERVAL;
        self.in_flight.push_back(PendingFetch { response, broker_epoch, check_at });
        Ok(())
    }

    /// Waits for the next response. It is cancel safe.
    pub(super) async fn receive(&mut self, node: &NodeContext) -> Result<Response, FetchFailure> {
        loop {
            let Some(oldest) = self.in_flight.front() else { return std::future::pending().await };
            let broker_epoch = oldest.broker_epoch;
            let check_at = oldest.check_at;
            match timeout_at(check_at, poll_fn(|cx| self.poll_receive(cx))).await {
                Ok(result) => return result,
                Err(_) if self.broker_epoch(node) != broker_epoch => {
                    return Err(FetchFailure::LeaderRestarted);
                }
                Err(_) if node.connectivity.is_unreachable(self.leader) => {
                    return Err(FetchFailure::LeaderUnreachable);
                }
                Err(_) => {}
            }
            if let Some(oldest) = self.in_flight.front_mut() {
                oldest.check_at = Instant::now() + LEADER_CHECK_INTERVAL;
            }
        }
    }

    /// Returns the next response if it has arrived.
    pub(super) fn try_receive(&mut self) -> Option<Result<Response, FetchFailure>> {
        match self.poll_receive(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Result<Response, FetchFailure>> {
        let Some(oldest) = self.in_flight.front_mut() else { return Poll::Pending };
        let result = match &mut oldest.response {
            PendingResponse::Direct(response) => {
                ready!(response.as_mut().poll(cx)).map_err(FetchFailure::from)
            }
            PendingResponse::Resolved(receiver) => {
                ready!(Pin::new(receiver).poll(cx)).unwrap_or(Err(FetchFailure::Download))
            }
        };
        self.in_flight.pop_front();
        Poll::Ready(result)
    }

    fn broker_epoch(&self, node: &NodeContext) -> Option<i64> {
        node.image().brokers.get(self.leader).map(|broker| broker.epoch)
    }
}

/// Replaces a pointer with the response that it refers to. A task does that, so that the downloads of a connection overlap,
/// and do not time out while the fetcher waits for its disk.
fn resolve_pointer(
    transport: Arc<dyn ReplicationTransport>,
    response: LeaderResponse,
) -> PendingResponse {
    let resolve = async move {
        let response = response.await?;
        if response.barnabas_pointer.is_empty() {
            return Ok(response);
        }
        let bytes = transport.download(response.barnabas_pointer).await;
        let mut reader = Reader::for_response(bytes.ok_or(FetchFailure::Download)?);
        Response::decode(&mut reader, FETCH_VERSION).map_err(|_| FetchFailure::Download)
    };
    let (mut sender, receiver) = oneshot::channel();
    spawn(async move {
        let result = tokio::select! {
            result = resolve => result,
            () = sender.closed() => return,
        };
        drop(sender.send(result));
    });
    PendingResponse::Resolved(receiver)
}

impl fmt::Debug for PendingFetch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingFetch").finish_non_exhaustive()
    }
}

fn address_of(node: &NodeContext, leader: BrokerId) -> Option<Address> {
    let config = node.config();
    let image = node.image();
    let endpoint = image.brokers.get(leader)?.endpoint(&config.listeners.inter_broker)?;
    Some(Address { host: endpoint.host.clone(), port: endpoint.port })
}

pub(super) fn client_config(broker: &BrokerConfig, security: Security) -> ClientConfig {
    let config = &broker.replication;
    let node_id = broker.node_id;
    let wait_ms = u64::try_from(config.replica_fetch_wait_max_ms).unwrap_or(0);
    let request_timeout =
        Duration::from_millis(wait_ms.saturating_add(config.replica_socket_timeout_ms));
    ClientConfig {
        client_id: format!("broker-{node_id}-fetcher").into(),
        request_timeout,
        // A failed fetch drops the client and its unfinished TLS and SASL handshakes, so it must wait for them.
        lost_after: request_timeout,
        receive_buffer_bytes: broker.peers.replica_receive_buffer_bytes,
        ..ClientConfig::for_peer(&broker.peers, security)
    }
}
