//! Delays the next request of a connection while its client has a [CPU backlog](broker_quota::Quota::cpu_backlog).

use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use broker_quota::Usage;
use broker_security::context::{ConnectionInfo, RequestContext};
use broker_security::{Operation, Resource};
use broker_transport::stream::Transport;
use protocol_codec::ApiKey;
use tokio::time::Instant;

use crate::broker::Broker;

/// How often a waiting connection checks for a changed quota and for a disconnect.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the last completed request of a connection came from a client and not from a node.
#[derive(Debug, Default)]
pub(super) struct IsClient(pub(super) AtomicBool);

/// The wait of one connection.
#[derive(Debug, Default)]
pub(crate) struct BacklogWait {
    /// The client ID of the latest request, which selects the quota.
    client_id: Option<Box<str>>,
    /// The latest start of the next request, so that the client's other connections cannot starve this one.
    until: Option<Instant>,
    /// Whether the client produces with `acks=0`, and may therefore disconnect before its records are read.
    skips_acks: bool,
}

impl BacklogWait {
    /// Returns how long to mute the connection before the next call, or `None` if the client has stopped waiting and
    /// disconnected. `frame` is the next request if it has arrived. It must start if the result is zero.
    pub(crate) fn check(
        &mut self,
        broker: &Broker,
        connection: &Arc<ConnectionInfo>,
        transport: &Transport,
        frame: Option<&[u8]>,
    ) -> Option<Duration> {
        if !broker.client_quotas().wants_cpu_time() || connection.is_unauthenticated() {
            return Some(Duration::ZERO);
        }
        if let Some(frame) = frame {
            self.skips_acks |= skips_acks(frame);
            let id = client_id(frame);
            if self.client_id.as_deref() != Some(&*id) {
                self.client_id = Some(Box::from(&*id));
                self.until = None;
            }
        }
        let remaining = self.remaining(broker, connection);
        if remaining.is_zero() && frame.is_some() {
            self.until = None;
        }
        if remaining > CHECK_INTERVAL && !self.skips_acks && is_closed(transport) {
            // An unread request may have `acks=0`, so the connection reads it first.
            return frame.is_none().then_some(Duration::ZERO);
        }
        Some(remaining.min(CHECK_INTERVAL))
    }

    fn remaining(&mut self, broker: &Broker, connection: &Arc<ConnectionInfo>) -> Duration {
        let Some(client_id) = &self.client_id else { return Duration::ZERO };
        let backlog = broker.client_quotas().cpu_backlog(connection, client_id);
        if backlog.is_zero() || may_be_node(broker, connection) {
            return Duration::ZERO;
        }
        let now = Instant::now();
        self.until.get_or_insert(now + backlog).saturating_duration_since(now).min(backlog)
    }

    /// Charges the remaining CPU time of a closed connection.
    pub(crate) fn close(&self, broker: &Broker, connection: &Arc<ConnectionInfo>) {
        charge_cpu_time(broker, connection, self.client_id.as_deref().unwrap_or_default());
    }
}

/// Charges the CPU time that no request has recorded. Otherwise, a client could avoid its quota with requests that fail.
pub(super) fn charge_cpu_time(broker: &Broker, connection: &Arc<ConnectionInfo>, client_id: &str) {
    let quotas = broker.client_quotas();
    if quotas.wants_cpu_time()
        && !connection.is_unauthenticated()
        && !may_be_node(broker, connection)
    {
        quotas.record(&Usage {
            connection,
            client_id,
            api: ApiKey::ApiVersions,
            request_bytes: 0,
            acquired_bytes: 0,
            is_inter_broker: false,
        });
    }
}

/// Before its first request completes, only its permissions identify a node.
fn may_be_node(broker: &Broker, connection: &Arc<ConnectionInfo>) -> bool {
    if connection.extensions.get::<IsClient>().0.load(Ordering::Relaxed) {
        return false;
    }
    let internal = RequestContext::internal(ApiKey::ApiVersions, 0);
    let context = RequestContext { connection: connection.clone(), ..internal };
    broker.would_allow(&context, Operation::ClusterAction, Resource::Cluster)
}

fn is_closed(transport: &Transport) -> bool {
    let closed = pin!(transport.closed());
    closed.poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

/// Returns the client ID of a request, which is empty if it is null or truncated.
pub(super) fn client_id(frame: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(split_client_id(frame).unwrap_or_default().0)
}

/// Returns the client ID of a request and the bytes that follow it.
fn split_client_id(frame: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&[.., high, low], rest) = frame.split_first_chunk::<10>()?;
    rest.split_at_checked(usize::try_from(i16::from_be_bytes([high, low])).unwrap_or(0))
}

/// Returns whether `frame` is a Produce request with `acks=0`. A null transactional ID precedes that field from version 3
/// on, and the header's empty tagged fields from version 9 on.
fn skips_acks(frame: &[u8]) -> bool {
    matches!(
        (frame, split_client_id(frame).unwrap_or_default().1),
        ([0, 0, 0, 0..=2, ..], [0, 0, ..])
            | ([0, 0, 0, 3..=8, ..], [0xff, 0xff, 0, 0, ..])
            | ([0, 0, 0, 9..=0xff, ..], [0, 0, 0, 0, ..])
    )
}
