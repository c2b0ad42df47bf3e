//! Reports `read_committed` consumers that wait at the last stable offset. Short waits are normal for Kafka Streams and
//! Flink, so only long ones appear in the log and in `/metrics`.
//!
//! Transactions that will time out are logged at most once a minute. A hanging transaction, which no coordinator knows
//! for this partition, needs a manual abort and is always logged.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_coordinator::runtime::owned::owned_str;
use broker_replication::Partition;
use node_common::prometheus::exposition::Exposition;
use node_common::task::spawn;
use parking_lot::Mutex;
use protocol_codec::messages::describe_transactions::TransactionState;
use protocol_codec::{Offset, StrBytes};
use storage::{TopicPartition, transactions};

use super::producers::Producers;
use super::{Coordinators, coordinators, seconds_left, transaction_of};
use crate::transaction::context::TransactionContext;

/// Most transactions end sooner, and are not reported.
const LOG_AFTER: Duration = Duration::from_secs(5);
/// A partition without a fetch for this long has no waiting consumers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The minimum interval between log lines about transactions that will time out.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The table is cleared when it reaches this size.
const PARTITIONS_MAX: usize = 1000;
/// A coordinator needs at most this long to end a transaction after its timeout, including a failover.
const ABORT_TIME_MAX: Duration = Duration::from_secs(60);

/// The partitions in which `read_committed` consumers are blocked.
#[derive(Debug, Clone, Default)]
pub struct BlockedPartitions {
    state: Arc<Mutex<State>>,
    pub(crate) producers: Arc<Producers>,
}

#[derive(Debug, Default)]
struct State {
    blocked: HashMap<TopicPartition, BlockedAt>,
    last_logged: Option<Instant>,
}

#[derive(Debug)]
struct BlockedAt {
    /// The last stable offset.
    at: Offset,
    since: Instant,
    last_request: Instant,
    /// When to look up the transaction. It is `None` once a coordinator has described it.
    next_lookup: Option<Instant>,
    transaction: Option<BlockingTransaction>,
}

/// The transaction that blocks consumers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockingTransaction {
    pub producer_id: i64,
    /// `None` if no coordinator of this cluster knows the transaction.
    pub transactional_id: Option<StrBytes>,
    pub state: TransactionHealth,
    /// When it becomes overdue, if it has a coordinator.
    deadline: Option<Instant>,
}

/// Whether an open transaction can be expected to commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionHealth {
    /// It is within its timeout, and nothing shows that its producer has failed.
    Open,
    /// Its producer's connection to this broker has closed while it was writing.
    Disconnected,
    /// Its coordinator should have ended it.
    Overdue,
    /// No coordinator will end it.
    Hanging,
}

/// A partition with blocked consumers, the blocking transaction and the wait so far.
#[derive(Debug, PartialEq, Eq)]
pub struct BlockedPartition {
    pub partition: TopicPartition,
    pub last_stable_offset: Offset,
    pub transaction: BlockingTransaction,
    pub waited: Duration,
}

impl BlockedPartitions {
    /// Records a fetch that was blocked at the last stable offset `at`. Returns whether to look up the transaction now.
    /// Lookups are repeated until one finds it, because a coordinator that moves can be missed.
    fn on_blocked(&self, partition: &TopicPartition, at: Offset, now: Instant) -> bool {
        let blocked = &mut self.state.lock().blocked;
        let known = blocked.get_mut(partition);
        let is_same =
            |entry: &&mut BlockedAt| entry.at == at && now - entry.last_request < IDLE_TIMEOUT;
        let Some(entry) = known.filter(is_same) else {
            if blocked.len() >= PARTITIONS_MAX {
                blocked.clear();
            }
            let entry = BlockedAt {
                at,
                since: now,
                last_request: now,
                next_lookup: Some(now + LOG_AFTER),
                transaction: None,
            };
            blocked.insert(partition.clone(), entry);
            return false;
        };
        entry.last_request = now;
        let is_due = entry.next_lookup.is_some_and(|at| now >= at);
        if is_due {
            entry.next_lookup = Some(now + LOG_AFTER);
        }
        is_due
    }

    /// Stores the result of a lookup, and returns whether it is new for any of the partitions.
    fn set_transaction(
        &self,
        partitions: &[(TopicPartition, Offset)],
        transaction: &BlockingTransaction,
    ) -> bool {
        let blocked = &mut self.state.lock().blocked;
        let mut is_new = false;
        for (partition, at) in partitions {
            let Some(entry) = blocked.get_mut(partition).filter(|it| it.at == *at) else {
                continue;
            };
            is_new |= entry.transaction.replace(transaction.clone()).as_ref() != Some(transaction);
            entry.next_lookup.take_if(|_| transaction.transactional_id.is_some());
        }
        is_new
    }

