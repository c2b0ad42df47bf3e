//! State specific to consumer groups: regex subscriptions and partition ownership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::groups::Assignor;
use controller::MetadataImage;
use protocol_codec::{StrBytes, Uuid};

use super::member::Subscription;
use crate::group::background_task::Subscriber;
use crate::group::modern::group::{self, ModernGroup};
use crate::group::modern::topics;

pub(crate) type ConsumerGroup = ModernGroup<Consumer>;
pub(crate) type Member = group::Member<Consumer>;
pub(crate) type PendingRequest = group::PendingRequest<Consumer>;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Consumer {
    /// The [`topics::hash`] of the subscribed topics at the last epoch bump.
    pub(crate) metadata_hash: i64,
    /// The topics that each regex subscription matches.
    pub(crate) patterns: BTreeMap<StrBytes, ResolvedRegex>,
    /// The owner of each partition, including partitions that are pending revocation.
    pub(super) owners: BTreeMap<(Uuid, i32), StrBytes>,
    /// Whether Kafka before 4.1 wrote a partition metadata record, which must be deleted with the group.
    pub(super) has_partition_metadata: bool,
}

/// The topics that a pattern matches.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct ResolvedRegex {
    pub(crate) topics: Arc<BTreeSet<StrBytes>>,
    /// The metadata version at which the pattern was resolved.
    pub(crate) version: i64,
    pub(crate) timestamp_ms: i64,
}

/// Transient state, which is not stored in records.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct ConsumerLiveState {
    /// Patterns to resolve, because they are new or the set of topics changed.
    pub(super) unmatched: BTreeSet<StrBytes>,
    /// Patterns whose matches exceeded the memory limit. The next heartbeat retries them.
    pub(super) over_limit: BTreeSet<StrBytes>,
    /// For each pattern, the principal of one subscriber. Only topics that it may describe are matched.
    pub(super) viewers: BTreeMap<StrBytes, Subscriber>,
}

/// The type of a pending request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// ConsumerGroupHeartbeat.
    Heartbeat {
        /// The member may not know its assignment, so the response must include it.
        wants_assignment: bool,
    },
    /// JoinGroup.
    Join,
}

impl ConsumerGroup {
    /// Returns the topics that a member subscribes to by name or by pattern.
    pub(crate) fn topics_of<'g>(&'g self, metadata: &'g Subscription) -> BTreeSet<&'g StrBytes> {
        let matches =
            metadata.active_pattern().and_then(|pattern| self.specific.patterns.get(pattern));
        let matches = matches.into_iter().flat_map(|matches| &*matches.topics);
        metadata.topics.iter().chain(matches).collect()
    }

    /// Returns the topics that any member subscribes to.
    pub(crate) fn topics(&self) -> BTreeSet<&StrBytes> {
        let mut named: Option<&Arc<BTreeSet<StrBytes>>> = None;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let own = &member.metadata.topics;
            // Most groups have one subscription, shared by all.
            if !named.is_some_and(|last| Arc::ptr_eq(last, own)) {
                topics.extend(own.iter());
                named = Some(own);
            }
        }
        topics.extend(self.specific.patterns.values().flat_map(|matches| &*matches.topics));
        topics
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.specific.patterns.values().any(|matches| matches.topics.contains(topic))
            || self.members.values().any(|member| member.metadata.topics.contains(topic))
    }

    /// Returns whether any member subscribes to a regular expression.
    pub(crate) fn has_patterns(&self) -> bool {
        self.members.values().any(|member| member.metadata.active_pattern().is_some())
    }

    /// Returns whether the assignor needs rack information.
    pub(super) fn has_racks(&self) -> bool {
        self.members.values().any(|member| member.metadata.rack_id.is_some())
    }

    /// Hashes the topic metadata that the assignment depends on.
    pub(crate) fn hash_of(&self, image: &MetadataImage) -> i64 {
        topics::hash(image, self.topics(), self.has_racks())
    }

    /// Returns the assignor that most members selected. The smallest name breaks ties.
    pub(crate) fn preferred_assignor(&self) -> Option<Assignor> {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for name in self.members.values().filter_map(|member| member.metadata.assignor.as_deref()) {
            *votes.entry(name).or_default() += 1;
        }
        let most = votes.values().copied().max()?;
        let name = votes.into_iter().find(|(_, count)| *count == most)?.0;
        Assignor::ALL.into_iter().find(|assignor| assignor.name() == name)
    }

    /// Whether no member has this partition.
    pub(super) fn has_no_owner(&self, topic_id: Uuid, partition: i32) -> bool {
        !self.specific.owners.contains_key(&(topic_id, partition))
    }
}
