//! Reports `read_committed` consumers that wait at the last stable offset. Short waits are normal for Kafka Streams and
//! Flink, so only long ones appear in the log and in `/metrics`.
//!
//! Transactions that will time out are logged at most once a minute. A hanging transaction, which no coordinator knows
//! for this partition, needs a manual abort and is always logged.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_common::prometheus::exposition::Exposition;
use broker_coordinator::runtime::owned::owned_str;
use parking_lot::Mutex;
use protocol_codec::StrBytes;
use protocol_codec::messages::describe_transactions::TransactionState;
use storage::TopicPartition;

use super::{Coordinators, coordinators, seconds_left, transaction_of};
use crate::replication::Partition;
use crate::transaction::context::TransactionContext;

/// Most transactions end sooner, and are not reported.
const PATIENCE: Duration = Duration::from_secs(5);
/// A partition without a fetch for this long has no waiting consumers.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);
/// The minimum interval between log lines about transactions that will time out.
const LINES_APART: Duration = Duration::from_secs(60);
/// The table is cleared when it reaches this size.
const PARTITIONS_MAX: usize = 1000;

/// The partitions in which `read_committed` consumers are blocked.
#[derive(Debug, Clone, Default)]
pub struct Standing(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    stops: HashMap<TopicPartition, Stop>,
    told: Option<Instant>,
}

#[derive(Debug)]
struct Stop {
    /// The last stable offset.
    at: i64,
    since: Instant,
    asked: Instant,
    holder: Whose,
}

/// The state of the lookup of the blocking transaction.
#[derive(Debug, PartialEq, Eq)]
enum Whose {
    NotAsked,
    Asked,
    Known(Holder),
}

/// The transaction that blocks consumers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    pub producer_id: i64,
    /// `None`: the transaction hangs, and no coordinator will end it.
    pub transactional_id: Option<StrBytes>,
}

/// A partition with blocked consumers, the blocking transaction and the wait so far.
#[derive(Debug, PartialEq, Eq)]
pub struct HeldPartition {
    pub partition: TopicPartition,
    pub last_stable_offset: i64,
    pub holder: Holder,
    pub waited: Duration,
}

impl Standing {
    /// Records a fetch that was blocked at the last stable offset `at`. Returns whether to look up the transaction now,
    /// which happens once.
    fn stopped(&self, partition: &TopicPartition, at: i64, now: Instant) -> bool {
        let stops = &mut self.0.lock().stops;
        let known = stops.get_mut(partition);
        let is_same = |stop: &&mut Stop| stop.at == at && now - stop.asked < FORGOTTEN_AFTER;
        let Some(stop) = known.filter(is_same) else {
            if stops.len() >= PARTITIONS_MAX {
                stops.clear();
            }
            let stop = Stop { at, since: now, asked: now, holder: Whose::NotAsked };
            stops.insert(partition.clone(), stop);
            return false;
        };
        stop.asked = now;
        let is_due = stop.holder == Whose::NotAsked && now - stop.since >= PATIENCE;
        if is_due {
            stop.holder = Whose::Asked;
        }
        is_due
    }

    fn learn(&self, partitions: &[TopicPartition], holder: &Holder) {
        let stops = &mut self.0.lock().stops;
        for partition in partitions {
            if let Some(stop) = stops.get_mut(partition) {
                stop.holder = Whose::Known(holder.clone());
            }
        }
    }

    /// Rate-limits the log lines about transactions that will time out.
    fn may_tell(&self, now: Instant) -> bool {
        let told = &mut self.0.lock().told;
        let may = told.is_none_or(|told| now - told >= LINES_APART);
        if may {
            *told = Some(now);
        }
        may
    }

    /// Returns the blocked partitions whose transaction has been looked up.
    pub fn held(&self, now: Instant) -> Vec<HeldPartition> {
        let stops = &mut self.0.lock().stops;
        stops.retain(|_, stop| now - stop.asked < FORGOTTEN_AFTER);
        let held = stops.iter().filter_map(|(partition, stop)| {
            let Whose::Known(holder) = &stop.holder else { return None };
            Some(HeldPartition {
                partition: partition.clone(),
                last_stable_offset: stop.at,
                holder: holder.clone(),
                waited: now - stop.since,
            })
        });
        held.collect()
    }
}

