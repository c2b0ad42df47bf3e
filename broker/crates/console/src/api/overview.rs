//! `GET /api/overview`: brokers, partition health and traffic.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use broker_client::admin::placement;
use broker_client::admin::placement::Move;
use broker_client::admin::replicas;
use broker_server::broker::Broker;
use protocol_codec::messages::metadata;
use serde::Serialize;
use storage::TopicPartition;

use super::ApiError;
use super::nodes::{Node, nodes};
use crate::visitor::Visitor;

#[derive(Debug, Serialize)]
pub(super) struct Overview {
    brokers: Vec<Node>,
    topics: usize,
    #[serde(flatten)]
    health: Health,
    /// The traffic of the node that serves the console, since its startup.
    traffic: Traffic,
}

/// Counts unhealthy partitions and lists the first few. Internal topics are listed by topic name only.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Health {
    partitions: usize,
    /// Partitions without a leader.
    offline: Vec<String>,
    /// Partitions with replicas outside the ISR.
    under_replicated: Vec<String>,
    offline_count: usize,
    under_replicated_count: usize,
}

#[derive(Debug, Serialize)]
struct Traffic {
    records_in: u64,
    bytes_in: u64,
    bytes_out: u64,
}

/// The maximum length of each partition list.
const NAMED_MAX: usize = 20;

pub(super) async fn overview(
    visitor: Visitor,
    State(broker): State<Arc<Broker>>,
) -> Result<Json<Overview>, ApiError> {
    let cluster = &visitor.cluster;
    let said = cluster.persist(|| cluster.metadata(None)).await?;
    // If the user may not list reassignments, replicas that are being added count as under-replicated.
    let (brokers, moves) = tokio::join!(nodes(cluster, &said), placement::moves(cluster));
    let [records_in, bytes_in, bytes_out] = broker.metrics().topics.traffic();
    Ok(Json(Overview {
        brokers,
        topics: said.topics.iter().filter(|topic| !topic.is_internal).count(),
        health: Health::of(&said, &moves.unwrap_or_default()),
        traffic: Traffic { records_in, bytes_in, bytes_out },
    }))
}

impl Health {
    pub(super) fn of(said: &metadata::Response, moves: &BTreeMap<TopicPartition, Move>) -> Self {
        let mut health = Self::default();
        let mut topics: Vec<_> = said.topics.iter().collect();
        topics.sort_by_key(|topic| (topic.is_internal, &topic.name));
        for topic in topics {
            let name = topic.name.as_deref().unwrap_or_default();
            for one in &topic.partitions {
                health.partitions += 1;
                let partition = TopicPartition::new(name, one.partition_index);
                let adding = moves.get(&partition).map_or(&[][..], |going| &going.adding);
                let mut missing = replicas::missing(&one.replica_nodes, &one.isr_nodes, adding);
                let (named, count) = if one.leader_id < 0 {
                    (&mut health.offline, &mut health.offline_count)
                } else if missing.next().is_some() {
                    (&mut health.under_replicated, &mut health.under_replicated_count)
                } else {
                    continue;
                };
                *count += 1;
                let place = if topic.is_internal { name.to_owned() } else { partition.to_string() };
                if named.len() < NAMED_MAX && named.last() != Some(&place) {
                    named.push(place);
                }
            }
        }
        health
    }
}

#[cfg(test)]
mod tests {
    use protocol_codec::messages::metadata::{MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    #[test]
    fn what_people_have_made_is_named_first_and_what_is_coming_is_not_missing() {
        let partition = |partition_index, leader_id, isr: &[i32]| MetadataResponsePartition {
            partition_index,
            leader_id,
            replica_nodes: vec![1, 2, 3],
            isr_nodes: isr.to_vec(),
            ..Default::default()
        };
        let topic = |name: &str, is_internal, partitions| MetadataResponseTopic {
            name: Some(name.into()),
            is_internal,
            partitions,
            ..Default::default()
        };
        let lacking = vec![partition(0, 1, &[1, 2]), partition(1, 1, &[1, 2])];
        let letters =
            vec![partition(0, 1, &[1, 2]), partition(1, 2, &[1, 2]), partition(2, -1, &[3])];
        let topics = vec![topic("__offsets", true, lacking), topic("letters", false, letters)];
        let said = metadata::Response { topics, ..Default::default() };
        let going = Move {
            topic: "letters".to_owned(),
            partition: 1,
            replicas: vec![2, 3],
            adding: vec![3],
            removing: vec![1],
        };
        let moves = BTreeMap::from([(TopicPartition::new("letters", 1), going)]);
        let health = Health::of(&said, &moves);
        assert_eq!(health.under_replicated, ["letters-0", "__offsets"]);
        assert_eq!((health.under_replicated_count, health.offline_count), (3, 1));
        assert_eq!(health.offline, ["letters-2"]);
    }
}
