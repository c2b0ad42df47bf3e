//! Reports consumers that an open transaction blocks. They see only empty responses, so the broker logs which
//! transaction they wait for and when it times out.
//!
//! - [`groups`]: groups that cannot fetch stable offsets
//! - `producers`: whether the producer of a transaction has died
//! - [`readers`]: `read_committed` consumers that wait at the last stable offset

pub(crate) mod groups;
mod producers;
pub mod readers;

use broker_client::Client;
use broker_coordinator::transaction::TransactionCoordinator;
use broker_coordinator::transaction::view::TransactionFilter;
use broker_replication::inter_broker::client_for;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use protocol_codec::messages::{describe_transactions, list_transactions};

use crate::transaction::context::TransactionContext;

/// The groups and partitions that open transactions are blocking.
#[derive(Debug, Default)]
pub struct BlockedReaders {
    groups: groups::BlockedGroups,
    readers: readers::BlockedPartitions,
}

impl BlockedReaders {
    /// Returns the partitions with blocked `read_committed` consumers.
    pub fn readers(&self) -> &readers::BlockedPartitions {
        &self.readers
    }
}

/// The transaction coordinators of all brokers. A producer ID alone does not identify its coordinator.
struct Coordinators {
    local: TransactionCoordinator,
    remote: Vec<Client>,
    /// Whether every partition of `__transaction_state` has a leader.
    is_complete: bool,
}

/// A coordinator has not responded, so the transaction may exist although it was not found.
struct Unavailable;

type Lookup = Result<Option<describe_transactions::TransactionState>, Unavailable>;

fn coordinators(context: &TransactionContext) -> Coordinators {
    let image = context.node.image();
    let remote =
        image.brokers.unfenced().filter_map(|peer| client_for(&context.node, peer.id)).collect();
    let topic = image.topics.by_name(TRANSACTION_STATE_TOPIC);
    let is_complete = topic.is_none_or(|it| it.partitions().all(|it| it.leader.is_some()));
    Coordinators { local: context.transactions.clone(), remote, is_complete }
}

/// Finds and describes a producer's transaction. Returns `None` only if no coordinator has one.
async fn transaction_of(coordinators: &Coordinators, producer_id: i64) -> Lookup {
    let mut is_complete = coordinators.is_complete;
    let mut found = find_locally(&coordinators.local, producer_id).await;
    for client in &coordinators.remote {
        match found {
            Ok(Some(_)) => break,
            _ => is_complete &= found.is_ok(),
        }
        found = find_remotely(client, producer_id).await;
    }
    match found? {
        Some(open) if open.error_code == 0 => Ok(Some(open)),
        None if is_complete => Ok(None),
        _ => Err(Unavailable),
    }
}

async fn find_locally(coordinator: &TransactionCoordinator, producer_id: i64) -> Lookup {
    let filter =
        TransactionFilter { states: None, producer_ids: vec![producer_id], longer_than_ms: -1 };
    let mut listed = coordinator.list(&[], filter).await.map_err(|_| Unavailable)?;
    let Some(listed) = listed.pop() else { return Ok(None) };
    Ok(coordinator.describe(vec![listed.transactional_id]).await.pop())
}

async fn find_remotely(client: &Client, producer_id: i64) -> Lookup {
    let list = list_transactions::Request {
        producer_id_filters: vec![producer_id],
        duration_filter: -1,
        ..Default::default()
    };
    let listed = client.call(0, &list).await.ok().filter(|response| response.error_code == 0);
    let Some(listed) = listed.ok_or(Unavailable)?.transaction_states.pop() else { return Ok(None) };
    let transactional_ids = vec![listed.transactional_id];
    let describe = describe_transactions::Request { transactional_ids };
    Ok(client.call(0, &describe).await.map_err(|_| Unavailable)?.transaction_states.pop())
}

/// Returns the seconds until the coordinator aborts a transaction.
fn seconds_left(open: &describe_transactions::TransactionState, now_ms: i64, grace_ms: i64) -> i64 {
    let timeout_ms = i64::from(open.transaction_timeout_ms).saturating_add(grace_ms);
    let left_ms = open.transaction_start_time_ms.saturating_add(timeout_ms) - now_ms;
    left_ms.max(0) / 1000
}
