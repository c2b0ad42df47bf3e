//! What only streams groups have: a topology, and tasks in several roles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use protocol_codec::StrBytes;

use super::assignor::Role;
use super::topology::{Configured, Problem, Topology, configure};
use crate::group::modern::epochs::LEAVES_FOR_NOW;
use crate::group::modern::group::{self, ModernGroup};
use crate::group::modern::topics;

pub(crate) type StreamsGroup = ModernGroup<Streams>;
pub(crate) type Member = group::Member<Streams>;
pub(crate) type Waiting = group::Waiting<Streams>;

/// Of a topology that cannot be run yet.
pub(super) const NOT_VALIDATED: i32 = -1;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Streams {
    /// What the group's epoch rests on, when it rose last.
    pub(crate) basis: Basis,
    pub(crate) topology: Option<Arc<Topology>>,
    /// Who has a task, or has yet to give it up, and as what.
    pub(super) holders: BTreeMap<(StrBytes, i32), BTreeMap<StrBytes, Role>>,
}

/// When this changes, who gets what is another question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Basis {
    /// Of the topics of the topology; see [`topics::hash`].
    pub(crate) metadata_hash: i64,
    /// The epoch of the topology, or [`NOT_VALIDATED`].
    pub(crate) validated_topology_epoch: i32,
    /// The settings that the assignor was given.
    pub(crate) configs: BTreeMap<StrBytes, StrBytes>,
}

impl Default for Basis {
    fn default() -> Self {
        let validated_topology_epoch = NOT_VALIDATED;
        Self { metadata_hash: 0, validated_topology_epoch, configs: BTreeMap::new() }
    }
}

/// What no record holds.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Live {
    /// What the topology comes to with the topics that there are.
    pub(super) configured: Option<Result<Configured, Problem>>,
    /// Rises whenever somebody with an endpoint has other tasks, or another endpoint.
    pub(super) endpoint_epoch: i32,
    /// The member that has asked all others to stop.
    pub(super) shutdown: Option<StrBytes>,
}

/// What a heartbeat wants to know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Asks {
    /// The member may not know what it has.
    pub(super) wants_assignment: bool,
    /// Up to which change it knows where others may be asked.
    pub(super) endpoint_epoch: i32,
}

impl StreamsGroup {
    /// What the topology comes to, if all its topics are there.
    pub(crate) fn ready(&self) -> Option<&Configured> {
        let configured = self.live.own.configured.as_ref()?.as_ref().ok()?;
        configured.missing.is_empty().then_some(configured)
    }

    /// Once everybody has stopped the application may start again. Static members stay members meanwhile.
    pub(super) fn end_shutdown_if_done(&mut self) {
        if self.members.values().all(|member| member.progress.epochs.current == LEAVES_FOR_NOW) {
            self.live.own.shutdown = None;
        }
    }

    /// Looks at the topics again, and says what the group's epoch rests on from now on.
    pub(super) fn look(
        &mut self,
        image: &MetadataImage,
        configs: BTreeMap<StrBytes, StrBytes>,
    ) -> Basis {
        let Some(topology) = &self.own.topology else { return Basis::default() };
        let partitions_of =
            |name: &StrBytes| image.topics.by_name(name).map(|topic| topic.partition_count());
        self.live.own.configured = Some(configure(topology, partitions_of));
        let epoch = if self.ready().is_some() { topology.epoch } else { NOT_VALIDATED };
        let metadata_hash = topics::hash(image, topics_of(topology), false);
        Basis { metadata_hash, validated_topology_epoch: epoch, configs }
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        let parts = self.own.topology.iter().flat_map(|topology| &topology.subtopologies);
        let mut sources = parts.flat_map(|part| {
            let internal = part.repartition_source_topics.iter().map(|topic| &topic.name);
            part.source_topics.iter().chain(internal)
        });
        !self.members.is_empty() && sources.any(|source| **source == *topic)
    }
}

/// All topics that a topology has to do with, in order.
pub(super) fn topics_of(topology: &Topology) -> BTreeSet<&StrBytes> {
    let parts = topology.subtopologies.iter();
    let topics = parts.flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        part.source_topics.iter().chain(internal.map(|topic| &topic.name))
    });
    topics.collect()
}
