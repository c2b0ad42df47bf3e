//! Gauges of Kafka's subsystems under their usual names. The owners of the values fill in these structs, so that all
//! names are defined in one module.

use std::path::Path;

use controller::image::topics::TopicImage;
use node_common::prometheus::exposition::{Exposition, Labels, Priority};
use protocol_codec::BrokerId;
use storage::commit::CommitTotals;
use storage::fs::DiskSpace;
use storage::log_manager::MoveStatus;

/// One partition that this broker hosts.
#[derive(Debug, Clone, Copy)]
pub struct PartitionGauges<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// Whether this broker is the leader and is not isolated.
    pub is_leader: bool,
    pub replicas: usize,
    pub in_sync_replicas: usize,
    pub min_in_sync_replicas: usize,
    /// The log size in bytes.
    pub size: u64,
    pub log_start_offset: i64,
    pub log_end_offset: i64,
    /// The offset up to which consumers can read.
    pub high_watermark: i64,
    pub segments: usize,
}

/// Totals over all local replicas.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReplicaManagerGauges {
    pub partitions: usize,
    pub leaders: usize,
    pub offline_replicas: usize,
    pub under_replicated: usize,
    pub under_min_isr: usize,
    pub at_min_isr: usize,
    pub reassigning: usize,
    /// Leader partitions with a transaction that should have ended long ago.
    pub late_transactions: usize,
    /// The largest number of committed records that any local follower lacks.
    pub max_lag: i64,
    pub producer_ids: usize,
    pub offline_log_directories: usize,
    pub hung_log_directories: usize,
    pub slow_log_directories: usize,
    pub full_log_directories: usize,
    /// Sealed files that the scrub found to be corrupt.
    pub corrupt_files: usize,
}

/// Connections of one listener.
#[derive(Debug, Clone, Copy)]
pub struct ListenerGauges<'a> {
    pub listener: &'a str,
    pub connections: usize,
}

/// Writes the days until a listener's certificate expires. Kafka has no such metric.
pub fn certificate(out: &mut Exposition, listener: &str, days_left: i64) {
    let help = "Days until the certificate of a listener expires.";
    out.gauge("barnabas_certificate_days_left", help, &[("listener", listener)], days_left as f64);
}

/// Writes the seconds until a listener's first certificate revocation list expires. Kafka has no such metric.
pub fn revocation_list(out: &mut Exposition, listener: &str, seconds_left: i64) {
    let help = "Seconds until the first certificate revocation list of a listener expires.";
    out.gauge(
        "barnabas_crl_remaining_seconds",
        help,
        &[("listener", listener)],
        seconds_left as f64,
    );
}

/// Writes the size and the free space of a log directory's file system. Kafka has no such metrics.
pub fn disk_space(out: &mut Exposition, dir: &Path, space: DiskSpace) {
    let labels = [("logDirectory", &*dir.to_string_lossy())];
    let help = "Bytes that are available to the broker on the file system of a log directory.";
    out.gauge("barnabas_log_directory_free_bytes", help, &labels, space.usable as f64);
    let help = "Size of the file system of a log directory in bytes.";
    out.gauge("barnabas_log_directory_total_bytes", help, &labels, space.total as f64);
}

/// Writes the totals of the group commits of one log directory.
pub fn group_commits(out: &mut Exposition, path: &Path, totals: CommitTotals) {
    let path = path.to_string_lossy();
    let labels = [("logDirectory", &*path)];
    let help = "Group commits, each of which fsyncs the new records of several partitions.";
    out.counter("barnabas_log_directory_commits_total", help, &labels, totals.commits);
    let help = "The time for which group commits waited for the disk.";
    let seconds = totals.duration.as_secs_f64();
    out.float_counter("barnabas_log_directory_commit_seconds_total", help, &labels, seconds);
    let help = "The time for which group commits kept the next one from beginning.";
    let seconds = totals.serial_duration.as_secs_f64();
    out.float_counter("barnabas_log_directory_commit_busy_seconds_total", help, &labels, seconds);
    let help = "Bytes that group commits have made durable.";
    out.counter("barnabas_log_directory_commit_bytes_total", help, &labels, totals.bytes);
    let help = "Bytes that were written to the journal as well as to their segments.";
    out.counter(
        "barnabas_log_directory_journaled_bytes_total",
        help,
        &labels,
        totals.journaled_bytes,
    );
}