/// Records the partitions in which a fetch was blocked, each with its last stable offset. Logs the blocking transaction
/// if the wait lasts.
pub fn tell<'a>(
    context: &TransactionContext,
    client_id: Option<&StrBytes>,
    stopped: impl Iterator<Item = (&'a Arc<Partition>, i64)>,
) {
    let (now, standing) = (Instant::now(), context.held_back.readers());
    let mut by_producer: BTreeMap<i64, Vec<TopicPartition>> = BTreeMap::new();
    for (partition, at) in stopped {
        let place = partition.topic_partition();
        if standing.stopped(place, at, now)
            && let Some(producer_id) = partition.log().and_then(|log| log.holder_at(at))
        {
            by_producer.entry(producer_id).or_default().push(place.clone());
        }
    }
    if by_producer.is_empty() {
        return;
    }
    let waits = Waits {
        client_id: client_id.map(owned_str).unwrap_or_default(),
        now_ms: context.node.clock.wall_ms(),
        grace_ms: context.node.config().transactions.abort_grace_ms,
        standing: standing.clone(),
        coordinators: coordinators(context),
    };
    tokio::spawn(async move {
        for (producer_id, partitions) in by_producer {
            waits.explain(producer_id, partitions).await;
        }
    });
}

/// The details for logging a blocked consumer.
struct Waits {
    client_id: StrBytes,
    now_ms: i64,
    grace_ms: i64,
    standing: Standing,
    coordinators: Coordinators,
}

impl Waits {
    async fn explain(&self, producer_id: i64, partitions: Vec<TopicPartition>) {
        let open = transaction_of(&self.coordinators, producer_id).await;
        let is_known = |partition: &TopicPartition| {
            open.as_ref().is_some_and(|open| has_partition(open, partition))
        };
        let (known, hanging): (Vec<_>, Vec<_>) = partitions.into_iter().partition(is_known);
        if let (Some(open), Some(partition)) = (&open, known.first()) {
            let transactional_id = Some(owned_str(&open.transactional_id));
            self.standing.learn(&known, &Holder { producer_id, transactional_id });
            if self.standing.may_tell(Instant::now()) {
                let open_ms = self.now_ms.saturating_sub(open.transaction_start_time_ms);
                tracing::info!(
                    client_id = %self.client_id, %partition, partitions = known.len(),
                    transactional_id = %open.transactional_id, producer_id,
                    open_for_s = open_ms / 1000,
                    aborted_in_s = seconds_left(open, self.now_ms, self.grace_ms),
                    "A read_committed consumer is blocked by an open transaction"
                );
            }
        }
        if let Some(partition) = hanging.first() {
            self.standing.learn(&hanging, &Holder { producer_id, transactional_id: None });
            tracing::warn!(
                client_id = %self.client_id, %partition, partitions = hanging.len(), producer_id,
                "A read_committed consumer is blocked by a transaction that no reachable \
                 coordinator knows for this partition. Run `barnabas txn open`"
            );
        }
    }
}

fn has_partition(
    open: &TransactionState,
    TopicPartition { topic, partition }: &TopicPartition,
) -> bool {
    let of_topic = open.topics.iter().find(|one| *one.topic == **topic);
    of_topic.is_some_and(|one| one.partitions.contains(partition))
}

/// Writes how long a transaction has blocked the consumers of a partition.
pub fn held_back(out: &mut Exposition, held: &HeldPartition) {
    let HeldPartition { partition, holder, waited, .. } = held;
    let labels = [
        ("topic", &*partition.topic),
        ("partition", &*partition.partition.to_string()),
        ("transactional_id", holder.transactional_id.as_deref().unwrap_or_default()),
        ("producer_id", &*holder.producer_id.to_string()),
    ];
    let help = "How long read_committed consumers have been blocked by an open transaction, if more than \
         5 s. A transaction without a transactional id is hanging: no coordinator will end it.";
    out.gauge("barnabas_readers_held_back_seconds", help, &labels, waited.as_secs_f64());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_asked_once_for_whom_readers_wait_for_long() {
        let (standing, begun) = (Standing::default(), Instant::now());
        let partition = TopicPartition::new("t", 0);
        let at = |seconds| begun + Duration::from_secs(seconds);
        // A different transaction each time.
        assert!((0..20).all(|second| !standing.stopped(&partition, second as i64, at(second))));
        let asked = (20..60).filter(|second| standing.stopped(&partition, 7, at(*second)));
        assert_eq!(asked.collect::<Vec<_>>(), [25]);
        assert_eq!(standing.held(at(59)), []);

        let holder = Holder { producer_id: 3, transactional_id: Some("writer".into()) };
        standing.learn(&[partition.clone(), TopicPartition::new("gone", 0)], &holder);
        let waited = Duration::from_secs(40);
        let held = HeldPartition { partition, last_stable_offset: 7, holder, waited };
        assert_eq!(standing.held(at(60)), [held]);
        // The consumers have stopped fetching.
        assert_eq!(standing.held(at(90)), []);
    }

    #[test]
    fn lines_about_what_ends_by_itself_are_a_minute_apart() {
        let (standing, begun) = (Standing::default(), Instant::now());
        let told = (0..150).filter(|s| standing.may_tell(begun + Duration::from_secs(*s)));
        assert_eq!(told.collect::<Vec<_>>(), [0, 60, 120]);
    }
}
