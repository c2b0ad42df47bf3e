//! Formats outcomes for the test scripts: one line per record, then one per reply.

use bytes::Bytes;
use protocol_codec::coordinator_records::consumer_offsets::consumer_group_current_member_assignment::TopicPartitions;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::consumer_group_describe::Assignment;
use protocol_codec::messages::offset_fetch::OffsetFetchResponsePartitions;
use protocol_codec::{ErrorCode, Uuid};

use crate::group::event::{GroupResponse, Outcome};
use crate::group::record::GroupRecord;

pub(super) fn outcome(outcome: &Outcome) -> String {
    let mut shown = String::new();
    for record in &outcome.records {
        shown += &format!("  write {}\n", show_record(record));
    }
    for (token, reply) in &outcome.replies {
        shown += &format!("  #{} {}\n", token.0, show_response(reply));
    }
    shown
}

fn show_record(record: &GroupRecord) -> String {
    match record {
        GroupRecord::Group { key, value: None } => format!("tombstone of group {}", key.group),
        GroupRecord::Group { key, value: Some(value) } => {
            let members = value.members.iter().map(|member| {
                let instance = member.group_instance_id.as_deref();
                let instance = instance.map(|id| format!("@{id}")).unwrap_or_default();
                format!("{}{instance}={}", member.member_id, text(&member.assignment))
            });
            format!(
                "group {}: type={} gen={} protocol={} leader={} members=[{}]",
                key.group,
                value.protocol_type,
                value.generation,
                value.protocol.as_deref().unwrap_or("null"),
                value.leader.as_deref().unwrap_or("null"),
                join(members),
            )
        }
        GroupRecord::Modern { key, value } => show_modern(key, value.as_ref()),
        GroupRecord::Habit { key, value } => format!("habit of {}: {value:?}", key.group),
        GroupRecord::PartitionCount { key, value: None } => {
            format!("tombstone of count {} {}", key.group, key.topic)
        }
        GroupRecord::PartitionCount { key, value: Some(value) } => {
            format!("count {} {}: {}", key.group, key.topic, value.count)
        }
        GroupRecord::Offset { key, value: None } => {
            format!("tombstone of offset {} {}-{}", key.group, key.topic, key.partition)
        }
        GroupRecord::Offset { key, value: Some(value) } => format!(
            "offset {} {}-{}: {} epoch={} metadata={:?} at={} expires={} id={}",
            key.group,
            key.topic,
            key.partition,
            value.offset,
            value.leader_epoch,
            &*value.metadata,
            value.commit_timestamp,
            value.expire_timestamp,
            value.topic_id.as_bytes()[0],
        ),
    }
}

fn show_modern(key: &Key, value: Option<&Value>) -> String {
    let (kind, id) = match key {
        Key::ConsumerGroupMetadata(key) => ("epoch", key.group_id.to_string()),
        Key::ConsumerGroupTargetAssignmentMetadata(key) => ("assignment", key.group_id.to_string()),
        Key::ConsumerGroupMemberMetadata(key) => ("member", key.member_id.to_string()),
        Key::ConsumerGroupTargetAssignmentMember(key) => ("target", key.member_id.to_string()),
        Key::ConsumerGroupCurrentMemberAssignment(key) => ("current", key.member_id.to_string()),
        other => ("record", format!("{other:?}")),
    };
    let details = match value {
        None => return format!("tombstone of {kind} {id}"),
        Some(Value::ConsumerGroupMetadata(value)) => value.epoch.to_string(),
        Some(Value::ConsumerGroupTargetAssignmentMetadata(value)) => {
            value.assignment_epoch.to_string()
        }
        Some(Value::ConsumerGroupMemberMetadata(value)) => {
            let instance = value.instance_id.as_deref().map(|id| format!("@{id} "));
            let topics = value.subscribed_topic_names.iter().map(ToString::to_string);
            format!("{}reads [{}]", instance.unwrap_or_default(), join(topics))
        }
        Some(Value::ConsumerGroupTargetAssignmentMember(value)) => {
            let topics = value.topic_partitions.iter();
            parts(topics.map(|topic| (topic.topic_id, topic.partitions.as_slice())))
        }
        Some(Value::ConsumerGroupCurrentMemberAssignment(value)) => {
            let list = |topics: &[TopicPartitions]| {
                parts(topics.iter().map(|topic| (topic.topic_id, topic.partitions.as_slice())))
            };
            let epoch = value.member_epoch;
            let before = value.previous_member_epoch;
            let assigned = list(&value.assigned_partitions);
            let revoking = list(&value.partitions_pending_revocation);
            format!(
                "epoch {epoch} after {before} state {} {assigned} revoking {revoking}",
                value.state
            )
        }
        Some(other) => format!("{other:?}"),
    };
    format!("{kind} {id}: {details}")
}

