//! Requests with duplicate entries, which each API handles as Kafka does. Where duplicates would amplify the response,
//! Barnabas removes them and Kafka does not, so only distinct entries are compared.

use crate::differential::{Session, compare_responses};
use protocol_codec::Uuid;
use protocol_codec::messages::{
    create_partitions, delete_groups, delete_records, delete_topics, describe_configs,
    describe_groups, describe_log_dirs, describe_producers, describe_topic_partitions, fetch,
    find_coordinator, incremental_alter_configs, list_groups, list_offsets,
    list_partition_reassignments, metadata, offset_commit, offset_delete, offset_fetch,
    offset_for_leader_epoch,
};
use protocol_codec::wire::Records;

/// Removes duplicates and keeps the order.
fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct
}

fn twice<T: Clone>(item: T) -> Vec<T> {
    vec![item.clone(), item]
}

#[test]
fn topics_in_metadata() {
    compare_responses(|session| {
        let a = session.topic("repeated-metadata-a", 1);
        let _ = session.topic("repeated-metadata-b", 1);
        let named = |name: &str| metadata::MetadataRequestTopic {
            name: Some(name.into()),
            ..Default::default()
        };
        let by_id = |topic_id| metadata::MetadataRequestTopic { name: None, topic_id };
        let known = named("repeated-metadata-a");
        let other = named("repeated-metadata-b");
        let missing = named("repeated-missing");
        let unknown_id = by_id(Uuid::from_bytes([9; 16]));
        let illegal = named("not:legal");
        for (version, topics) in [
            (0, vec![known.clone(), other.clone(), known.clone()]),
            (9, vec![known.clone(), other, known.clone()]),
            (9, vec![missing.clone(), known.clone(), missing, illegal.clone(), illegal]),
            (12, vec![by_id(a), by_id(a), unknown_id.clone(), unknown_id]),
            (12, vec![by_id(a), known]),
        ] {
            let request = metadata::Request {
                topics: Some(topics),
                allow_auto_topic_creation: version == 0,
                ..Default::default()
            };
            let mut response = session.client.call(version, &request);
            response.topics.sort_by(|a, b| (&a.name, a.error_code).cmp(&(&b.name, b.error_code)));
            session.note(&format!("Metadata version {version}"), &response.topics);
        }
        let topics =
            twice(describe_topic_partitions::TopicRequest { name: "repeated-metadata-a".into() });
        let request = describe_topic_partitions::Request {
            topics,
            response_partition_limit: 2000,
            cursor: None,
        };
        let _ = session.call(0, &request);
    });
}

#[test]
fn partitions_in_read_requests() {
    compare_responses(|session| {
        let id = session.topic("repeated-read", 2);
        session.produce("repeated-read", 0, &["a", "b"]);
        for version in [5, 11] {
            let at = |partition_index, timestamp| list_offsets::ListOffsetsPartition {
                partition_index,
                timestamp,
                ..Default::default()
            };
            let topic = |partitions| list_offsets::ListOffsetsTopic {
                name: "repeated-read".into(),
                partitions,
            };
            for topics in [
                vec![topic(vec![at(0, -1), at(1, -1), at(0, -2)])],
                vec![topic(vec![at(0, -1)]), topic(vec![at(1, -1), at(0, -2)])],
            ] {
                let request =
                    list_offsets::Request { replica_id: -1, topics, ..Default::default() };
                let _ = session.call(version, &request);
            }
        }
        epochs_and_producers(session);
        log_dirs(session);
        fetches(session, id);
    });
}

fn epochs_and_producers(session: &mut Session) {
    let partition = |partition| offset_for_leader_epoch::OffsetForLeaderPartition {
        partition,
        current_leader_epoch: -1,
        leader_epoch: 0,
    };
    let topic = offset_for_leader_epoch::OffsetForLeaderTopic {
        topic: "repeated-read".into(),
        partitions: vec![partition(0), partition(1), partition(0)],
    };
    let request = offset_for_leader_epoch::Request { replica_id: -1, topics: twice(topic) };
    let _ = session.call(4, &request);
    let topic = describe_producers::TopicRequest {
        name: "repeated-read".into(),
        partition_indexes: vec![0, 1, 0],
    };
    let request = describe_producers::Request { topics: twice(topic) };
    let response = session.client.call(0, &request);
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    session.note("DescribeProducers", &distinct(partitions));
    let topic = list_partition_reassignments::ListPartitionReassignmentsTopics {
        name: "repeated-read".into(),
        partition_indexes: vec![0, 1, 0],
    };
    let request =
        list_partition_reassignments::Request { topics: Some(twice(topic)), timeout_ms: 10_000 };
    let _ = session.call(0, &request);
}

