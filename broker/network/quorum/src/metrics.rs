//! This node's view of the metadata quorum, under the names of KRaft's metrics. A log entry counts as one record, as it
//! does in the offsets of DescribeQuorum.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use broker_client::TrafficCounters;
use controller::QuorumStatus;
use controller::metrics::{RaftMetrics, RaftPosition};
use node_common::prometheus::exposition::Exposition;
use node_common::prometheus::rate::RateCounter;
use protocol_codec::BrokerId;

/// Turns the controller's totals into the recent rates that Kafka reports.
#[derive(Debug)]
pub struct QuorumGauges {
    appended: RateCounter,
    fetched: RateCounter,
    commits: RateCounter,
    commit_us: RateCounter,
    /// The traffic of the connections that this node opens to the controllers.
    traffic: Arc<TrafficCounters>,
}

impl QuorumGauges {
    pub fn new(now: Instant, traffic: Arc<TrafficCounters>) -> Self {
        let [appended, fetched, commits, commit_us] = [now; 4].map(RateCounter::new);
        Self { appended, fetched, commits, commit_us, traffic }
    }

    pub fn collect(
        &self,
        status: &QuorumStatus,
        totals: &RaftMetrics,
        now: Instant,
        out: &mut Exposition,
    ) {
        let rate = |counter: &RateCounter, total| {
            counter.advance_to(total);
            counter.per_second(now)
        };
        let commit_us = u64::try_from(totals.commit_time.as_micros()).unwrap_or(u64::MAX);
        for (name, help, value) in [
            (
                "kafka_server_raftmetrics_current_leader",
                "Node id of the active controller, or -1.",
                f64::from(BrokerId::to_wire(status.leader)),
            ),
            (
                "kafka_server_raftmetrics_current_epoch",
                "The epoch of the active controller.",
                f64::from(status.leader_epoch),
            ),
            (
                "kafka_server_raftmetrics_high_watermark",
                "High watermark of the metadata log.",
                status.high_watermark as f64,
            ),
            (
                "kafka_server_raftmetrics_append_records_rate",
                "Metadata log entries per second that this node appended as the leader.",
                rate(&self.appended, totals.appended_entries),
            ),
            (
                "kafka_server_raftmetrics_fetch_records_rate",
                "Metadata log entries per second that this node received from the leader.",
                rate(&self.fetched, totals.fetched_entries),
            ),
            (
                "kafka_server_raftmetrics_commit_latency_avg",
                "Average milliseconds from an append to its commit, or NaN without recent commits.",
                rate(&self.commit_us, commit_us) / 1e3 / rate(&self.commits, totals.commits),
            ),
        ] {
            out.gauge(name, help, &[], value);
        }
        if let Some(position) = totals.position {
            collect_position(position, out);
        }
        self.collect_traffic(out);
    }

    fn collect_traffic(&self, out: &mut Exposition) {
        let TrafficCounters { requests, responses, bytes_sent, bytes_received } = &*self.traffic;
        for (name, help, counter) in [
            (
                "kafka_server_raftchannelmetrics_request_total",
                "Requests sent to controllers.",
                requests,
            ),
            (
                "kafka_server_raftchannelmetrics_response_total",
                "Responses received from controllers.",
                responses,
            ),
            (
                "kafka_server_raftchannelmetrics_outgoing_byte_total",
                "Bytes of the requests sent to controllers.",
                bytes_sent,
            ),
            (
                "kafka_server_raftchannelmetrics_incoming_byte_total",
                "Bytes of the responses received from controllers.",
                bytes_received,
            ),
        ] {
            out.counter(name, help, &[], counter.load(Relaxed));
        }
    }
}

fn collect_position(
    RaftPosition { role, vote, log_end_offset }: RaftPosition,
    out: &mut Exposition,
) {
    let help = "1, with this node's role in the quorum as a label.";
    out.gauge("kafka_server_raftmetrics_current_state", help, &[("current_state", role)], 1.0);
    let help = "Node id that this node voted for in the current epoch, or -1.";
    out.gauge("kafka_server_raftmetrics_current_vote", help, &[], BrokerId::to_wire(vote).into());
    let help = "End offset of the metadata log on this node.";
    out.gauge("kafka_server_raftmetrics_log_end_offset", help, &[], log_end_offset as f64);
}
