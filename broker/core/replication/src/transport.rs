//! The interface that delivers Fetch responses through the object store instead of the follower's connection.
//!
//! Only the bytes of a response take that route. Its pointer keeps its place on the connection, and the follower applies and
//! acknowledges it like any other response. A transport therefore cannot affect the logs, the ISR or the high watermark.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_client::json_api::tier::TransportStatus;
use bytes::Bytes;
use controller::BoxFuture;
use protocol_codec::BrokerId;
use tokio::time::Instant;

/// Carries the responses for the in-sync followers of topics with `barnabas.replication.transport=bucket`.
///
/// The crate `broker-transit` is the only implementation.
pub trait ReplicationTransport: Debug + Send + Sync {
    /// Returns the minimum time between two ticks, or `None` if records go directly and at once. A leader withholds the records
    /// for `recipient` until the next tick.
    fn interval(&self, recipient: Recipient) -> Option<Duration>;

    /// Returns the time of the next tick, which all followers share, and schedules one if necessary.
    fn next_tick(&self) -> Instant;

    /// Uploads a response of `len` bytes, and returns its pointer. Returns `None` if the caller must send the response
    /// itself. `fill` writes the response, and is called before this method returns or never.
    fn upload(
        self: Arc<Self>,
        recipient: Recipient,
        len: usize,
        fill: &dyn Fn(&mut [u8]) -> io::Result<()>,
    ) -> BoxFuture<Option<Bytes>>;

    /// Returns whether this follower can currently download responses.
    fn accepts_pointers(&self) -> bool;

    /// Returns the response that `pointer` refers to, or `None` if the follower must fetch its records again.
    fn download(self: Arc<Self>, pointer: Bytes) -> BoxFuture<Option<Bytes>>;

    /// Records that a producer has a backlog, because its requests in flight limit its throughput.
    fn report_limited_producer(&self, client_id: &str, topic: &str);

    /// Returns the state for `barnabas doctor`.
    fn status(&self) -> TransportStatus;
}

/// The follower for which a response is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recipient {
    pub broker_id: BrokerId,
    /// The follower's result of [`ReplicationTransport::accepts_pointers`].
    pub accepts_pointers: bool,
    /// Whether the records must go directly, because the follower would soon leave the ISR or the leader is stopping.
    pub is_urgent: bool,
}
