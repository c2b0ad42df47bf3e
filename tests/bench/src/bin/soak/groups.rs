//! Members of classic, consumer and streams groups that join, commit an offset and go away.
//!
//! One member in four joins a permanent group. Each of the others has its own group, which is then deleted, left empty
//! to expire, or abandoned without leaving it.

use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::messages::offset_fetch::OffsetFetchRequestTopic;
use protocol_codec::messages::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};
use protocol_codec::messages::{
    delete_groups, join_group, leave_group, offset_commit, offset_fetch, streams_group_heartbeat,
    sync_group,
};
use protocol_codec::{ErrorCode, StrBytes};
use tests::member::Member;

use crate::deployment::Endpoints;
use crate::session::{Route, Session, poll};
use crate::workload::{Outcome, Workload};

const TOPIC: &str = "plain-1";

/// Joins a group and commits the member's number as an offset. It then leaves if the last argument is true.
type Protocol = fn(&mut Session, &str, u64, bool) -> Outcome;

pub(crate) fn workloads(endpoints: &Endpoints) -> Vec<Workload<'_>> {
    let protocols: [(&str, Protocol); 3] =
        [("classic", classic), ("consumer", consumer), ("streams", streams)];
    let workload = |(name, protocol): (&'static str, Protocol)| {
        let mut session = endpoints.session(name);
        Workload::new(&format!("groups: {name}"), 2000, move |number: u64| {
            let is_permanent = number.is_multiple_of(4);
            let group = if is_permanent { name.to_owned() } else { format!("{name}-{number}") };
            protocol(&mut session, &group, number, number % 4 != 1)?;
            if number % 4 == 2 {
                let request = delete_groups::Request { groups_names: vec![group.as_str().into()] };
                let allowed = [ErrorCode::GroupIdNotFound];
                session.call_allowing(Route::Group(&group), 2, &request, &allowed)?;
            }
            Ok(())
        })
    };
    protocols.map(workload).into()
}

fn classic(session: &mut Session, group: &str, number: u64, leaves: bool) -> Outcome {
    // Version 0 of the consumer protocol's subscription: one topic and no user data.
    let subscription = [&[0, 0, 0, 0, 0, 1, 0, TOPIC.len() as u8], TOPIC.as_bytes(), &[0xff; 4]];
    let metadata = subscription.concat().into();
    let mut join = join_group::Request {
        group_id: group.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![join_group::JoinGroupRequestProtocol { name: "range".into(), metadata }],
        ..Default::default()
    };
    let route = Route::Group(group);
    let allowed = [ErrorCode::MemberIdRequired];
    join.member_id = session.call_allowing(route, 5, &join, &allowed)?.member_id;
    let generation_id = session.call(route, 5, &join)?.generation_id;
    let join_group::Request { group_id, member_id, .. } = join;
    let sync = sync_group::Request {
        group_id: group_id.clone(),
        generation_id,
        member_id: member_id.clone(),
        ..Default::default()
    };
    session.call(route, 3, &sync)?;
    commit(session, group, (member_id.clone(), generation_id), TOPIC, number)?;
    if leaves {
        let request = leave_group::Request { group_id, member_id, ..Default::default() };
        session.call(route, 2, &request)?;
    }
    Ok(())
}

fn consumer(session: &mut Session, group: &str, number: u64, leaves: bool) -> Outcome {
    let id = format!("member-{number}");
    let mut member = Member::matching(group, &id, &format!("plain-.*|unique-{number}"));
    poll("the member of a consumer group has partitions", || {
        let response = session.call(Route::Group(group), 1, &member.request())?;
        member.epoch = response.member_epoch;
        Ok(response.assignment.filter(|assignment| !assignment.topic_partitions.is_empty()))
    })?;
    commit(session, group, (id.into(), member.epoch), TOPIC, number)?;
    if leaves {
        member.epoch = -1;
        session.call(Route::Group(group), 1, &member.request())?;
    }
    Ok(())
}

fn streams(session: &mut Session, group: &str, number: u64, leaves: bool) -> Outcome {
    let changelog = TopicInfo { name: "streams-changelog".into(), ..Default::default() };
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![TOPIC.into()],
        state_changelog_topics: vec![changelog],
        ..Default::default()
    };
    let mut request = streams_group_heartbeat::Request {
        group_id: group.into(),
        member_id: format!("member-{number}").into(),
        rebalance_timeout_ms: 10_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(format!("process-{number}").into()),
        client_tags: Some(Vec::new()),
        ..Default::default()
    };
    poll("the member of a streams group has a task", || {
        let response = session.call(Route::Group(group), 1, &request)?;
        request.member_epoch = response.member_epoch;
        request.topology = None;
        Ok(response.active_tasks.filter(|tasks| !tasks.is_empty()))
    })?;
    commit(session, group, (request.member_id.clone(), request.member_epoch), TOPIC, number)?;
    if leaves {
        request.member_epoch = -1;
        session.call(Route::Group(group), 1, &request)?;
    }
    Ok(())
}

/// Commits an offset of partition 0 as the member with this ID and epoch, and checks that the group returns it.
pub(crate) fn commit(
    session: &mut Session,
    group: &str,
    (member_id, generation_id_or_member_epoch): (StrBytes, i32),
    topic: &str,
    offset: u64,
) -> Outcome {
    let committed_offset = offset.cast_signed();
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let name = StrBytes::from(topic);
    let topic = OffsetCommitRequestTopic { name: name.clone(), partitions, ..Default::default() };
    let request = offset_commit::Request {
        group_id: group.into(),
        generation_id_or_member_epoch,
        member_id,
        topics: vec![topic],
        ..Default::default()
    };
    session.call(Route::Group(group), 9, &request)?;
    let topics = Some(vec![OffsetFetchRequestTopic { name, partition_indexes: vec![0] }]);
    let request = offset_fetch::Request { group_id: group.into(), topics, ..Default::default() };
    let response = session.call(Route::Group(group), 7, &request)?;
    let fetched = response.topics[0].partitions[0].committed_offset;
    assert_eq!(fetched, committed_offset, "{group} has lost its committed offset");
    Ok(())
}
