//! Marks the topics whose default replication factor was lowered to fit the cluster, so that they grow as brokers join.
//!
//! The mark is a topic config that the table of configs lacks. Every release therefore hides it from clients, rejects their
//! attempts to set it, and keeps it when other configs change. Its value is the replication factor that the controller chose
//! last. Any other number of replicas is the choice of an operator, and ends the growth.

use std::sync::Arc;

use super::DecisionContext;
use crate::config_rules::TopicChange;
use crate::image::MetadataImage;
use crate::image::configs::ConfigResource;
use crate::image::record::MetadataRecord;
use crate::image::topics::{DEFAULT_REPLICATION_FACTOR, TopicImage};

const MARK: &str = "barnabas.automatic.replication.factor";

/// Returns the record that sets the mark of `topic` to `replicas`, or removes it.
pub(super) fn mark(topic: &Arc<str>, replicas: Option<usize>) -> MetadataRecord {
    MetadataRecord::Config {
        resource: ConfigResource::topic(topic.clone()),
        name: MARK.into(),
        value: replicas.map(|count| count.to_string().into()),
    }
}

/// Returns the replication factor to which `topic` must grow now that `brokers` accept replicas, and updates its mark.
pub(super) fn grow(
    image: &MetadataImage,
    topic: &TopicImage,
    brokers: usize,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Option<usize> {
    let chosen = image.configs.value(&ConfigResource::topic(topic.name.clone()), MARK)?;
    let chosen: usize = chosen.parse().ok()?;
    // The mark describes all partitions, so they grow together.
    if !topic.numbered_partitions().all(|(index, _)| can_gain_replicas(image, topic, index)) {
        return None;
    }
    if topic.partitions().any(|partition| partition.replicas.len() != chosen) {
        out.push(mark(&topic.name, None));
        return None;
    }
    let explicit = context.rules.overrides().replication_factor;
    let limit = explicit.map_or(usize::MAX, |factor| factor.unsigned_abs().into());
    let is_allowed = |replicas: &usize| {
        let change = TopicChange::ReplicationFactor(*replicas);
        context.rules.check_policies(&image.configs, &topic.name, change).is_ok()
    };
    let most = brokers.min(limit).min(DEFAULT_REPLICATION_FACTOR);
    let replicas = (chosen.saturating_add(1)..=most).rfind(is_allowed)?;
    out.push(mark(&topic.name, (replicas < DEFAULT_REPLICATION_FACTOR).then_some(replicas)));
    Some(replicas)
}

/// Returns whether a partition has a leader, and is not being reassigned to other brokers.
pub(super) fn can_gain_replicas(image: &MetadataImage, topic: &TopicImage, index: i32) -> bool {
    topic.partition(index).is_some_and(|it| it.leader.is_some() && it.removing_replicas.is_empty())
        && !image.balancer.moves.contains_key(&(topic.id, index))
}
