//! Collects the gauges of a running broker for `/metrics`.

mod groups;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use broker_common::prometheus::exposition::Exposition;
use broker_coordinator::transaction::view::StateCounts;
use controller::MetadataImage;
use controller::image::topics::{PartitionRegistration, TopicImage};
use protocol_codec::BrokerId;
use rustls_pki_types::UnixTime;
use storage::{Log, TopicPartition};

use crate::broker::Broker;
use crate::metrics::controller::{ControllerGauges, RaftGauges};
use crate::metrics::kafka::{self, ListenerGauges, PartitionGauges, ReplicaManagerGauges};
use crate::metrics::{Gauges, cleaner};
use crate::quota::metrics;
use crate::replication::Partition;
use crate::replication::partition::ReplicaSummary;

/// The gauges of one broker. It does not keep the broker alive.
#[derive(Debug)]
pub(super) struct BrokerGauges {
    broker: Weak<Broker>,
}

impl BrokerGauges {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self { broker: Arc::downgrade(broker) }
    }
}

impl Gauges for BrokerGauges {
    fn collect(&self, out: &mut Exposition) {
        let Some(broker) = self.broker.upgrade() else { return };
        let image = broker.image();
        let mut totals = ReplicaManagerGauges::default();
        for topic in image.topics.iter() {
            kafka::topic_partitions(out, &topic.name, topic.partitions().len());
            for (index, registration) in topic.numbered_partitions() {
                if let Some(partition) = broker.replicas().partition(&topic.name, index) {
                    collect_partition(out, topic, registration, &partition, &mut totals);
                    totals.late_transactions +=
                        usize::from(has_late_transaction(&broker, &partition));
                }
            }
        }
        for topic in broker.replicas().topics().iter() {
            topic.counters.collect_topic(&topic.name, out);
        }
        let dirs = broker.log_manager().describe_dirs();
        totals.offline_log_directories = dirs.iter().filter(|d| d.offline_reason.is_some()).count();
        totals.hung_log_directories = dirs.iter().filter(|dir| dir.is_hung).count();
        totals.corrupt_files = broker.log_manager().corrupt_files();
        totals.collect(out);
        kafka::truncations(out, broker.log_manager().truncations_below_high_watermark());
        let isr = broker.replicas().isr_counters();
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        kafka::isr_changes(out, count(&isr.shrinks), count(&isr.expands));
        kafka::unclean_elections(out, count(&isr.unclean_elections));
        connectivity(&broker, out);
        let now_ms = broker.clock().wall_ms();
        cleaner::collect(&broker.log_manager().cleaner_status(now_ms), out);
        let quorum = broker.controller().quorum_status();
        controller(&image, quorum.leader == Some(broker.node_id())).collect(out);
        let raft = RaftGauges {
            leader: BrokerId::to_wire(quorum.leader),
            epoch: quorum.leader_epoch,
            high_watermark: quorum.high_watermark,
        };
        raft.collect(out);
        let addresses: Vec<(i32, String)> = image
            .brokers
            .unfenced()
            .filter_map(|node| Some((node.id.0, node.endpoints.first()?)))
            .map(|(id, endpoint)| (id, format!("{}:{}", endpoint.host, endpoint.port)))
            .collect();
        kafka::brokers(out, addresses.iter().map(|(id, address)| (*id, address.as_str())));
        metrics::collect(broker.quotas(), out);
        broker.authorizer().collect(Instant::now(), out);
        groups::collect(&broker, out);
        broker.fetch_sessions().collect(out);
        broker.shares().collect_memory(out);
        broker.shares().archive_metrics().collect(out);
        broker.net().processing.collect(out);
        transactions(&broker, out);
        broker.telemetry().collect(broker.clock().monotonic_ms(), out);
        let now = u64::try_from(now_ms).unwrap_or(0);
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now));
        for (listener, expiry) in broker.tls().expiries() {
            kafka::certificate(out, listener, expiry.days_left(now));
        }
        for (listener, connections) in connections(&broker) {
            ListenerGauges { listener: &listener, connections }.collect(out);
        }
    }
}

fn connectivity(broker: &Broker, out: &mut Exposition) {
    let connectivity = broker.connectivity();
    let help =
        "1 while this broker has lost the controller and other brokers and redirects clients.";
    out.gauge(
        "barnabas_broker_isolated",
        help,
        &[],
        f64::from(u8::from(connectivity.is_isolated())),
    );
    let help = "Active brokers whose inter-broker listener does not respond to this broker.";
    out.gauge("barnabas_unreachable_brokers", help, &[], connectivity.unreachable_count() as f64);
}

