//! State specific to streams groups: the topology and task ownership.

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

/// The validated epoch of a topology that cannot run yet.
pub(super) const NOT_VALIDATED: i32 = -1;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Streams {
    /// The assignment inputs at the last epoch bump.
    pub(crate) basis: Basis,
    pub(crate) topology: Option<Arc<Topology>>,
    /// The members that hold each task and their roles, including tasks that are pending revocation.
    pub(super) holders: BTreeMap<(StrBytes, i32), BTreeMap<StrBytes, Role>>,
}

/// The inputs whose change requires a new target assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Basis {
    /// The [`topics::hash`] of the topology's topics.
    pub(crate) metadata_hash: i64,
    /// The epoch of the topology, or [`NOT_VALIDATED`].
    pub(crate) validated_topology_epoch: i32,
    /// The configs passed to the assignor.
    pub(crate) configs: BTreeMap<StrBytes, StrBytes>,
}

impl Default for Basis {
    fn default() -> Self {
        let validated_topology_epoch = NOT_VALIDATED;
        Self { metadata_hash: 0, validated_topology_epoch, configs: BTreeMap::new() }
    }
}

/// Transient state, which is not stored in records.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Live {
    /// The topology, resolved against the existing topics.
    pub(super) configured: Option<Result<Configured, Problem>>,
    /// Bumped when a member's endpoint changes, or the tasks of a member with an endpoint.
    pub(super) endpoint_epoch: i32,
    /// The member that requested the application's shutdown.
    pub(super) shutdown: Option<StrBytes>,
}

/// The details of a pending heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Asks {
    /// The member may not know its assignment, so the response must include it.
    pub(super) wants_assignment: bool,
    /// The endpoint information epoch that the member has.
    pub(super) endpoint_epoch: i32,
}

impl StreamsGroup {
    /// Returns the resolved topology if all its topics exist.
    pub(crate) fn ready(&self) -> Option<&Configured> {
        let configured = self.live.own.configured.as_ref()?.as_ref().ok()?;
        configured.missing.is_empty().then_some(configured)
    }

    /// Clears the shutdown request once all members have left, including static members that left temporarily.
    pub(super) fn end_shutdown_if_done(&mut self) {
        if self.members.values().all(|member| member.progress.epochs.current == LEAVES_FOR_NOW) {
            self.live.own.shutdown = None;
        }
    }

    /// Resolves the topology against `image` and returns the current assignment inputs.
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

/// Returns all topics that a topology uses, sorted by name.
pub(super) fn topics_of(topology: &Topology) -> BTreeSet<&StrBytes> {
    let parts = topology.subtopologies.iter();
    let topics = parts.flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        part.source_topics.iter().chain(internal.map(|topic| &topic.name))
    });
    topics.collect()
}
