//! Controller and metadata quorum gauges, under Kafka's names.

use broker_common::prometheus::exposition::Exposition;

/// Cluster-wide gauges from the metadata image.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ControllerGauges {
    pub is_active: bool,
    pub topics: usize,
    pub partitions: usize,
    pub offline_partitions: usize,
    pub topic_config_bytes: usize,
    pub group_config_bytes: usize,
    pub delegation_token_bytes: usize,
    /// Partitions that are not led by their preferred replica.
    pub preferred_replica_imbalance: usize,
    pub active_brokers: usize,
    pub fenced_brokers: usize,
    pub last_applied_offset: i64,
}

/// This node's view of the metadata quorum.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RaftGauges {
    /// -1 if there is no leader.
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: i64,
}

impl ControllerGauges {
    /// Writes the controller gauges.
    pub(crate) fn collect(&self, out: &mut Exposition) {
        for (name, help, value) in [
            (
                "kafka_controller_kafkacontroller_activecontrollercount",
                "1 on the active controller.",
                if self.is_active { 1.0 } else { 0.0 },
            ),
            ("kafka_controller_kafkacontroller_globaltopiccount", "Topics.", self.topics as f64),
            (
                "kafka_controller_kafkacontroller_globalpartitioncount",
                "Partitions of all topics.",
                self.partitions as f64,
            ),
            (
                "kafka_controller_kafkacontroller_offlinepartitionscount",
                "Partitions without a leader.",
                self.offline_partitions as f64,
            ),
            (
                "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
                "Partitions that are not led by their preferred replica.",
                self.preferred_replica_imbalance as f64,
            ),
            (
                "kafka_controller_kafkacontroller_activebrokercount",
                "Unfenced brokers.",
                self.active_brokers as f64,
            ),
            (
                "kafka_controller_kafkacontroller_fencedbrokercount",
                "Fenced brokers.",
                self.fenced_brokers as f64,
            ),
            (
                "kafka_controller_kafkacontroller_lastappliedrecordoffset",
                "Offset of the last applied metadata record.",
                self.last_applied_offset as f64,
            ),
        ] {
            out.gauge(name, help, &[], value);
        }
        for (kind, bytes) in [
            ("topic_configs", self.topic_config_bytes),
            ("group_configs", self.group_config_bytes),
            ("delegation_tokens", self.delegation_token_bytes),
        ] {
            let help =
                "The size of the metadata that counts against barnabas.metadata.max.*.bytes.";
            out.gauge("barnabas_metadata_bytes", help, &[("kind", kind)], bytes as f64);
        }
    }
}

impl RaftGauges {
    /// Writes the quorum gauges.
    pub(crate) fn collect(&self, out: &mut Exposition) {
        for (name, help, value) in [
            (
                "kafka_server_raftmetrics_current_leader",
                "Node id of the active controller, or -1.",
                f64::from(self.leader),
            ),
            (
                "kafka_server_raftmetrics_current_epoch",
                "The epoch of the active controller.",
                f64::from(self.epoch),
            ),
            (
                "kafka_server_raftmetrics_high_watermark",
                "High watermark of the metadata log.",
                self.high_watermark as f64,
            ),
        ] {
            out.gauge(name, help, &[], value);
        }
    }
}