fn log_dirs(session: &mut Session) {
    let topic = describe_log_dirs::DescribableLogDirTopic {
        topic: "repeated-read".into(),
        partitions: vec![0, 0],
    };
    let request = describe_log_dirs::Request { topics: Some(twice(topic)) };
    let response = session.client.call(4, &request);
    session.note("DescribeLogDirs", &response.results[0].topics);
}

fn fetches(session: &mut Session, id: Uuid) {
    for (version, session_epoch) in [(4, -1), (11, -1), (11, 0), (13, -1), (13, 0)] {
        let at = |partition, fetch_offset| fetch::FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = vec![at(0, 0), at(1, 0), at(0, 2)];
        let (topic, topic_id) =
            if version >= 13 { ("", id) } else { ("repeated-read", Uuid::ZERO) };
        let topics = vec![fetch::FetchTopic { topic: topic.into(), topic_id, partitions }];
        let request = fetch::Request { topics, session_epoch, ..Default::default() };
        let response = session.client.call(version, &request);
        let partitions: Vec<_> = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|p| (p.partition_index, p.error_code, p.records.as_ref().map(Records::len)))
            .collect();
        session.note(&format!("Fetch version {version}, epoch {session_epoch}"), &partitions);
    }
}

#[test]
fn groups_and_offsets() {
    compare_responses(|session| {
        session.wait_for_coordinator("repeated");
        let id = session.topic("repeated-offsets", 2);
        commits(session, id);
        let topic = offset_fetch::OffsetFetchRequestTopic {
            name: "repeated-offsets".into(),
            partition_indexes: vec![0, 1, 0],
        };
        let request = offset_fetch::Request {
            group_id: "repeated".into(),
            topics: Some(twice(topic)),
            ..Default::default()
        };
        let response = session.client.call(7, &request);
        let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        session.note("OffsetFetch version 7", &distinct(partitions));
        for version in [8, 10] {
            let (name, topic_id) =
                if version >= 10 { ("", id) } else { ("repeated-offsets", Uuid::ZERO) };
            let topic = offset_fetch::OffsetFetchRequestTopics {
                name: name.into(),
                topic_id,
                partition_indexes: vec![0, 0],
            };
            let group = offset_fetch::OffsetFetchRequestGroup {
                group_id: "repeated".into(),
                topics: Some(twice(topic)),
                member_epoch: -1,
                ..Default::default()
            };
            let request = offset_fetch::Request { groups: twice(group), ..Default::default() };
            let response = session.client.call(version, &request);
            let topics = response.groups.into_iter().flat_map(|group| group.topics);
            let partitions = topics.flat_map(|topic| topic.partitions);
            session.note(&format!("OffsetFetch version {version}"), &distinct(partitions));
        }
        let groups = twice("repeated".into());
        let request = describe_groups::Request { groups, include_authorized_operations: false };
        let response = session.client.call(5, &request);
        session.note("DescribeGroups", &distinct(response.groups));
        let coordinator_keys = twice("repeated".into());
        let _ =
            session.call(4, &find_coordinator::Request { coordinator_keys, ..Default::default() });
        let request =
            list_groups::Request { states_filter: twice("Empty".into()), ..Default::default() };
        let response = session.client.call(4, &request);
        let times = response.groups.iter().filter(|group| group.group_id == *"repeated").count();
        session.note("ListGroups lists it", &times);
        offset_deletes(session);
        let groups_names = twice("repeated".into());
        let _ = session.call(2, &delete_groups::Request { groups_names });
    });
}

