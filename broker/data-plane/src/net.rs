//! The network layer: listeners and connection limits.
//!
//! Each connection has one task ([`crate::connection`]). The resources that a client can hold are bounded:
//! [`open_connections`] limits connections, [`crate::connection::pending`] limits requests in flight, and
//! [`broker_transport`] limits buffer memory and slow transfers.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_transport::budget::MemoryBudget;
use broker_transport::buffers::BufferPool;
use broker_transport::cpu::CpuTurns;
use broker_transport::processing::ProcessingBudget;
use tokio::sync::watch;

pub mod accept;
pub(crate) mod console;
pub mod listener;
pub mod open_connections;
mod socket_buffers;

use self::open_connections::OpenConnections;
use self::socket_buffers::SocketBuffers;
use crate::fault_rules::FaultRules;

/// The connection configs. A change applies only to new connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetSettings {
    /// `socket.request.max.bytes`.
    pub frame_bytes_max: usize,
    /// `connections.max.idle.ms`.
    pub idle_max: Duration,
    /// `socket.send.buffer.bytes`; `None` leaves it to the kernel.
    pub send_buffer_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` leaves it to the kernel.
    pub receive_buffer_bytes: Option<usize>,
    /// Whether busy connections may get larger socket buffers. Only the value at startup applies.
    pub buffers_may_grow: bool,
    /// The size that one response may have even if it exceeds the budget. Only the value at startup applies.
    pub response_limit_min_bytes: usize,
}

/// The state shared by all connections.
#[derive(Debug)]
pub struct NetContext {
    pub pool: Arc<BufferPool>,
    pub budget: MemoryBudget,
    /// A separate budget for requests from unauthenticated connections, so that they cannot block other clients.
    pub unauth_budget: MemoryBudget,
    /// The budget for unsent responses. Its capacity equals that for large requests.
    pub response_budget: MemoryBudget,
    /// The size limit for the encoded part of one response.
    pub response_bytes_max: usize,
    /// The budget for decoding and processing requests. Its capacity equals that for large requests.
    pub processing: ProcessingBudget,
    /// The turns of principals at slow work.
    pub cpu: Arc<CpuTurns>,
    pub(crate) socket_buffers: SocketBuffers,
    pub open_connections: Arc<OpenConnections>,
    pub rejections: RejectionLog,
    pub console: console::ConsoleLink,
    /// The number of started requests that are waiting to complete.
    pub waiting: AtomicUsize,
    /// Each client connection holds a receiver, so `closed()` completes when no client is connected.
    pub clients: watch::Sender<()>,
    /// Set only by `barnabas dev`.
    pub fault_rules: OnceLock<FaultRules>,
    settings: ArcSwap<NetSettings>,
    connections: AtomicU64,
    pub(crate) draining: Arc<AtomicBool>,
}

/// The limit that caused a connection to be rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooManyConnections {
    #[error("the broker already has {0} connections (max.connections)")]
    Broker(usize),
    #[error("the listener already has {0} connections (its max.connections)")]
    Listener(usize),
    #[error("this address already has {0} connections (max.connections.per.ip)")]
    Ip(usize),
    #[error("this address exceeds its connection_creation_rate quota")]
    Rate,
    #[error("the remaining file descriptors are reserved for logs and other nodes (ulimit -n)")]
    Descriptors,
    #[error(
        "this address has {0} unauthenticated connections, and few file descriptors are left (ulimit -n)"
    )]
    Unauthenticated(usize),
}

/// Counts rejected connections and logs a sample of them.
#[derive(Debug, Default)]
pub struct RejectionLog {
    count: AtomicU64,
}

/// Unauthenticated connections get an additional budget of this fraction of the request memory.
const UNAUTH_BUDGET_DIVISOR: u64 = 8;

/// Enlarged socket buffers get an additional budget of this fraction of the request memory.
const SOCKET_BUFFERS_DIVISOR: usize = 16;

/// One in this many rejections is logged.
const REJECTIONS_PER_LOG_LINE: u64 = 1000;

impl Default for NetSettings {
    fn default() -> Self {
        Self {
            frame_bytes_max: 100 << 20,
            idle_max: Duration::from_secs(600),
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
            buffers_may_grow: false,
            response_limit_min_bytes: 0,
        }
    }
}

impl NetContext {
    /// Creates the shared state. The other budgets are sized from `budget`.
    pub fn new(
        settings: NetSettings,
        budget: MemoryBudget,
        open_connections: Arc<OpenConnections>,
    ) -> Self {
        let socket_bytes = 2 * budget.capacity_bytes() / SOCKET_BUFFERS_DIVISOR;
        let socket_bytes = if settings.buffers_may_grow { socket_bytes } else { 0 };
        Self {
            pool: Arc::new(BufferPool::for_all_cores()),
            unauth_budget: MemoryBudget::new(
                2 * budget.capacity_bytes() as u64 / UNAUTH_BUDGET_DIVISOR,
            ),
            response_budget: MemoryBudget::new(2 * budget.capacity_bytes() as u64),
            response_bytes_max: budget.capacity_bytes().max(settings.response_limit_min_bytes),
            cpu: Arc::new(CpuTurns::new(node_common::blocking::parallelism())),
            processing: ProcessingBudget::new(budget.capacity_bytes()),
            socket_buffers: SocketBuffers::new(socket_bytes),
            budget,
            open_connections,
            rejections: RejectionLog::default(),
            console: console::ConsoleLink::default(),
            waiting: AtomicUsize::new(0),
            clients: watch::Sender::new(()),
            fault_rules: OnceLock::new(),
            settings: ArcSwap::from_pointee(settings),
            connections: AtomicU64::new(0),
            draining: Arc::default(),
        }
    }

    /// Returns the current connection configs.
    pub fn settings(&self) -> Arc<NetSettings> {
        self.settings.load_full()
    }

    /// Replaces the configs for new connections.
    pub fn set_settings(&self, settings: NetSettings) {
        self.settings.store(Arc::new(settings));
    }

    /// Returns a connection ID that is unique in this process.
    pub fn next_connection_id(&self) -> u64 {
        self.connections.fetch_add(1, Ordering::Relaxed)
    }

    /// Stops all connections from starting new requests.
    pub fn start_draining(&self) {
        self.draining.store(true, Ordering::Release);
    }

    /// Returns whether the node is shutting down and starts no new requests.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }
}

impl RejectionLog {
    /// Records a rejected connection.
    pub fn report(&self, peer: SocketAddr, reason: &TooManyConnections) {
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        if count.is_multiple_of(REJECTIONS_PER_LOG_LINE) {
            tracing::warn!(%peer, refused = count + 1, "Connection refused: {reason}");
        }
    }
}