/// Formats partitions as `[t:0+1]`, with each topic's first letter.
fn parts<'a>(topics: impl Iterator<Item = (Uuid, &'a [i32])>) -> String {
    let topics = topics.map(|(topic_id, partitions)| {
        let partitions: Vec<String> = partitions.iter().map(ToString::to_string).collect();
        format!("{}:{}", char::from(topic_id.as_bytes()[0]), partitions.join("+"))
    });
    format!("[{}]", join(topics))
}

fn fetched(topic: &str, partition: &OffsetFetchResponsePartitions) -> String {
    let name = format!("{topic}-{}", partition.partition_index);
    if partition.error_code != 0 {
        return format!("{name}: {}", error(partition.error_code));
    }
    format!(
        "{name}: {} epoch={} metadata={:?}",
        partition.committed_offset,
        partition.committed_leader_epoch,
        partition.metadata.as_deref().unwrap_or("null"),
    )
}

fn show_response(reply: &GroupResponse) -> String {
    match reply {
        GroupResponse::HabitSet => "habit set".to_owned(),
        GroupResponse::OffsetsChecked => "offsets checked".to_owned(),
        GroupResponse::Join(response) if response.error_code != 0 => {
            format!("join {} member={}", error(response.error_code), response.member_id)
        }
        GroupResponse::Join(response) => {
            let members = response.members.iter().map(|member| member.member_id.to_string());
            let skip = if response.skip_assignment { " skip-assignment" } else { "" };
            format!(
                "join ok gen={} protocol={} leader={} member={} members=[{}]{skip}",
                response.generation_id,
                response.protocol_name.as_deref().unwrap_or("null"),
                response.leader,
                response.member_id,
                join(members),
            )
        }
        GroupResponse::Sync(response) => {
            format!("sync {} assignment={}", error(response.error_code), text(&response.assignment))
        }
        GroupResponse::Heartbeat(response) => format!("heartbeat {}", error(response.error_code)),
        GroupResponse::Leave(response) => {
            let members = response.members.iter().map(|member| {
                let instance = member.group_instance_id.as_deref();
                let instance = instance.map(|id| format!("@{id}")).unwrap_or_default();
                format!("{}{instance} {}", member.member_id, error(member.error_code))
            });
            format!("leave {}: {}", error(response.error_code), join(members))
        }
        GroupResponse::OffsetCommit(_)
        | GroupResponse::OffsetFetch(..)
        | GroupResponse::OffsetDelete(_) => show_offsets(reply),
        GroupResponse::Copied(result) => format!("{result:?}"),
        GroupResponse::Unverified(_) => "needs verification".to_owned(),
        // Share groups are tested in `share/tests.rs`.
        GroupResponse::ShareHeartbeat(_)
        | GroupResponse::DescribeShares(_)
        | GroupResponse::ShareStates(_) => {
            format!("{reply:?}")
        }
        GroupResponse::TransactionEnded(Ok(())) => "transaction ended".to_owned(),
        GroupResponse::TransactionEnded(Err(error)) => format!("end {}", error.name()),
        GroupResponse::ConsumerHeartbeat(response) if response.error_code != 0 => {
            let message = response.error_message.as_deref().unwrap_or_default();
            format!("beat {} {message:?}", error(response.error_code))
        }
        GroupResponse::ConsumerHeartbeat(response) => {
            let assignment = response.assignment.as_ref().map(|assignment| {
                let topics = assignment.topic_partitions.iter();
                parts(topics.map(|topic| (topic.topic_id, topic.partitions.as_slice())))
            });
            format!(
                "beat ok epoch {} again in {} ms {}",
                response.member_epoch,
                response.heartbeat_interval_ms,
                assignment.unwrap_or_default(),
            )
        }
        // Streams groups have tests of their own.
        GroupResponse::StreamsHeartbeat(_)
        | GroupResponse::DescribeStreams(_)
        | GroupResponse::DescribeGroups(_)
        | GroupResponse::ListGroups(_)
        | GroupResponse::DeleteGroups(_)
        | GroupResponse::DescribeConsumers(_) => show_view(reply),
    }
}

