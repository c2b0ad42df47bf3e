//! StreamsGroupHeartbeat: joins, renews or ends a membership.
//!
//! The request carries the member's metadata and owned tasks, and the topology when joining. The response carries the
//! member's assignment and the group's status.

use controller::ApiError;
use protocol_codec::coordinator_records::consumer_offsets::streams_group_topology as record_of;
use protocol_codec::messages::streams_group_heartbeat as wire;
use protocol_codec::messages::streams_group_heartbeat::{Request, Response};
use protocol_codec::{ErrorCode, StrBytes};
use tracing::info;

use super::assigning::{bump_epoch, start_initial_delay};
use super::group::{PendingRequest, RequestKind, Streams, StreamsGroup};
use super::member::StreamsMemberMetadata;
use super::record;
use super::topology::{Topology, TopologyError, configure};
use crate::group::context::Context;
use crate::group::event::{StreamsHeartbeat, StreamsResponse};
use crate::group::modern::assigning::respond_when_ready;
use crate::group::modern::epochs::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::group::modern::group::Records;
use crate::group::modern::joining::{
    HeartbeatSender, SenderKind, identify, record_heartbeat, replace,
};
use crate::group::modern::leaving;
use crate::group::size;
use crate::group::task_assignor::Tasks;
use crate::runtime::Token;
use crate::runtime::machine::MachineRecord as _;
use crate::runtime::owned::owned_str;

/// The value of a timeout field that has not changed.
const UNCHANGED: i32 = -1;

impl StreamsHeartbeat {
    fn sender(&self) -> HeartbeatSender<'_, Streams> {
        HeartbeatSender {
            member_id: &self.request.member_id,
            member_epoch: self.request.member_epoch,
            instance_id: self.request.instance_id.as_ref(),
            connection: self.connection,
            owned: self.owned.as_ref(),
        }
    }
}

pub(crate) fn heartbeat(
    ctx: &mut Context<'_>,
    group: &mut StreamsGroup,
    token: Token,
    beat: &StreamsHeartbeat,
) -> Result<(), ApiError> {
    let request = &beat.request;
    let member_id = owned_str(&request.member_id);
    let kind = identify(ctx, group, &beat.sender())?;
    let before = kind.existing(group, &member_id).map(|member| member.metadata.clone());
    let metadata = updated(before.as_ref(), beat);
    let topology = new_topology(ctx, group, &kind, &member_id, request)?;
    check_tasks(group, beat.owned.as_ref())?;
    let mut growth = kind.growth(group, &member_id, &metadata);
    if let Some(topology) = &topology {
        let current = group.specific.topology.as_deref().map(size::topology);
        growth += size::topology(topology).saturating_sub(current.unwrap_or_default());
    }
    ctx.charges.admit(&group.id, growth)?;
    let has_changed = before.as_ref() != Some(&metadata);
    let member = has_changed.then(|| Streams::member_record(&group.id, &member_id, &metadata));
    let is_new_topology = topology.is_some();
    let topology = topology.map(|topology| record::topology(&group.id, topology));
    let records: Vec<_> = member.into_iter().chain(topology).collect();
    if records.iter().any(|record| record.batch_size() > ctx.config.record_bytes_max) {
        return Err(ApiError::invalid("The member or its topology does not fit into a record."));
    }

    if group.members.is_empty() {
        start_initial_delay(ctx, group);
    }
    if let SenderKind::Replacing(old_id) = &kind {
        replace(ctx, group, old_id, &member_id);
    }
    if before.is_none() {
        info!("[GroupId {}] Member {member_id} joins the streams group", group.id);
    }
    for record in records {
        group.write(ctx, record);
    }
    if before.as_ref().is_some_and(|before| before.endpoint != metadata.endpoint) {
        group.live.specific.endpoint_epoch += 1;
    }
    let affects_assignment =
        is_new_topology || before.is_none_or(|before| metadata.affects_assignment(&before));
    // `refresh` handles changes to topics and configs.
    if affects_assignment || group.live.specific.configured.is_none() {
        bump_epoch(ctx, group, affects_assignment);
    }
    if request.shutdown_application {
        group.live.specific.shutdown = Some(member_id.clone());
    }
    let wants_assignment = record_heartbeat(ctx, group, &member_id, &kind, beat.connection);
    let endpoint_epoch = request.endpoint_information_epoch;
    let pending = PendingRequest {
        token,
        epoch: group.epochs.group,
        owned: beat.owned.clone(),
        kind: RequestKind { wants_assignment, endpoint_epoch },
    };
    respond_when_ready(ctx, group, &member_id, pending);
    Ok(())
}

