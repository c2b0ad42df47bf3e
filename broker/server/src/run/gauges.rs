//! Collects the gauges of a running broker for `/metrics`.

pub(super) mod groups;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use broker_component::Components;
use broker_coordinator::transaction::view::StateCounts;
use broker_data_plane::broker::Broker;
use broker_metrics::controller::{ControllerGauges, local_state};
use broker_metrics::kafka::{self, ListenerGauges, PartitionGauges, ReplicaManagerGauges};
use broker_metrics::runtime::WorkerIdleness;
use broker_metrics::{Gauges, cleaner};
use broker_quorum::metrics::QuorumGauges;
use broker_quorum::peers::QuorumPeers;
use broker_quota::metrics;
use broker_replication::Partition;
use broker_replication::partition::ReplicaSummary;
use broker_replication::repair::RepairKind;
use controller::MetadataImage;
use controller::image::topics::{PartitionRegistration, TopicImage, effective_min_isr};
use node_common::prometheus::exposition::Exposition;
use rustls_pki_types::UnixTime;
use storage::{Log, TopicPartition};

use crate::features::Features;

/// The gauges of one broker. It does not keep the broker alive.
#[derive(Debug)]
pub(super) struct BrokerGauges {
    broker: Weak<Broker>,
    components: Weak<Components>,
    quorum: QuorumGauges,
    workers: WorkerIdleness,
}

impl BrokerGauges {
    /// `peers` is `None` on a standalone node.
    pub(super) fn new(
        broker: &Arc<Broker>,
        components: &Arc<Components>,
        peers: Option<&QuorumPeers>,
    ) -> Self {
        let now = Instant::now();
        let traffic = peers.and_then(QuorumPeers::traffic).unwrap_or_default();
        Self {
            broker: Arc::downgrade(broker),
            components: Arc::downgrade(components),
            quorum: QuorumGauges::new(now, traffic),
            workers: WorkerIdleness::new(now),
        }
    }
}

impl Gauges for BrokerGauges {
    fn collect(&self, out: &mut Exposition) {
        let Some(broker) = self.broker.upgrade() else { return };
        let image = broker.image();
        let mut totals = ReplicaManagerGauges::default();
        let is_isolated = broker.connectivity().is_isolated();
        for topic in image.topics.iter() {
            for (index, registration) in topic.numbered_partitions() {
                if let Some(partition) = broker.replicas().partition(&topic.name, index) {
                    collect_partition(
                        out,
                        topic,
                        registration,
                        &partition,
                        is_isolated,
                        &mut totals,
                    );
                    totals.late_transactions +=
                        usize::from(has_late_transaction(&broker, &partition));
                }
            }
        }
        for topic in broker.replicas().topics().iter() {
            topic.counters.collect_topic(&topic.name, out);
        }
        add_storage_totals(&broker, &mut totals);
        totals.collect(out);
        replica_activity(&broker, out);
        connectivity(&broker, out);
        readiness(&broker, out);
        oauth(&broker, out);
        clock(&broker, out);
        let now_ms = broker.clock().wall_ms();
        cleaner::collect(&broker.log_manager().cleaner_status(now_ms), out);
        let quorum = broker.controller().quorum_status();
        let is_active_controller = quorum.leader == Some(broker.node_id());
        local_state(out, is_active_controller, image.last_applied.index);
        if is_active_controller {
            cluster_metadata(&image, out);
        }
        self.quorum.collect(&quorum, &broker.controller().raft_metrics(), Instant::now(), out);
        self.workers.collect(Instant::now(), out);
        if broker.config().roles.is_broker() {
            broker_state(&broker, &image, out);
            for (dir, space) in broker.log_manager().last_known_space() {
                kafka::disk_space(out, dir, space);
            }
        }
        metrics::collect(broker.quotas(), out);
        broker.authorizer().collect(Instant::now(), out);
        if let Some(components) = self.components.upgrade() {
            components.collect(out);
        }
        broker.live_config().policies.collect(out);
        crate::limits::collect(&broker, out);
        broker.fetch_sessions().collect(out);
        broker.net().processing.collect(out);
        broker.net().cpu.collect(out);
        Features::of(&broker).telemetry.collect(broker.clock().monotonic_ms(), out);
        let now = u64::try_from(now_ms).unwrap_or(0);
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now));
        for (listener, expiry) in broker.tls().expiries() {
            kafka::certificate(out, listener, expiry.days_left(now));
        }
        for (listener, seconds) in broker.tls().crl_seconds_left(now) {
            kafka::revocation_list(out, listener, seconds);
        }
        for (listener, connections) in connections(&broker) {
            ListenerGauges { listener: &listener, connections }.collect(out);
        }
    }
}