fn commits(session: &mut Session, id: Uuid) {
    let at = |partition_index, committed_offset| offset_commit::OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        committed_leader_epoch: -1,
        committed_metadata: None,
    };
    for version in [7, 10] {
        let (name, topic_id) =
            if version >= 10 { ("", id) } else { ("repeated-offsets", Uuid::ZERO) };
        let topic = |partitions| offset_commit::OffsetCommitRequestTopic {
            name: name.into(),
            topic_id,
            partitions,
        };
        let topics = vec![
            topic(vec![at(0, 5), at(0, 4), at(9, 1), at(9, 1)]),
            topic(vec![at(1, 3), at(0, 2), at(9, 1)]),
        ];
        let request =
            offset_commit::Request { group_id: "repeated".into(), topics, ..Default::default() };
        let _ = session.call(version, &request);
    }
}

fn offset_deletes(session: &mut Session) {
    let partition =
        |partition_index| offset_delete::OffsetDeleteRequestPartition { partition_index };
    let topic = offset_delete::OffsetDeleteRequestTopic {
        name: "repeated-offsets".into(),
        partitions: vec![partition(0), partition(9), partition(0), partition(9)],
    };
    let request = offset_delete::Request { group_id: "repeated".into(), topics: twice(topic) };
    let _ = session.call(0, &request);
}

#[test]
fn configs() {
    compare_responses(|session| {
        let _ = session.topic("repeated-configs", 1);
        let keys = |keys: &[&str]| Some(keys.iter().map(|key| (*key).into()).collect());
        let resource = |keys| describe_configs::DescribeConfigsResource {
            resource_type: 2,
            resource_name: "repeated-configs".into(),
            configuration_keys: keys,
        };
        let resources = vec![
            resource(keys(&["retention.ms", "retention.ms"])),
            resource(keys(&["segment.bytes"])),
        ];
        let request = describe_configs::Request { resources, ..Default::default() };
        let response = session.client.call(4, &request);
        let mut configs: Vec<_> =
            response.results.into_iter().flat_map(|result| result.configs).collect();
        configs.sort_by(|a, b| a.name.cmp(&b.name));
        session.note("DescribeConfigs", &configs);
        let resource = incremental_alter_configs::AlterConfigsResource {
            resource_type: 2,
            resource_name: "repeated-configs".into(),
            configs: vec![incremental_alter_configs::AlterableConfig {
                name: "retention.ms".into(),
                config_operation: 0,
                value: Some("90000".into()),
            }],
        };
        let request =
            incremental_alter_configs::Request { resources: twice(resource), validate_only: false };
        let _ = session.call(1, &request);
    });
}

#[test]
fn topics_in_admin_requests() {
    compare_responses(|session| {
        let a = session.topic("repeated-delete-a", 1);
        let _ = session.topic("repeated-delete-b", 1);
        let topic = create_partitions::CreatePartitionsTopic {
            name: "repeated-delete-a".into(),
            count: 3,
            assignments: None,
        };
        let request = create_partitions::Request {
            topics: twice(topic),
            timeout_ms: 10_000,
            validate_only: false,
        };
        let _ = session.call(3, &request);
        session.produce("repeated-delete-a", 0, &["a", "b", "c"]);
        let to = |offset| delete_records::DeleteRecordsPartition { partition_index: 0, offset };
        let topic = |partitions| delete_records::DeleteRecordsTopic {
            name: "repeated-delete-a".into(),
            partitions,
        };
        for topics in
            [vec![topic(vec![to(2), to(1)])], vec![topic(vec![to(3)]), topic(vec![to(2)])]]
        {
            let _ = session.call(2, &delete_records::Request { topics, timeout_ms: 10_000 });
        }
        let named = |name: &str| delete_topics::DeleteTopicState {
            name: Some(name.into()),
            topic_id: Uuid::ZERO,
        };
        let by_id = |topic_id| delete_topics::DeleteTopicState { name: None, topic_id };
        for topics in [
            twice(named("repeated-delete-a")),
            twice(by_id(a)),
            vec![by_id(a), named("repeated-delete-a")],
            twice(named("repeated-delete-missing")),
            twice(by_id(Uuid::from_bytes([9; 16]))),
        ] {
            let request =
                delete_topics::Request { topics, timeout_ms: 10_000, ..Default::default() };
            let _ = session.call(6, &request);
        }
        let request = delete_topics::Request {
            topic_names: twice("repeated-delete-b".into()),
            timeout_ms: 10_000,
            ..Default::default()
        };
        let _ = session.call(4, &request);
    });
}