/// Handles a heartbeat with a leave epoch.
pub(crate) fn leave(
    ctx: &mut Context<'_>,
    group: &mut StreamsGroup,
    beat: &StreamsHeartbeat,
) -> Result<StreamsResponse, ApiError> {
    leaving::leave(ctx, group, &beat.sender())?;
    let member_id = beat.request.member_id.clone();
    let member_epoch = beat.request.member_epoch;
    if beat.request.shutdown_application {
        group.live.specific.shutdown = Some(owned_str(&member_id));
    }
    group.end_shutdown_if_done();
    let response = Response { member_id, member_epoch, ..Response::default() };
    Ok(StreamsResponse { response, missing: Vec::new() })
}

/// Returns the member's metadata after this heartbeat. Null fields keep their previous value except on a join, because
/// a restarted application may no longer have an endpoint.
fn updated(
    before: Option<&StreamsMemberMetadata>,
    beat: &StreamsHeartbeat,
) -> StreamsMemberMetadata {
    let request = &beat.request;
    let before = before.filter(|_| request.member_epoch != JOIN_EPOCH);
    let mut metadata = before.cloned().unwrap_or_default();
    if let Some(instance_id) = &request.instance_id {
        metadata.instance_id = Some(owned_str(instance_id));
    }
    if let Some(rack_id) = &request.rack_id {
        metadata.rack_id = Some(owned_str(rack_id));
    }
    if let Some(process_id) = &request.process_id {
        metadata.process_id = owned_str(process_id);
    }
    if request.rebalance_timeout_ms != UNCHANGED {
        metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &request.topology {
        metadata.topology_epoch = topology.epoch;
    }
    if let Some(endpoint) = &request.user_endpoint {
        metadata.endpoint = Some((owned_str(&endpoint.host), endpoint.port));
    }
    if let Some(tags) = &request.client_tags {
        metadata.tags =
            tags.iter().map(|tag| (owned_str(&tag.key), owned_str(&tag.value))).collect();
    }
    metadata.client_id = owned_str(&beat.client.id);
    metadata.client_host = owned_str(&beat.client.host);
    metadata
}

/// Returns a joining member's topology if it replaces the group's.
///
/// As in Kafka, a group with other members rejects a new topology. Otherwise it is accepted, so that a stopped
/// application can restart with changes.
fn new_topology(
    ctx: &Context<'_>,
    group: &StreamsGroup,
    kind: &SenderKind,
    member_id: &StrBytes,
    request: &Request,
) -> Result<Option<Topology>, ApiError> {
    let Some(given) = &request.topology else { return Ok(None) };
    let topology = as_record(given);
    if let Some(current) = &group.specific.topology {
        if **current == topology {
            return Ok(None);
        }
        let own_id = if let SenderKind::Replacing(old_id) = kind { old_id } else { member_id };
        if group.members.keys().any(|other| other != own_id) {
            if current.epoch > topology.epoch {
                return Ok(None);
            }
            return Err(ApiError::invalid("Topology updates are not supported yet."));
        }
    }
    let image = ctx.image;
    let partitions_of =
        |name: &StrBytes| image.topics.by_name(name).map(|topic| topic.partition_count());
    match configure(&topology, partitions_of) {
        Err(TopologyError::Invalid(message)) => {
            Err(ApiError::new(ErrorCode::StreamsInvalidTopology, message))
        }
        _ => Ok(Some(topology)),
    }
}

/// Converts a topology to its record form. Sorts the subtopologies, because members may send them in any order.
fn as_record(given: &wire::Topology) -> Topology {
    let topics = |topics: &[wire::TopicInfo]| topics.iter().map(topic).collect();
    let copartition = |group: &wire::CopartitionGroup| record_of::CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    let parts = given.subtopologies.iter().map(|part| record_of::Subtopology {
        subtopology_id: part.subtopology_id.clone(),
        source_topics: part.source_topics.clone(),
        source_topic_regex: part.source_topic_regex.clone(),
        state_changelog_topics: topics(&part.state_changelog_topics),
        repartition_sink_topics: part.repartition_sink_topics.clone(),
        repartition_source_topics: topics(&part.repartition_source_topics),
        copartition_groups: part.copartition_groups.iter().map(copartition).collect(),
    });
    let mut subtopologies: Vec<_> = parts.collect();
    subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
    Topology { epoch: given.epoch, subtopologies }
}

fn topic(topic: &wire::TopicInfo) -> record_of::TopicInfo {
    let configs = topic.topic_configs.iter();
    let configs = configs
        .map(|item| record_of::TopicConfig { key: item.key.clone(), value: item.value.clone() });
    record_of::TopicInfo {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: configs.collect(),
    }
}

/// Checks that the owned tasks exist, if the topology is resolved.
fn check_tasks(group: &StreamsGroup, owned: Option<&Tasks>) -> Result<(), ApiError> {
    let Some(configured) = group.ready() else { return Ok(()) };
    for ((_, id), tasks) in owned.into_iter().flatten() {
        let Some(part) = configured.subtopologies.get(id) else {
            let message = format!("Subtopology {id} does not exist in the topology.");
            return Err(ApiError::invalid(message));
        };
        if let Some(task) = tasks.iter().find(|task| !(0..part.task_count).contains(*task)) {
            let message = format!(
                "Task {task} for subtopology {id} is invalid. Number of tasks for this subtopology: {}",
                part.task_count
            );
            return Err(ApiError::invalid(message));
        }
    }
    Ok(())
}

/// Validates a request, with the same order of checks and the same messages as Kafka.
pub(crate) fn check(request: &Request) -> Result<(), ApiError> {
    let is_blank =
        |text: &Option<StrBytes>| text.as_ref().is_some_and(|text| text.trim().is_empty());
    let parts = || request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let reject = |message: &str| Err(ApiError::invalid(message));
    if parts().any(|part| !part.source_topic_regex.is_empty()) {
        return reject("Regular expressions for source topics are not supported yet.");
    }
    if request.member_id.trim().is_empty() {
        return reject("MemberId can't be empty.");
    }
    if request.group_id.trim().is_empty() {
        return reject("GroupId can't be empty.");
    }
    if is_blank(&request.instance_id) {
        return reject("InstanceId can't be empty.");
    }
    if is_blank(&request.rack_id) {
        return reject("RackId can't be empty.");
    }
    let tasks = [
        ("ActiveTasks", &request.active_tasks),
        ("StandbyTasks", &request.standby_tasks),
        ("WarmupTasks", &request.warmup_tasks),
    ];
    match request.member_epoch {
        JOIN_EPOCH => {
            if request.rebalance_timeout_ms == UNCHANGED {
                return reject("RebalanceTimeoutMs must be provided in first request.");
            }
            if let Some((name, _)) =
                tasks.iter().find(|(_, item)| item.as_ref().is_some_and(|item| !item.is_empty()))
            {
                return reject(&format!("{name} must be empty when (re-)joining."));
            }
            if request.topology.is_none() {
                return reject("Topology must be non-null when (re-)joining.");
            }
            let mut changelogs = parts().flat_map(|part| &part.state_changelog_topics);
            if let Some(topic) = changelogs.find(|topic| topic.partitions != 0) {
                let message = format!(
                    "Changelog topic {} must have an undefined partition count, but it is set to {}.",
                    topic.name, topic.partitions
                );
                return Err(ApiError::new(ErrorCode::StreamsInvalidTopology, message));
            }
        }
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => {
            return reject("InstanceId can't be null.");
        }
        epoch if epoch < STATIC_LEAVE_EPOCH => {
            let message = format!(
                "MemberEpoch is {epoch}, but must be greater than or equal to {STATIC_LEAVE_EPOCH}."
            );
            return reject(&message);
        }
        _ => {}
    }
    if tasks.iter().any(|(_, item)| item.is_some()) && tasks.iter().any(|(_, item)| item.is_none())
    {
        return reject("If one task-type is non-null, all must be non-null.");
    }
    if request.member_epoch != JOIN_EPOCH && request.topology.is_some() {
        return reject("Topology can only be provided when (re-)joining.");
    }
    Ok(())
}
