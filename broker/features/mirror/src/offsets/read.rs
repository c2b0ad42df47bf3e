//! Reads the committed offsets of the source's groups, and the start offsets of its share groups.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, CoordinatorKeyType, SendTo};
pub(super) use broker_client::group_offsets::GroupOffset as SourceOffset;
use broker_client::group_offsets::{self, Topics};
use broker_client::list_groups::{self, Gap, Listing};
use futures_util::future::join_all;
use protocol_codec::ErrorCode;
use protocol_codec::messages::list_groups::ListedGroup;
use tokio::time::{Instant, sleep, timeout};

use super::SOURCE_TIMEOUT;
use super::share_state::start_offsets;

/// Kafka 2.8 takes only one group per request, so the requests are pipelined.
const CONCURRENT_FETCHES_MAX: usize = 256;

/// Limits the partitions that concurrent requests name, because each of them takes memory in a response.
const NAMED_PARTITIONS_MAX: usize = 100_000;

/// How long a group with a pending commit is read again. Of many running applications, one nearly always has such a commit.
const PENDING_TIMEOUT: Duration = Duration::from_millis(500);

const PENDING_INTERVAL: Duration = Duration::from_millis(50);

/// The groups that had offsets when they were last read, and whether each is a share group.
pub(super) type Known = BTreeMap<String, bool>;

/// A group of the source.
#[derive(Debug, Default)]
pub(super) struct SourceGroup {
    /// The broker that has listed the group. Without one, its members are unknown.
    pub(super) coordinator: Option<i32>,
    pub(super) has_members: bool,
    pub(super) is_share_group: bool,
    pub(super) is_standalone: bool,
    /// Whether group configs apply, which is not the case for the classic protocol.
    pub(super) has_configs: bool,
    pub(super) topics: Topics,
    /// The reason why the offsets could not be read.
    pub(super) error: Option<String>,
}

impl SourceGroup {
    fn listed(coordinator: i32, group: &ListedGroup) -> Self {
        Self {
            coordinator: Some(coordinator),
            has_members: !["", "Empty", "Dead"].contains(&&*group.group_state),
            is_share_group: &*group.protocol_type == "share",
            is_standalone: group.protocol_type.is_empty(),
            has_configs: !["", "classic"].contains(&&*group.group_type.to_lowercase()),
            ..Self::default()
        }
    }
}

/// Returns the selected groups that have or may have offsets. It stores a failure to list them in `error`, and the reason
/// why others may exist in `gap`.
///
/// No broker lists a group whose coordinator is moving or offline. The `known` groups are therefore read until their
/// coordinator confirms that they have no offsets. `stable` has partition counts by topic. If there are any, only these
/// topics are read, and a pending transactional commit yields an error code.
pub(super) async fn groups(
    source: &Cluster,
    is_selected: &(dyn Fn(&str) -> bool + Sync),
    stable: &BTreeMap<String, i32>,
    known: &mut Known,
    error: &mut Option<String>,
    gap: &mut Option<Gap>,
) -> BTreeMap<String, SourceGroup> {
    let (mut listing, mut listed) = (Listing::default(), BTreeMap::new());
    let result = list_groups::groups(source, &mut listing).await;
    *gap = listing.gap;
    for (name, (coordinator, group)) in listing.groups {
        listed.insert(name, SourceGroup::listed(coordinator, &group));
    }
    known.retain(|name, _| is_selected(name));
    match result {
        Ok(()) => {
            for (name, &is_share_group) in known.iter() {
                let unlisted = SourceGroup { is_share_group, ..SourceGroup::default() };
                listed.entry(name.clone()).or_insert(unlisted);
            }
        }
        Err(cause) => *error = Some(format!("cannot list the source's groups: {cause}")),
    }
    listed.retain(|name, _| is_selected(name));
    let named: usize = stable.values().map(|count| count.unsigned_abs() as usize).sum();
    let concurrency = (NAMED_PARTITIONS_MAX / named.max(1)).clamp(1, CONCURRENT_FETCHES_MAX);
    let (mut pending, mut groups) = (listed.into_iter(), BTreeMap::new());
    loop {
        let chunk: Vec<_> = pending.by_ref().take(concurrency).collect();
        if chunk.is_empty() {
            return groups;
        }
        let mut fetches = Vec::new();
        for (name, group) in &chunk {
            fetches.push(fetch(source, name, group, stable));
        }
        let results = join_all(fetches).await;
        for ((name, group), result) in chunk.into_iter().zip(results) {
            match result {
                Ok(topics) if topics.is_empty() && stable.is_empty() => _ = known.remove(&name),
                // The group may have offsets for other topics.
                Ok(topics) if topics.is_empty() => {}
                Ok(topics) => {
                    known.insert(name.clone(), group.is_share_group);
                    groups.insert(name, SourceGroup { topics, ..group });
                }
                Err(cause) => {
                    let error =
                        format!("cannot read the offsets of group {name} on the source: {cause}");
                    groups.insert(name, SourceGroup { error: Some(error), ..group });
                }
            }
        }
    }
}

async fn fetch(
    source: &Cluster,
    name: &str,
    group: &SourceGroup,
    stable: &BTreeMap<String, i32>,
) -> Result<Topics, String> {
    let unlisted = SendTo::Coordinator(CoordinatorKeyType::Group, name);
    let to = group.coordinator.map_or(unlisted, SendTo::Broker);
    let attempt = || async {
        if group.is_share_group {
            return start_offsets(source, (to, name)).await;
        }
        let deadline = Instant::now() + PENDING_TIMEOUT;
        loop {
            let named =
                stable.iter().map(|(topic, count)| (&**topic, (0..*count).collect())).collect();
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