/// Writes the progress of moves between log directories.
pub fn directory_moves(out: &mut Exposition, status: MoveStatus) {
    let help = "Replicas that are moving, or waiting to move, to another log directory.";
    out.gauge("barnabas_log_directory_moves", help, &[], status.moves as f64);
    let help = "Bytes that the moves between log directories have yet to copy.";
    let name = "barnabas_log_directory_move_remaining_bytes";
    out.gauge(name, help, &[], status.remaining_bytes as f64);
    let help = "Bytes that were copied between log directories.";
    out.counter("barnabas_log_directory_move_copied_bytes_total", help, &[], status.copied_bytes);
    let help = "Moves between log directories that have failed. The broker logs the reason.";
    out.counter("barnabas_log_directory_move_failures_total", help, &[], status.failures);
}

impl PartitionGauges<'_> {
    /// Writes the partition's gauges under Kafka's names and those of kafka_exporter.
    pub fn collect(&self, out: &mut Exposition) {
        let number = self.partition.to_string();
        let labels = [("topic", self.topic), ("partition", number.as_str())];
        // The dashboard and the alert rules need these three metrics.
        out.gauge("kafka_log_log_size", "Bytes of the log.", &labels, self.size as f64);
        if self.is_leader {
            let committed = self.high_watermark as f64;
            out.gauge(
                "kafka_topic_partition_current_offset",
                "High watermark.",
                &labels,
                committed,
            );
            let help = "First offset that can be read.";
            let start = self.log_start_offset as f64;
            out.gauge("kafka_topic_partition_oldest_offset", help, &labels, start);
        }
        out.with_priority(Priority::Optional, |out| self.collect_detail(out, &labels));
    }

    fn collect_detail(&self, out: &mut Exposition, labels: Labels<'_>) {
        let start = self.log_start_offset as f64;
        let end = self.log_end_offset as f64;
        for (name, help, value) in [
            ("kafka_log_log_logstartoffset", "First offset of the log.", start),
            ("kafka_log_log_logendoffset", "Offset of the next record.", end),
            ("kafka_log_log_numlogsegments", "Segments of the log.", self.segments as f64),
        ] {
            out.gauge(name, help, labels, value);
        }
        let in_sync = self.in_sync_replicas;
        for (name, help, value) in [
            (
                "kafka_cluster_partition_underreplicated",
                "1 if a replica is not in sync.",
                usize::from(in_sync < self.replicas),
            ),
            (
                "kafka_cluster_partition_underminisr",
                "1 if too few replicas are in sync for acks=all.",
                usize::from(in_sync < self.min_in_sync_replicas),
            ),
            (
                "kafka_cluster_partition_atminisr",
                "1 if just enough replicas are in sync for acks=all.",
                usize::from(in_sync == self.min_in_sync_replicas),
            ),
            ("kafka_cluster_partition_insyncreplicascount", "Replicas in sync.", in_sync),
            ("kafka_cluster_partition_replicascount", "Replicas.", self.replicas),
        ] {
            // As in Kafka, followers report 0.
            out.gauge(name, help, labels, if self.is_leader { value as f64 } else { 0.0 });
        }
    }
}