fn show_offsets(reply: &GroupResponse) -> String {
    match reply {
        GroupResponse::OffsetCommit(response) => {
            let topics = response.topics.iter().flat_map(|topic| {
                let name = &topic.name;
                let partitions = topic.partitions.iter();
                partitions
                    .map(move |p| format!("{name}-{} {}", p.partition_index, error(p.error_code)))
            });
            format!("commit {}", join(topics))
        }
        GroupResponse::OffsetFetch(response, _) => {
            let topics = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(move |partition| fetched(&topic.name, partition))
            });
            format!("fetch {}: {}", error(response.error_code), join(topics))
        }
        GroupResponse::OffsetDelete(response) => {
            let topics = response.topics.iter().flat_map(|topic| {
                let name = &topic.name;
                let partitions = topic.partitions.iter();
                partitions
                    .map(move |p| format!("{name}-{} {}", p.partition_index, error(p.error_code)))
            });
            format!("delete-offsets {}: {}", error(response.error_code), join(topics))
        }
        other => format!("{other:?}"),
    }
}

fn show_view(reply: &GroupResponse) -> String {
    match reply {
        GroupResponse::DescribeGroups(groups) => join(groups.iter().map(|group| {
            let members = group.members.iter().map(|member| {
                let metadata = member.member_metadata.len();
                let id = &member.member_id;
                let assignment = text(&member.member_assignment);
                format!("{id}({metadata} bytes)={assignment}")
            });
            let message = group.error_message.as_deref().map(|text| format!(" {text:?}"));
            format!(
                "describe {}: {} {} type={:?} protocol={:?} members=[{}]{}",
                group.group_id,
                error(group.error_code),
                group.group_state,
                &*group.protocol_type,
                &*group.protocol_data,
                join(members),
                message.unwrap_or_default(),
            )
        })),
        GroupResponse::ListGroups(groups) => {
            let mut shown: Vec<String> = groups
                .iter()
                .map(|g| {
                    format!(
                        "{} {} {} {:?}",
                        g.group_id, g.group_state, g.group_type, &*g.protocol_type
                    )
                })
                .collect();
            shown.sort();
            format!("list {}", join(shown.into_iter()))
        }
        GroupResponse::DescribeConsumers(groups) => join(groups.iter().map(|group| {
            let id = &group.group_id;
            let state = &group.group_state;
            let epoch = group.group_epoch;
            let assignment = group.assignment_epoch;
            let members = group.members.iter().map(|member| {
                let list = |assignment: &Assignment| {
                    let topics = assignment.topic_partitions.iter();
                    parts(topics.map(|topic| (topic.topic_id, topic.partitions.as_slice())))
                };
                let assigned = list(&member.assignment);
                let target = list(&member.target_assignment);
                format!(
                    "{} epoch {} assigned {assigned} target {target}",
                    member.member_id, member.member_epoch
                )
            });
            let error = error(group.error_code);
            format!("describe {id}: {error} {state} {epoch}/{assignment} {}", join(members))
        })),
        GroupResponse::DeleteGroups(results) => {
            let results = results
                .iter()
                .map(|result| format!("{} {}", result.group_id, error(result.error_code)));
            format!("delete-groups {}", join(results))
        }
        other => panic!("not a view: {other:?}"),
    }
}

fn error(code: i16) -> &'static str {
    match ErrorCode::from_code(code).unwrap() {
        ErrorCode::None => "ok",
        error => error.name(),
    }
}

fn text(bytes: &Bytes) -> String {
    if bytes.iter().any(u8::is_ascii_control) {
        return format!("<{} bytes>", bytes.len());
    }
    String::from_utf8_lossy(bytes).into_owned()
}

fn join(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}