fn add_storage_totals(broker: &Broker, totals: &mut ReplicaManagerGauges) {
    let dirs = || broker.log_manager().log_dirs();
    totals.offline_log_directories = dirs().filter(|dir| dir.is_offline()).count();
    totals.slow_log_directories = dirs().filter(|dir| dir.is_slow()).count();
    totals.full_log_directories = dirs().filter(|dir| dir.is_full()).count();
    totals.hung_log_directories = dirs().filter(|dir| dir.is_hung()).count();
    totals.producer_ids = broker.log_manager().producer_count().get();
    totals.corrupt_files = broker.log_manager().corrupt_files();
}

/// Writes the metrics of ISR changes, elections, fetchers, reassignments, commits, directory moves and truncations.
fn replica_activity(broker: &Broker, out: &mut Exposition) {
    let isr = broker.replicas().isr_counters();
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    kafka::isr_changes(out, count(&isr.shrinks), count(&isr.expands));
    kafka::unclean_elections(out, count(&isr.unclean_elections));
    broker.replicas().fetchers().collect(out);
    broker.replicas().throttles().collect(&broker.config().replication, out);
    for (dir, totals) in broker.log_manager().commit_totals() {
        kafka::group_commits(out, dir.path(), totals);
    }
    kafka::directory_moves(out, broker.log_manager().move_status());
    let repairs = &broker.replicas().context().repairs;
    let counts = RepairKind::ALL.map(|kind| (kind.label(), repairs.count(kind)));
    kafka::repairs(out, &counts, repairs.damaged_replicas());
    let help =
        "Replicas on this broker whose fsyncs are so slow that commits do not wait for them.";
    out.gauge("barnabas_slow_replicas", help, &[], broker.replicas().slow_replicas() as f64);
    kafka::truncations(out, broker.log_manager().truncations_below_high_watermark());
}

fn clock(broker: &Broker, out: &mut Exposition) {
    let help = "1 while the broker postpones expiry, because its system clock is suspect.";
    out.gauge("barnabas_clock_suspect", help, &[], f64::from(broker.clock().problem().is_some()));
}

fn oauth(broker: &Broker, out: &mut Exposition) {
    let help =
        "1 while this node fails to refresh the keys of an identity provider or its own token.";
    let keys = broker.authenticator().validators().is_failing();
    for (kind, is_failing) in [("jwks", keys), ("token", broker.is_token_refresh_failing())] {
        out.gauge("barnabas_oauth_refresh_failing", help, &[("kind", kind)], f64::from(is_failing));
    }
}

fn readiness(broker: &Broker, out: &mut Exposition) {
    let is_ready = f64::from(u8::from(broker.check_ready().is_ok()));
    out.gauge(
        "barnabas_node_ready",
        "1 while this node passes its readiness probe.",
        &[],
        is_ready,
    );
    let help = "Partitions whose ISR this broker must rejoin after startup before it is ready.";
    let remaining = broker.readiness().remaining() as f64;
    out.gauge("barnabas_readiness_remaining_partitions", help, &[], remaining);
}

/// Writes the cluster-wide series. They include partitions whose replicas are all offline.
fn cluster_metadata(image: &MetadataImage, out: &mut Exposition) {
    controller(image).collect(out);
    for topic in image.topics.iter() {
        kafka::topic_metadata(out, topic);
    }
    let addresses: Vec<(i32, String)> = image
        .brokers
        .unfenced()
        .filter_map(|node| Some((node.id.0, node.endpoints.first()?)))
        .map(|(id, endpoint)| (id, format!("{}:{}", endpoint.host, endpoint.port)))
        .collect();
    kafka::brokers(out, addresses.iter().map(|(id, address)| (*id, address.as_str())));
}