/// Writes a topic's partition count, and the leader and replica counts of each partition.
pub fn topic_metadata(out: &mut Exposition, topic: &TopicImage) {
    let count = topic.partitions().len() as f64;
    out.gauge(
        "kafka_topic_partitions",
        "Partitions of the topic.",
        &[("topic", &*topic.name)],
        count,
    );
    let flag = |is_set: bool| f64::from(u8::from(is_set));
    for (index, partition) in topic.numbered_partitions() {
        let number = index.to_string();
        let labels = [("topic", &*topic.name), ("partition", number.as_str())];
        // Replicas that a reassignment is adding do not count as under-replicated.
        let replicas = partition.replicas.len().saturating_sub(partition.adding_replicas.len());
        let in_sync = partition.isr.len();
        let leader = partition.leader;
        for (name, help, value) in [
            ("kafka_topic_partition_in_sync_replica", "Replicas in sync.", in_sync as f64),
            ("kafka_topic_partition_replicas", "Replicas.", replicas as f64),
            (
                "kafka_topic_partition_leader",
                "Broker id of the leader, or -1.",
                f64::from(BrokerId::to_wire(leader)),
            ),
            (
                "kafka_topic_partition_leader_is_preferred",
                "1 if the preferred replica is the leader.",
                flag(leader.is_some_and(|id| partition.replicas.first() == Some(&id))),
            ),
            (
                "kafka_topic_partition_under_replicated_partition",
                "1 if a replica is not in sync.",
                flag(in_sync < replicas),
            ),
        ] {
            out.with_priority(Priority::Optional, |out| out.gauge(name, help, &labels, value));
        }
    }
}

/// Writes the brokers, given as id and `host:port`.
pub fn brokers<'a>(out: &mut Exposition, brokers: impl IntoIterator<Item = (i32, &'a str)>) {
    let mut count = 0.0;
    for (id, address) in brokers {
        count += 1.0;
        let labels = [("id", &*id.to_string()), ("address", address)];
        out.gauge("kafka_broker_info", "1 for each broker.", &labels, 1.0);
    }
    out.gauge("kafka_brokers", "Number of brokers.", &[], count);
}

impl ReplicaManagerGauges {
    /// Writes the replica manager gauges.
    pub fn collect(&self, out: &mut Exposition) {
        for (name, help, value) in [
            ("kafka_server_replicamanager_partitioncount", "Partitions hosted.", self.partitions),
            (
                "kafka_server_replicamanager_leadercount",
                "Partitions that this broker leads.",
                self.leaders,
            ),
            (
                "kafka_server_replicamanager_offlinereplicacount",
                "Partitions on failed log directories.",
                self.offline_replicas,
            ),
            (
                "kafka_server_replicamanager_underreplicatedpartitions",
                "Leader partitions with an out-of-sync replica.",
                self.under_replicated,
            ),
            (
                "kafka_server_replicamanager_underminisrpartitioncount",
                "Leader partitions below min.insync.replicas.",
                self.under_min_isr,
            ),
            (
                "kafka_server_replicamanager_atminisrpartitioncount",
                "Leader partitions at exactly min.insync.replicas.",
                self.at_min_isr,
            ),
            (
                "kafka_server_replicamanager_reassigningpartitions",
                "Leader partitions that are being reassigned.",
                self.reassigning,
            ),
            (
                "kafka_server_replicamanager_partitionswithlatetransactionscount",
                "Leader partitions with a transaction that should have ended long ago.",
                self.late_transactions,
            ),
            (
                "kafka_server_replicamanager_produceridcount",
                "Producer ids with stored state.",
                self.producer_ids,
            ),
        ] {
            out.gauge(name, help, &[], value as f64);
        }
        self.collect_disks(out);
        out.gauge(
            "kafka_server_replicafetchermanager_maxlag",
            "Largest lag of any follower replica on this broker, in committed records.",
            &[("clientId", "Replica")],
            self.max_lag as f64,
        );
    }

