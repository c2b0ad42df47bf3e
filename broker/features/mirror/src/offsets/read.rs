//! Reads the committed offsets of the source's groups, and the start offsets of its share groups.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, CoordinatorKeyType, SendTo};
use broker_client::group_offsets::{self, Topics};
use broker_client::json_api::mirror::groups::{GroupActivity, GroupState, GroupStatus};
use broker_client::list_groups::{self, Gap, Listing};
use futures_util::future::join_all;
use protocol_codec::ErrorCode;
use protocol_codec::messages::list_groups::ListedGroup;
use tokio::time::{Instant, sleep, timeout};

use super::SOURCE_TIMEOUT;
use super::share_state::start_offsets;
use super::target::Targets;
use crate::selection::Matcher;

/// Kafka 2.8 takes only one group per request, so the requests are pipelined.
const CONCURRENT_FETCHES_MAX: usize = 256;

/// Limits the partitions that concurrent requests name, because each of them takes memory in a response.
const NAMED_PARTITIONS_MAX: usize = 100_000;

/// How long a group with a pending commit is read again. Of many running applications, one nearly always has such a commit.
const PENDING_TIMEOUT: Duration = Duration::from_millis(500);

const PENDING_INTERVAL: Duration = Duration::from_millis(50);

/// The groups that had offsets when they were last read, and whether each is a share group.
pub(super) type Known = BTreeMap<String, bool>;

/// The result of [`groups`].
#[derive(Debug)]
pub(super) struct SourceGroups {
    /// Ordered by name.
    pub(super) groups: Vec<SourceGroup>,
    /// A failure to list the groups.
    pub(super) error: Option<String>,
    /// The reason why other groups may exist.
    pub(super) gap: Option<Gap>,
}

/// A group of the source.
#[derive(Debug, Default)]
pub(super) struct SourceGroup {
    /// The fields that the source determines. The state is `Unknown` if the offsets could not be read.
    pub(super) status: GroupStatus,
    /// The broker that has listed the group. Without one, its members are unknown.
    pub(super) coordinator: Option<i32>,
    /// Whether group configs apply, which is not the case for the classic protocol.
    pub(super) has_configs: bool,
    pub(super) topics: Topics,
}

impl SourceGroup {
    fn listed(coordinator: i32, group: &ListedGroup) -> Self {
        let has_members = !["", "Empty", "Dead"].contains(&&*group.group_state);
        let status = GroupStatus {
            group: group.group_id.to_string(),
            is_share_group: &*group.protocol_type == "share",
            is_standalone: group.protocol_type.is_empty(),
            source: GroupActivity { has_members, commit_age_ms: None },
            ..GroupStatus::default()
        };
        let has_configs = !["", "classic"].contains(&&*group.group_type.to_lowercase());
        Self { status, coordinator: Some(coordinator), has_configs, topics: Topics::new() }
    }

    /// Returns the reason why the offsets could not be read.
    pub(super) fn error(&self) -> Option<String> {
        self.status.reason.clone()
    }
}

/// Returns the selected groups that have or may have offsets.
///
/// No broker lists a group whose coordinator is moving or offline. The `known` groups are therefore read until their
/// coordinator confirms that they have no offsets. If `stable` has topics, only these are read, and a pending transactional
/// commit yields an error code.
pub(super) async fn groups(
    source: &Cluster,
    matcher: &Matcher,
    stable: &Targets,
    known: &mut Known,
) -> SourceGroups {
    let mut listing = Listing::default();
    let result = list_groups::groups(source, &mut listing).await;
    let error = result.err().map(|cause| format!("cannot list the source's groups: {cause}"));
    known.retain(|name, _| matcher.matches(name));
    let mut selected = BTreeMap::new();
    for (name, &is_share_group) in known.iter().filter(|_| error.is_none()) {
        let status = GroupStatus { group: name.clone(), is_share_group, ..Default::default() };
        selected.insert(name.clone(), SourceGroup { status, ..SourceGroup::default() });
    }
    for (name, (coordinator, group)) in
        listing.groups.into_iter().filter(|it| matcher.matches(&it.0))
    {
        selected.insert(name, SourceGroup::listed(coordinator, &group));
    }
    let named: usize = stable.values().map(|it| it.partition_count.unsigned_abs() as usize).sum();
    let concurrency = (NAMED_PARTITIONS_MAX / named.max(1)).clamp(1, CONCURRENT_FETCHES_MAX);
    let mut groups: Vec<_> = selected.into_values().collect();
    for chunk in groups.chunks_mut(concurrency) {
        let results = join_all(chunk.iter().map(|group| fetch(source, group, stable))).await;
        for (SourceGroup { status, topics, .. }, result) in chunk.iter_mut().zip(results) {
            let name = &status.group;
            match result {
                Ok(read) if read.is_empty() && stable.is_empty() => _ = known.remove(name),
                // The group may have offsets for other topics.
                Ok(read) if read.is_empty() => {}
                Ok(read) => {
                    known.insert(name.clone(), status.is_share_group);
                    let offsets = read.values().flatten().map(|entry| entry.offset);
                    status.source_position = offsets.fold(0, i64::wrapping_add);
                    *topics = read;
                }
                Err(cause) => {
                    status.state = GroupState::Unknown;
                    status.reason = Some(format!(
                        "cannot read the offsets of group {name} on the source: {cause}"
                    ));
                }
            }
        }
    }
    groups.retain(|group| !group.topics.is_empty() || group.error().is_some());
    SourceGroups { groups, error, gap: listing.gap }
}

async fn fetch(source: &Cluster, group: &SourceGroup, stable: &Targets) -> Result<Topics, String> {
    let name = group.status.group.as_str();
    let unlisted = SendTo::Coordinator(CoordinatorKeyType::Group, name);
    let to = group.coordinator.map_or(unlisted, SendTo::Broker);
    let attempt = || async {
        if group.status.is_share_group {
            return start_offsets(source, (to, name)).await;
        }
        let deadline = Instant::now() + PENDING_TIMEOUT;
        loop {
            let named =
                stable.values().map(|it| (&*it.name, (0..it.partition_count).collect())).collect();
            let topics =
                group_offsets::committed(source, (to, name), named, !stable.is_empty()).await?;
            if !has_pending_commit(&topics) || Instant::now() >= deadline {
                return Ok(topics);
            }
            sleep(PENDING_INTERVAL).await;
        }
    };
    let result = match group.coordinator {
        Some(_) => timeout(SOURCE_TIMEOUT, attempt()).await,
        // A retry discards the cached coordinator.
        None => timeout(SOURCE_TIMEOUT, source.retry(attempt)).await,
    };
    match result {
        Ok(Err(error)) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
            Err(format!(
                "{error}; grant the mirror's user Describe on the group, or exclude it from the mirror"
            ))
        }
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("its coordinator was not available within {SOURCE_TIMEOUT:?}")),
    }
}

fn has_pending_commit(topics: &Topics) -> bool {
    topics.values().flatten().any(|it| it.error_code == ErrorCode::UnstableOffsetCommit.code())
}
