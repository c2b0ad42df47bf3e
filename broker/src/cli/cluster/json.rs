//! Formats the cluster status as one JSON object, including every offline or under-replicated partition.

use broker_client::admin::quorum::QuorumMember;
use protocol_codec::json::JsonWriter;

use super::view::{BrokerView, ClusterView, PartitionView};

pub(super) fn status(view: &ClusterView) -> String {
    let mut w = JsonWriter::new();
    w.begin_object();
    text(&mut w, "clusterId", &view.cluster_id);
    optional(&mut w, "activeController", view.quorum.leader);
    int(&mut w, "controllerEpoch", view.quorum.leader_epoch);
    array(&mut w, "brokers", &view.brokers, broker);
    array(&mut w, "voters", &view.quorum.voters, member);
    array(&mut w, "observers", &view.quorum.observers, member);
    let of = |is: fn(&PartitionView) -> bool| view.partitions.iter().filter(move |entry| is(entry));
    let count = |is| i64::try_from(of(is).count()).unwrap_or(i64::MAX);
    int(&mut w, "partitions", count(|_| true));
    int(&mut w, "offlinePartitions", count(|entry| entry.leader.is_none()));
    int(&mut w, "underMinIsrPartitions", count(PartitionView::is_under_min_isr));
    int(&mut w, "underReplicatedPartitions", count(PartitionView::is_under_replicated));
    let unhealthy = of(|entry| entry.leader.is_none() || entry.is_under_replicated());
    array(&mut w, "unhealthyPartitions", unhealthy, partition);
    array(&mut w, "advice", &view.advice(), |w, sentence| w.string(sentence));
    w.end_object();
    w.finish()
}

fn broker(w: &mut JsonWriter, broker: &BrokerView) {
    w.begin_object();
    int(w, "id", broker.id);
    text(w, "address", &broker.address);
    match &broker.rack {
        Some(rack) => text(w, "rack", rack),
        None => optional(w, "rack", None::<i32>),
    }
    w.key("fenced");
    w.bool(broker.is_fenced);
    w.end_object();
}

fn member(w: &mut JsonWriter, member: &QuorumMember) {
    w.begin_object();
    int(w, "id", member.id);
    int(w, "lag", member.lag);
    optional(w, "lastContactMs", member.last_contact_ms);
    w.end_object();
}

fn partition(w: &mut JsonWriter, partition: &PartitionView) {
    w.begin_object();
    text(w, "topic", &partition.topic);
    int(w, "partition", partition.number);
    optional(w, "leader", partition.leader);
    array(w, "replicas", &partition.replicas, |w, id| w.int(i64::from(*id)));
    array(w, "addingReplicas", &partition.adding, |w, id| w.int(i64::from(*id)));
    array(w, "isr", &partition.isr, |w, id| w.int(i64::from(*id)));
    int(w, "minIsr", i64::try_from(partition.min_isr()).unwrap_or(i64::MAX));
    array(w, "replicaLag", &partition.behind, |w, (broker, records)| {
        w.begin_object();
        int(w, "broker", *broker);
        int(w, "records", *records);
        w.end_object();
    });
    w.end_object();
}

fn int(w: &mut JsonWriter, key: &str, value: impl Into<i64>) {
    w.key(key);
    w.int(value.into());
}

fn text(w: &mut JsonWriter, key: &str, value: &str) {
    w.key(key);
    w.string(value);
}

fn optional(w: &mut JsonWriter, key: &str, value: Option<impl Into<i64>>) {
    w.key(key);
    match value {
        Some(value) => w.int(value.into()),
        None => w.null(),
    }
}

fn array<T>(
    w: &mut JsonWriter,
    key: &str,
    items: impl IntoIterator<Item = T>,
    item: impl Fn(&mut JsonWriter, T),
) {
    w.key(key);
    w.begin_array();
    items.into_iter().for_each(|entry| item(w, entry));
    w.end_array();
}