    fn collect_disks(&self, out: &mut Exposition) {
        for (name, help, value) in [
            (
                "kafka_log_logmanager_offlinelogdirectorycount",
                "Log directories that failed.",
                self.offline_log_directories,
            ),
            (
                "barnabas_log_hung_directories",
                "Log directories whose disk does not respond.",
                self.hung_log_directories,
            ),
            (
                "barnabas_log_slow_directories",
                "Log directories in service whose disk stalls for a second or more.",
                self.slow_log_directories,
            ),
            (
                "barnabas_log_full_directories",
                "Log directories that reject producers because their disk is full.",
                self.full_log_directories,
            ),
            (
                "barnabas_log_corrupt_files",
                "Files of sealed segments that the scrub found to be corrupt.",
                self.corrupt_files,
            ),
        ] {
            out.gauge(name, help, &[], value as f64);
        }
    }
}

/// Writes the ISR shrink and expand counts of the partitions that this broker leads.
pub fn isr_changes(out: &mut Exposition, shrinks: u64, expands: u64) {
    for (name, help, value) in [
        ("kafka_server_replicamanager_isrshrinks_total", "ISR shrinks.", shrinks),
        ("kafka_server_replicamanager_isrexpands_total", "ISR expansions.", expands),
    ] {
        out.counter(name, help, &[], value);
    }
}

/// Writes the number of unclean elections that this broker has won. Kafka counts them on the active controller,
/// so the sum over all nodes is the same.
pub fn unclean_elections(out: &mut Exposition, count: u64) {
    let help = "Leader elections that may have lost acknowledged records.";
    out.counter("kafka_controller_controllerstats_uncleanleaderelections_total", help, &[], count);
}

/// Writes the number of repairs of each kind, and the number of replicas that are `damaged` now.
pub fn repairs(out: &mut Exposition, counts: &[(&str, u64)], damaged: usize) {
    let help = "Damaged files or logs that this node has repaired.";
    for (kind, count) in counts {
        out.counter("barnabas_repairs_total", help, &[("kind", kind)], *count);
    }
    let help = "Replicas on this broker whose damage has not been repaired yet.";
    out.gauge("barnabas_damaged_replicas", help, &[], damaged as f64);
}

/// Writes how often a replica on this broker had to remove committed records.
pub fn truncations(out: &mut Exposition, below_high_watermark: u64) {
    let help = "Truncations that removed committed records because the leader did not have them. The \
                removed bytes are kept in *.log.cut-* files.";
    let name = "barnabas_log_truncations_below_high_watermark_total";
    out.counter(name, help, &[], below_high_watermark);
}

/// Writes a group's member count.
pub fn group_members(out: &mut Exposition, group: &str, members: usize) {
    let help = "Members of the group.";
    out.gauge("kafka_consumergroup_members", help, &[("consumergroup", group)], members as f64);
}

/// Writes the number of transactional ids in a state such as `Ongoing` or `CompleteCommit`.
pub fn transactional_ids(out: &mut Exposition, state: &str, count: usize) {
    let help = "Transactional ids that this broker coordinates, by transaction state.";
    out.gauge("barnabas_transactional_ids", help, &[("state", state)], count as f64);
}

impl ListenerGauges<'_> {
    /// Writes the listener's connection count.
    pub fn collect(&self, out: &mut Exposition) {
        let name = "kafka_server_socket_server_metrics_connection_count";
        let labels = [("listener", self.listener)];
        out.gauge(name, "Open connections.", &labels, self.connections as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_partition_gauges() {
        let mut out = Exposition::default();
        let partition = PartitionGauges {
            topic: "t",
            partition: 3,
            is_leader: true,
            replicas: 1,
            in_sync_replicas: 1,
            min_in_sync_replicas: 1,
            size: 99,
            log_start_offset: 5,
            log_end_offset: 20,
            high_watermark: 18,
            segments: 2,
        };
        partition.collect(&mut out);
        let text = out.finish();
        for line in [
            "kafka_log_log_size{topic=\"t\",partition=\"3\"} 99",
            "kafka_topic_partition_current_offset{topic=\"t\",partition=\"3\"} 18",
            "kafka_cluster_partition_atminisr{topic=\"t\",partition=\"3\"} 1",
            "kafka_cluster_partition_underminisr{topic=\"t\",partition=\"3\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
