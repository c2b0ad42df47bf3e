//! Redirects clients away from a broker that may have been replaced without knowing it.
//!
//! A broker without heartbeat responses cannot determine whether it is isolated or all controllers are down. Its
//! followers show the difference, because they stop fetching when another broker is elected. The broker therefore
//! *suspends* each partition whose possible successors have stopped fetching: requests fail with
//! NOT_LEADER_OR_FOLLOWER, or with NOT_COORDINATOR for an internal topic. Followers can still fetch, and the partition
//! resumes when they do or when the controller responds.
//!
//! Slow disks also delay both heartbeat responses and fetches. A follower therefore does not count while it responds to
//! probes and lists this broker as unfenced. Neither does one that had stopped before the controller was lost. The
//! followers may also have crashed, so a suspension ends after five minutes unless a peer confirms the fencing.
//!
//! Suspension is for availability only. Safety rests on leader epochs and the ISR, never on these timeouts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_coordinator::runtime::{CoordinatorRuntime, StateMachine};
use broker_replication::Partition;
use broker_replication::connectivity::ConnectivityStatus;
use broker_replication::connectivity_monitor::TICK;
use broker_security::authenticator::responses::SaslReply;
use broker_security::context::RequestContext;
use controller::image::topics::PartitionRegistration;
use node_common::blocking;
use protocol_codec::Uuid;
use protocol_codec::messages::metadata;
use storage::catch_panic;
use tokio::time::sleep;

use crate::broker::{Broker, CONSOLE_CLIENT_ID};
use crate::response::MaybeLast;

/// A follower counts as lost when its next fetch is this much later than `replica.fetch.wait.max.ms`.
const FETCH_LATE_MS: i64 = 2_500;

/// A connection that is younger than this stays open, so that a client with no other broker to go to can still use
/// the partitions that are served here.
const CONNECTION_GRACE: Duration = Duration::from_secs(3);

/// Suspends and resumes partitions until the node stops. It sleeps while the controller responds.
pub async fn run(broker: Arc<Broker>) {
    let connectivity = broker.connectivity();
    let mut receiver = connectivity.subscribe();
    while !broker.net().is_draining() {
        let status = receiver.borrow_and_update().clone();
        if !status.suspects.is_empty() || connectivity.is_isolated() {
            blocking::allow(|| update(&broker, &status));
            sleep(TICK).await;
        } else if receiver.changed().await.is_err() {
            return;
        }
    }
}

fn update(broker: &Broker, status: &ConnectivityStatus) {
    let connectivity = broker.connectivity();
    // A metadata change is being applied. The next tick sees its result.
    let Some(_roles) = connectivity.roles.try_lock() else { return };
    let fetch_timeout_ms =
        i64::from(broker.config().replication.replica_fetch_wait_max_ms) + FETCH_LATE_MS;
    let topics = Arc::clone(&broker.replicas().topics());
    let may_be_replaced = !status.suspects.is_empty();
    let mut suspended = 0_usize;
    for partition in topics.partitions() {
        let suspends = may_be_replaced
            && if partition.is_leader() {
                partition.has_lost_successor(fetch_timeout_ms, &status.suspects)
            } else {
                partition.leadership().leader.is_some_and(|id| status.unreachable.contains(&id))
            };
        suspended += usize::from(suspends);
        if suspends || partition.is_suspended() {
            catch_panic(
                format_args!("suspending or resuming {}", partition.topic_partition()),
                || {
                    partition.set_suspended(suspends);
                    update_coordinator(broker.groups(), partition);
                    update_coordinator(broker.transactions(), partition);
                    update_coordinator(broker.shares().coordinator(), partition);
                },
            );
        }
    }
    let is_isolated = suspended > 0 || may_be_replaced && !status.unreachable.is_empty();
    match (connectivity.is_isolated.swap(is_isolated, Ordering::AcqRel), is_isolated) {
        (false, true) => tracing::warn!(
            suspended_partitions = suspended,
            "This broker is isolated: it has lost the active controller and other brokers, so it \
             redirects its clients"
        ),
        (true, false) => tracing::info!("This broker is no longer isolated"),
        _ => {}
    }
}

/// Unloads the coordinator of a suspended partition, which fails its pending requests, or reloads it after a resume.
fn update_coordinator<M: StateMachine>(coordinator: &CoordinatorRuntime<M>, partition: &Partition) {
    let name = partition.topic_partition();
    if &*name.topic != M::TOPIC || !partition.is_leader() {
        return;
    }
    coordinator.resigned(name.partition);
    if !partition.is_suspended() {
        coordinator.elected(name.partition, partition.leadership().epoch.0);
    }
}

/// Returns whether a partition has probably elected a new leader that is unknown to this broker. Metadata
/// responses then report no leader, which makes clients request the metadata again.
pub fn is_leader_stale(
    broker: &Broker,
    topic_id: &Uuid,
    number: i32,
    registration: &PartitionRegistration,
) -> bool {
    let connectivity = broker.connectivity();
    if !connectivity.is_isolated() {
        return false;
    }
    if registration.leader != Some(broker.node_id()) {
        return registration.isr.iter().any(|id| connectivity.is_unreachable(*id));
    }
    let topics = broker.replicas().topics();
    let partition = topics.by_id(topic_id).and_then(|topic| topic.partition(number));
    partition.is_some_and(|partition| partition.is_suspended())
}

/// Returns whether the client should use another broker. The web console is exempt, because it reports this node's state.
fn should_redirect(broker: &Broker, context: &RequestContext) -> bool {
    broker.connectivity().is_isolated() && context.client_id.as_deref() != Some(CONSOLE_CLIENT_ID)
}

/// Removes this broker from a Metadata response if it is isolated and leads none of the response's partitions.
/// librdkafka reconnects to a listed broker indefinitely, even if that broker closes each connection.
pub(crate) fn omit_unneeded_broker(
    broker: &Broker,
    context: &RequestContext,
    response: &mut metadata::Response,
) {
    if !should_redirect(broker, context) || response.brokers.len() <= 1 {
        return;
    }
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    if !partitions.any(|partition| partition.leader_id == broker.node_id().0) {
        response.brokers.retain(|listed| listed.node_id != broker.node_id().0);
    }
}

/// Closes the connection after a Metadata or FindCoordinator response if this broker is isolated. The Java client and
/// librdkafka keep sending requests to a connected broker, regardless of its responses.
pub fn redirect<R>(broker: &Broker, context: &RequestContext, response: R) -> MaybeLast<R> {
    let age = context.received.saturating_duration_since(context.connection.opened);
    if should_redirect(broker, context) && age >= CONNECTION_GRACE {
        MaybeLast(SaslReply::Close(response))
    } else {
        MaybeLast(SaslReply::KeepOpen(response))
    }
}