fn collect_partition(
    out: &mut Exposition,
    topic: &TopicImage,
    registration: &PartitionRegistration,
    partition: &Partition,
    totals: &mut ReplicaManagerGauges,
) {
    totals.partitions += 1;
    totals.leaders += usize::from(partition.is_leader());
    let Some(log) = partition.log() else {
        totals.offline_replicas += 1;
        return;
    };
    // Replicas that a reassignment is adding do not count as under-replicated.
    let ReplicaSummary { replicas, in_sync, .. } = partition.replication();
    let min_isr = usize::try_from(log.config().min_insync_replicas).unwrap_or(1).min(replicas);
    if partition.is_leader() {
        totals.under_replicated += usize::from(in_sync < replicas);
        let is_enough = partition.has_enough_in_sync(log.config().min_insync_replicas);
        totals.under_min_isr += usize::from(!is_enough);
        totals.at_min_isr += usize::from(is_enough && in_sync == min_isr);
        let moves = [&registration.adding_replicas, &registration.removing_replicas];
        totals.reassigning += usize::from(moves.iter().any(|replicas| !replicas.is_empty()));
    }
    totals.max_lag = totals.max_lag.max(partition.lag().unwrap_or(0));
    if !log.is_blocked() {
        totals.producer_ids += log.active_producers().len();
    }
    let gauges = PartitionGauges {
        topic: &topic.name,
        partition: partition.topic_partition().partition,
        leader: BrokerId::to_wire(registration.leader),
        preferred_leader: BrokerId::to_wire(registration.replicas.first().copied()),
        replicas,
        in_sync_replicas: in_sync,
        min_in_sync_replicas: min_isr,
        size: log.size(),
        log_start_offset: log.log_start_offset().0,
        log_end_offset: log.log_end_offset().0,
        high_watermark: Partition::high_watermark(log).0,
        segments: log.segment_count(),
    };
    gauges.collect(out);
}

/// How long after the maximum transaction timeout Kafka counts a transaction as late.
const LATE_AFTER_MS: i64 = 5 * 60 * 1000;

/// Returns whether a partition has an open transaction that should have ended long ago. It blocks all `read_committed`
/// consumers (see `barnabas txn open`).
fn has_late_transaction(broker: &Broker, partition: &Partition) -> bool {
    let Some(log) = partition.log().filter(|_| partition.is_leader()) else { return false };
    if log.is_blocked() || log.last_stable_offset() == Partition::high_watermark(log) {
        return false;
    }
    let timeout_ms = i64::from(broker.config().transactions.transaction_max_timeout_ms);
    let since_ms = broker.clock().wall_ms().saturating_sub(timeout_ms + LATE_AFTER_MS);
    let producers = log.active_producers();
    let open = producers.iter().filter(|item| item.current_txn_first_offset().is_some());
    open.map(|producer| producer.last_timestamp()).any(|last_ms| last_ms < since_ms)
}

fn controller(image: &MetadataImage, is_active: bool) -> ControllerGauges {
    let count = |is: fn(&PartitionRegistration) -> bool| {
        let partitions = image.topics.iter().flat_map(|topic| topic.partitions());
        partitions.filter(|partition| is(partition)).count()
    };
    let active = image.brokers.unfenced().count();
    ControllerGauges {
        is_active,
        topics: image.topics.len(),
        partitions: image.topics.partition_count(),
        topic_config_bytes: image.configs.topic_bytes(),
        group_config_bytes: image.configs.group_bytes(),
        delegation_token_bytes: image.delegation_tokens.bytes(),
        offline_partitions: count(|item| item.leader.is_none()),
        preferred_replica_imbalance: count(|item| {
            item.leader.is_none_or(|id| item.replicas.first() != Some(&id))
        }),
        active_brokers: active,
        fenced_brokers: image.brokers.len() - active,
        last_applied_offset: i64::try_from(image.last_applied.index).unwrap_or(i64::MAX),
    }
}

/// Writes the number of transactional ids per state, and the transactions that block consumers.
fn transactions(broker: &Broker, out: &mut Exposition) {
    let mut by_state = StateCounts::default();
    broker.transactions().visit_machines(|machine| by_state.add(machine.state_counts()));
    for (state, count) in by_state.iter() {
        kafka::transactional_ids(out, state.name(), count);
    }
    for held in broker.held_back().readers().held(Instant::now()) {
        let TopicPartition { topic, partition } = &held.partition;
        let replica = broker.replicas().partition(topic, *partition);
        // The transaction may have ended since the last fetch.
        let is_unchanged = |log: &Arc<Log>| log.last_stable_offset() == held.last_stable_offset;
        if replica.is_some_and(|replica| replica.log().is_some_and(is_unchanged)) {
            crate::transaction::blocked_readers::readers::blocked_readers(out, &held);
        }
    }
}

/// Returns the number of open connections per listener.
fn connections(broker: &Broker) -> BTreeMap<Arc<str>, usize> {
    broker.net().open_connections.open_by_listener()
}