    /// Rate-limits the log lines about transactions that will time out.
    fn may_log(&self, now: Instant) -> bool {
        let last_logged = &mut self.state.lock().last_logged;
        let may = last_logged.is_none_or(|last_logged| now - last_logged >= LOG_INTERVAL);
        if may {
            *last_logged = Some(now);
        }
        may
    }

    /// Returns the blocked partitions whose transaction has been looked up.
    pub fn held(&self, now: Instant) -> Vec<BlockedPartition> {
        let blocked = &mut self.state.lock().blocked;
        blocked.retain(|_, entry| now - entry.last_request < IDLE_TIMEOUT);
        let held = blocked.iter().filter_map(|(partition, entry)| {
            let mut transaction = entry.transaction.clone()?;
            let id = transaction.transactional_id.as_deref();
            if transaction.deadline.is_some_and(|deadline| now >= deadline) {
                transaction.state = TransactionHealth::Overdue;
            } else if id.is_some_and(|id| self.producers.has_died(id)) {
                transaction.state = TransactionHealth::Disconnected;
            }
            Some(BlockedPartition {
                partition: partition.clone(),
                last_stable_offset: entry.at,
                transaction,
                waited: now - entry.since,
            })
        });
        held.collect()
    }
}

/// Records the partitions in which a fetch was blocked, each with its last stable offset. Logs the blocking transaction
/// if the wait lasts.
pub fn report<'a>(
    context: &TransactionContext,
    client_id: Option<&StrBytes>,
    blocked: impl Iterator<Item = (&'a Arc<Partition>, Offset)>,
) {
    let now = Instant::now();
    let tracker = context.held_back.readers();
    let mut by_producer: BTreeMap<i64, Vec<_>> = BTreeMap::new();
    for (partition, at) in blocked {
        let key = partition.topic_partition();
        if tracker.on_blocked(key, at, now)
            && let Some(producer_id) = partition.log().and_then(|log| transactions::blocking_producer(log, at))
            // The transactions of a mirror topic have their coordinators in the source cluster.
            && context.node.image().mirrors.read_only(&partition.topic_id()).is_none()
        {
            by_producer.entry(producer_id.0).or_default().push((Arc::clone(partition), at));
        }
    }
    if by_producer.is_empty() {
        return;
    }
    let report = BlockedReaderReport {
        client_id: client_id.map(owned_str).unwrap_or_default(),
        now_ms: context.node.clock.wall_ms(),
        grace_ms: context.node.config().transactions.abort_grace_ms,
        tracker: tracker.clone(),
        coordinators: coordinators(context),
    };
    spawn(async move {
        for (producer_id, partitions) in by_producer {
            report.log(producer_id, partitions).await;
        }
    });
}

/// The details for logging a blocked consumer.
struct BlockedReaderReport {
    client_id: StrBytes,
    now_ms: i64,
    grace_ms: i64,
    tracker: BlockedPartitions,
    coordinators: Coordinators,
}

impl BlockedReaderReport {
    async fn log(&self, producer_id: i64, mut blocked: Vec<(Arc<Partition>, Offset)>) {
        let Ok(open) = transaction_of(&self.coordinators, producer_id).await else { return };
        // The coordinator does not report a transaction that has ended during the lookup, which would look hanging.
        blocked.retain(|(partition, at)| {
            partition.log().is_some_and(|log| transactions::blocking_producer(log, *at).is_some())
        });
        let partitions = blocked.iter().map(|(it, at)| (it.topic_partition().clone(), *at));
        let is_known = |(partition, _): &(TopicPartition, Offset)| {
            open.as_ref().is_some_and(|open| has_partition(open, partition))
        };
        let (known, hanging): (Vec<_>, Vec<_>) = partitions.partition(is_known);
        let unknown = BlockingTransaction {
            producer_id,
            transactional_id: None,
            state: TransactionHealth::Hanging,
            deadline: None,
        };
        if let (Some(open), Some((partition, _))) = (&open, known.first()) {
            let left_s = seconds_left(open, self.now_ms, self.grace_ms);
            let transaction = BlockingTransaction {
                producer_id,
                transactional_id: Some(owned_str(&open.transactional_id)),
                state: TransactionHealth::Open,
                deadline: Instant::now()
                    .checked_add(Duration::from_secs(left_s.unsigned_abs()) + ABORT_TIME_MAX),
            };
            self.tracker.set_transaction(&known, &transaction);
            if self.tracker.may_log(Instant::now()) {
                let open_ms = self.now_ms.saturating_sub(open.transaction_start_time_ms);
                tracing::info!(
                    client_id = %self.client_id, %partition, partitions = known.len(),
                    transactional_id = %open.transactional_id, producer_id,
                    open_for_s = open_ms / 1000,
                    aborted_in_s = left_s,
                    "A read_committed consumer is blocked by an open transaction"
                );
            }
        }
        if let Some((partition, _)) = hanging.first()
            && self.tracker.set_transaction(&hanging, &unknown)
        {
            tracing::warn!(
                client_id = %self.client_id, %partition, partitions = hanging.len(), producer_id,
                "A read_committed consumer is blocked by a transaction that no \
                 coordinator knows for this partition. Run `barnabas txn open`"
            );
        }
    }
}