/// Writes the broker's state with the numbers of Kafka's `BrokerState`.
fn broker_state(broker: &Broker, image: &MetadataImage, out: &mut Exposition) {
    let registration = image.brokers.get(broker.node_id());
    let state = match registration.filter(|own| own.epoch == broker.epoch()) {
        _ if broker.net().is_draining() => 7.0,
        None => 1.0,
        Some(own) if own.in_controlled_shutdown => 6.0,
        Some(own) if own.fenced => 2.0,
        Some(_) => 3.0,
    };
    let help = "1 starting, 2 fenced, 3 running, 6 in controlled shutdown, 7 shutting down.";
    out.gauge("kafka_server_kafkaserver_brokerstate", help, &[], state);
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
    is_isolated: bool,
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
    let min_isr = effective_min_isr(log.config().min_insync_replicas, replicas);
    if partition.is_leader() {
        totals.under_replicated += usize::from(in_sync < replicas);
        let is_enough = partition.has_enough_in_sync(log.config().min_insync_replicas);
        totals.under_min_isr += usize::from(!is_enough);
        totals.at_min_isr += usize::from(is_enough && in_sync == min_isr);
        let moves = [&registration.adding_replicas, &registration.removing_replicas];
        totals.reassigning += usize::from(moves.iter().any(|replicas| !replicas.is_empty()));
    }
    totals.max_lag = totals.max_lag.max(partition.lag().unwrap_or(0));
    let gauges = PartitionGauges {
        topic: &topic.name,
        partition: partition.topic_partition().partition,
        // The other nodes replace an isolated leader, and the new leader then exports the same series.
        is_leader: partition.is_leader() && !is_isolated,
        replicas,
        in_sync_replicas: in_sync,
        min_in_sync_replicas: min_isr,
        size: log.size(),
        log_start_offset: log.log_start_offset().0,
        log_end_offset: log.log_end_offset().0,
        high_watermark: log.high_watermark().0,
        segments: log.segment_offsets().len(),
    };
    gauges.collect(out);
}

/// How long after the maximum transaction timeout Kafka counts a transaction as late.
const LATE_AFTER_MS: i64 = 5 * 60 * 1000;

/// Returns whether a partition has an open transaction that should have ended long ago. It blocks all `read_committed`
/// consumers (see `barnabas txn open`).
fn has_late_transaction(broker: &Broker, partition: &Partition) -> bool {
    let Some(log) = partition.log().filter(|_| partition.is_leader()) else { return false };
    if log.last_stable_offset() == log.high_watermark() {
        return false;
    }
    let timeout_ms = i64::from(broker.config().transactions.transaction_max_timeout_ms);
    let since_ms = broker.clock().wall_ms().saturating_sub(timeout_ms + LATE_AFTER_MS);
    let Some(producers) = log.active_producers() else { return false };
    let open = producers.iter().filter(|item| item.current_txn_first_offset().is_some());
    open.map(|producer| producer.last_timestamp()).any(|last_ms| last_ms < since_ms)
}

fn controller(image: &MetadataImage) -> ControllerGauges {
    let count = |is: fn(&PartitionRegistration) -> bool| {
        let partitions = image.topics.iter().flat_map(|topic| topic.partitions());
        partitions.filter(|partition| is(partition)).count()
    };
    let active = image.brokers.unfenced().count();
    ControllerGauges {
        topics: image.topics.len(),
        partitions: image.topics.partition_count(),
        offline_partitions: count(|item| item.leader.is_none()),
        preferred_replica_imbalance: count(|item| {
            item.leader.is_none_or(|id| item.replicas.first() != Some(&id))
        }),
        active_brokers: active,
        fenced_brokers: image.brokers.len() - active,
    }
}

/// Writes the number of transactional ids per state, and the transactions that block consumers.
pub(super) fn transactions(broker: &Broker, out: &mut Exposition) {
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
            broker_data_plane::transaction::blocked_readers::readers::blocked_readers(out, &held);
        }
    }
}

/// Returns the number of open connections per listener.
fn connections(broker: &Broker) -> BTreeMap<Arc<str>, usize> {
    broker.net().open_connections.open_by_listener()
}
