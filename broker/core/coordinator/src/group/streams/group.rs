//! State specific to streams groups: the topology and task ownership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use protocol_codec::StrBytes;

use super::topology::{ConfiguredTopology, Topology, TopologyError, configure};
use crate::group::modern::epochs::STATIC_LEAVE_EPOCH;
use crate::group::modern::group::{self, ModernGroup};
use crate::group::modern::topics;
use crate::group::task_assignor::TaskRole;

pub(crate) type StreamsGroup = ModernGroup<Streams>;
pub(crate) type Member = group::Member<Streams>;
pub(crate) type PendingRequest = group::PendingRequest<Streams>;

/// The validated epoch of a topology that cannot run yet.
pub(super) const NOT_VALIDATED: i32 = -1;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Streams {
    /// The assignment inputs at the last epoch bump.
    pub(crate) basis: AssignmentBasis,
    pub(crate) topology: Option<Arc<Topology>>,
    /// The members that hold each task and their roles, including tasks that are pending revocation.
    pub(super) owners: BTreeMap<(StrBytes, i32), BTreeMap<StrBytes, TaskRole>>,
}

/// The inputs whose change requires a new target assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AssignmentBasis {
    /// The [`topics::hash`] of the topology's topics.
    pub(crate) metadata_hash: i64,
    /// The epoch of the topology, or [`NOT_VALIDATED`].
    pub(crate) validated_topology_epoch: i32,
    /// The configs passed to the assignor.
    pub(crate) configs: BTreeMap<StrBytes, StrBytes>,
}

impl Default for AssignmentBasis {
    fn default() -> Self {
        let validated_topology_epoch = NOT_VALIDATED;
        Self { metadata_hash: 0, validated_topology_epoch, configs: BTreeMap::new() }
    }
}

/// Transient state, which is not stored in records.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct StreamsLiveState {
    /// The topology, resolved against the existing topics.
    pub(super) configured: Option<Result<ConfiguredTopology, TopologyError>>,
    /// Bumped when a member's endpoint changes, or the tasks of a member with an endpoint.
    pub(super) endpoint_epoch: i32,
    /// The member that requested the application's shutdown.
    pub(super) shutdown: Option<StrBytes>,
}

/// The details of a pending heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestKind {
    /// The member may not know its assignment, so the response must include it.
    pub(super) wants_assignment: bool,
    /// The endpoint information epoch that the member has.
    pub(super) endpoint_epoch: i32,
}

impl StreamsGroup {
    /// Returns the resolved topology if all its topics exist.
    pub(crate) fn ready(&self) -> Option<&ConfiguredTopology> {
        let configured = self.live.specific.configured.as_ref()?.as_ref().ok()?;
        configured.missing.is_empty().then_some(configured)
    }

    /// Clears the shutdown request once all members have left, including static members that left temporarily.
    pub(super) fn end_shutdown_if_done(&mut self) {
        if self
            .members
            .values()
            .all(|member| member.assignment.epochs.current == STATIC_LEAVE_EPOCH)
        {
            self.live.specific.shutdown = None;
        }
    }

    /// Resolves the topology against `image` and returns the current assignment inputs.
    pub(super) fn resolve(
        &mut self,
        image: &MetadataImage,
        configs: BTreeMap<StrBytes, StrBytes>,
    ) -> AssignmentBasis {
        let Some(topology) = &self.specific.topology else { return AssignmentBasis::default() };
        let partitions_of =
            |name: &StrBytes| image.topics.by_name(name).map(|topic| topic.partition_count());
        self.live.specific.configured = Some(configure(topology, partitions_of));
        let epoch = if self.ready().is_some() { topology.epoch } else { NOT_VALIDATED };
        let metadata_hash = topics::hash(image, topics_of(topology), false);
        AssignmentBasis { metadata_hash, validated_topology_epoch: epoch, configs }
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.source_topics().any(|source| **source == *topic)
    }

    /// Returns the source and repartition topics of the topology, or nothing if the group is empty.
    pub(crate) fn source_topics(&self) -> impl Iterator<Item = &StrBytes> {
        let topology = self.specific.topology.iter().filter(|_| !self.members.is_empty());
        topology.flat_map(|topology| &topology.subtopologies).flat_map(|part| {
            let internal = part.repartition_source_topics.iter().map(|topic| &topic.name);
            part.source_topics.iter().chain(internal)
        })
    }
}

/// Returns all topics that a topology uses, sorted by name.
pub(crate) fn topics_of(topology: &Topology) -> BTreeSet<&StrBytes> {
    let parts = topology.subtopologies.iter();
    let topics = parts.flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        part.source_topics.iter().chain(internal.map(|topic| &topic.name))
    });
    topics.collect()
}