fn has_partition(
    open: &TransactionState,
    TopicPartition { topic, partition }: &TopicPartition,
) -> bool {
    let of_topic = open.topics.iter().find(|entry| *entry.topic == **topic);
    of_topic.is_some_and(|entry| entry.partitions.contains(partition))
}

/// Writes how long a transaction has blocked the consumers of a partition.
pub fn blocked_readers(out: &mut Exposition, held: &BlockedPartition) {
    let BlockedPartition { partition, transaction, waited, .. } = held;
    let state = match transaction.state {
        TransactionHealth::Open => "open",
        TransactionHealth::Disconnected => "disconnected",
        TransactionHealth::Overdue => "overdue",
        TransactionHealth::Hanging => "hanging",
    };
    let labels = [
        ("topic", &*partition.topic),
        ("partition", &*partition.partition.to_string()),
        ("transactional_id", transaction.transactional_id.as_deref().unwrap_or_default()),
        ("producer_id", &*transaction.producer_id.to_string()),
        ("state", state),
    ];
    let help = "How long read_committed consumers have been blocked by an open transaction, if more than \
         5 s. The state is open unless the transaction is a problem.";
    out.gauge("barnabas_blocked_readers_seconds", help, &labels, waited.as_secs_f64());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_wait_triggers_lookups_until_the_transaction_is_found() {
        let tracker = BlockedPartitions::default();
        let start = Instant::now();
        let partition = TopicPartition::new("t", 0);
        let at = |seconds| start + Duration::from_secs(seconds);
        // A different transaction each time.
        assert!((0..20).all(|second| !tracker.on_blocked(
            &partition,
            Offset(second as i64),
            at(second)
        )));
        let lookups = |seconds: std::ops::Range<u64>| {
            Vec::from_iter(seconds.filter(|it| tracker.on_blocked(&partition, Offset(7), at(*it))))
        };
        assert_eq!(lookups(20..35), [25, 30]);
        assert_eq!(tracker.held(at(34)), []);

        let partitions =
            [(partition.clone(), Offset(7)), (TopicPartition::new("gone", 0), Offset(7))];
        let mut transaction = BlockingTransaction {
            producer_id: 3,
            transactional_id: None,
            state: TransactionHealth::Hanging,
            deadline: None,
        };
        assert!(tracker.set_transaction(&partitions, &transaction));
        assert_eq!(lookups(35..40), [35]);
        assert!(!tracker.set_transaction(&partitions, &transaction));
        transaction.transactional_id = Some("writer".into());
        transaction.state = TransactionHealth::Open;
        transaction.deadline = Some(at(70));
        assert!(tracker.set_transaction(&partitions, &transaction));
        assert_eq!(lookups(40..60), [0; 0]);
        let waited = Duration::from_secs(40);
        let held =
            BlockedPartition { partition, last_stable_offset: Offset(7), transaction, waited };
        assert_eq!(tracker.held(at(60)), [held]);
        assert_eq!(tracker.held(at(70))[0].transaction.state, TransactionHealth::Overdue);
        // The consumers have stopped fetching.
        assert_eq!(tracker.held(at(90)), []);
    }

    #[test]
    fn log_lines_are_a_minute_apart() {
        let tracker = BlockedPartitions::default();
        let start = Instant::now();
        let logged = (0..150).filter(|s| tracker.may_log(start + Duration::from_secs(*s)));
        assert_eq!(logged.collect::<Vec<_>>(), [0, 60, 120]);
    }
}
