//! Parses script commands into events. The default for `group=` is `g`.

use bytes::Bytes;
use protocol_codec::data::{ConsumerProtocolSubscription, encode_with_version};
use protocol_codec::messages::{
    consumer_group_heartbeat, heartbeat, join_group, leave_group, offset_commit, offset_delete,
    offset_fetch, sync_group,
};
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::{ProducerId, StrBytes, Uuid};
use storage::{EndTransaction, TransactionVersion, Verification};

use super::{Args, World, viewer};

use crate::group::event::{
    ClientInfo, ConsumerHeartbeat, DeletedTopic, Event, JoinRequest, OffsetFetch, TxnCommit,
};

pub(super) fn event(world: &mut World, verb: &str, args: &Args) -> Event {
    let group_id = StrBytes::from(args.text("group", "g"));
    match verb {
        "join" => join(world, args, group_id),
        "sync" => sync(world, args, group_id),
        "heartbeat" => {
            let request = heartbeat::Request {
                group_id,
                generation_id: args.number("gen", 1),
                member_id: args.word(0).into(),
                group_instance_id: args.get("instance").map(StrBytes::from),
            };
            Event::Heartbeat(world.token(), request)
        }
        "leave" => {
            let members = args.words.iter().map(|word| identity(word)).collect();
            let request = leave_group::Request { group_id, members, ..Default::default() };
            Event::Leave(world.token(), request)
        }
        "beat" => beat(world, args, group_id),
        "heard" => {
            let member_id = args.word(0).into();
            Event::RenewSession { token: world.token(), group_id, member_id }
        }
        "describe-consumers" => Event::DescribeConsumers(world.token(), vec![group_id]),
        "commit" => commit(world, args, group_id),
        "end" => end(world, args),
        "fetch" => {
            let topics = (args.word(0) != "all").then(|| fetch_topics(args));
            let require_stable = args.get("stable").is_some();
            Event::OffsetFetch(
                world.token(),
                OffsetFetch { group_id, topics, require_stable, member_id: None, member_epoch: -1 },
            )
        }
        "delete-offsets" => delete_offsets(world, args, group_id),
        "delete-topic" => {
            let topic = DeletedTopic { name: args.word(0).into(), id: topic_id(args) };
            Event::TopicsDeleted(vec![topic])
        }
        "delete-groups" => {
            let group_ids = args.words.iter().map(|word| StrBytes::from(word.as_str())).collect();
            Event::DeleteGroups(world.token(), group_ids)
        }
        "describe" => {
            let version = args.number("v", 6);
            Event::DescribeGroups(world.token(), version, vec![group_id])
        }
        "list" => Event::ListGroups(world.token()),
        other => panic!("no such command: {other}"),
    }
}

/// `end PRODUCER[.EPOCH] commit|abort [version=]`
fn end(world: &mut World, args: &Args) -> Event {
    let committed = args.word(1) == "commit";
    let (producer_id, producer_epoch) = producer(args.word(0));
    let end = EndTransaction {
        producer_id: ProducerId(producer_id),
        producer_epoch,
        marker: EndTransactionMarker { committed, coordinator_epoch: 0 },
        version: TransactionVersion(args.number("version", 0)),
        fence: None,
    };
    Event::EndTransaction(world.token(), end)
}

/// `delete-offsets TOPIC-PARTITION ...`
fn delete_offsets(world: &mut World, args: &Args, group_id: StrBytes) -> Event {
    let topics = args.words.iter().map(|word| {
        let (name, index) = partition(word);
        let partition = offset_delete::OffsetDeleteRequestPartition { partition_index: index };
        offset_delete::OffsetDeleteRequestTopic { name, partitions: vec![partition] }
    });
    let request = offset_delete::Request { group_id, topics: topics.collect() };
    Event::OffsetDelete(world.token(), request)
}

/// `join [MEMBER] [v= instance= client= type= protocols=name:topic+topic,... session= rebalance=]`
fn join(world: &mut World, args: &Args, group_id: StrBytes) -> Event {
    let protocols = args.text("protocols", "range:t");
    let protocols = protocols.split(',').filter(|text| !text.is_empty()).map(|text| {
        let (name, metadata) = text.split_once(':').unwrap();
        let metadata = subscription(metadata);
        join_group::JoinGroupRequestProtocol { name: name.into(), metadata }
    });
    let request = join_group::Request {
        group_id,
        session_timeout_ms: args.number("session", 10_000),
        rebalance_timeout_ms: args.number("rebalance", 60_000),
        member_id: args.word(0).into(),
        group_instance_id: args.get("instance").map(StrBytes::from),
        protocol_type: args.text("type", "consumer").into(),
        protocols: protocols.collect(),
        reason: None,
    };
    let suffix = world.next_suffix.to_string();
    if request.member_id.is_empty() {
        world.next_suffix += 1;
    }
    let client = ClientInfo { id: args.text("client", "c").into(), host: "/127.0.0.1".into() };
    let version = args.number("v", 9);
    let join = JoinRequest { request, version, client, member_id_suffix: suffix.into() };
    Event::Join(world.token(), Box::new(join))
}

/// `beat MEMBER [epoch= topics=t+u pattern= owned=t:0+1,u:0 instance= assignor= rack= connection=]`
///
/// An empty `owned=` means no partitions.
fn beat(world: &mut World, args: &Args, group_id: StrBytes) -> Event {
    let topics = args.get("topics");
    let topics = topics.map(|topics| topics.split('+').map(StrBytes::from).collect());
    let member_epoch = args.number("epoch", 0);
    let owned = args.get("owned").or((member_epoch == 0).then_some(""));
    let owned = owned.map(|owned| {
        let topics = owned.split(',').filter_map(|topic| topic.split_once(':'));
        let topics = topics.map(|(topic, partitions)| consumer_group_heartbeat::TopicPartitions {
            topic_id: Uuid::from_bytes([topic.as_bytes()[0]; 16]),
            partitions: partitions.split('+').map(|number| number.parse().unwrap()).collect(),
        });
        topics.collect()
    });
    let request = consumer_group_heartbeat::Request {
        group_id,
        member_id: args.word(0).into(),
        member_epoch,
        instance_id: args.get("instance").map(StrBytes::from),
        rack_id: args.get("rack").map(StrBytes::from),
        rebalance_timeout_ms: if member_epoch == 0 { 60_000 } else { -1 },
        subscribed_topic_names: topics,
        subscribed_topic_regex: args.get("pattern").map(StrBytes::from),
        server_assignor: args.get("assignor").map(StrBytes::from),
        topic_partitions: owned,
    };
    let client = ClientInfo { id: "c".into(), host: "/127.0.0.1".into() };
    let beat = ConsumerHeartbeat::new(request, client, viewer(args.number("connection", 1)));
    Event::ConsumerHeartbeat(world.token(), Box::new(beat))
}

/// `sync MEMBER [gen= instance= type= protocol= assign=member:bytes,...]`
fn sync(world: &mut World, args: &Args, group_id: StrBytes) -> Event {
    let assignments = args.list("assign").into_iter().map(|text| {
        let (member_id, bytes) = text.split_once(':').unwrap();
        sync_group::SyncGroupRequestAssignment {
            member_id: member_id.into(),
            assignment: Bytes::copy_from_slice(bytes.as_bytes()),
        }
    });
    let request = sync_group::Request {
        group_id,
        generation_id: args.number("gen", 1),
        member_id: args.word(0).into(),
        group_instance_id: args.get("instance").map(StrBytes::from),
        protocol_type: args.get("type").map(StrBytes::from),
        protocol_name: args.get("protocol").map(StrBytes::from),
        assignments: assignments.collect(),
    };
    Event::Sync(world.token(), request)
}

/// `commit TOPIC-PARTITION... [offset= gen= member= instance= v= metadata= retention= id= producer=]`
fn commit(world: &mut World, args: &Args, group_id: StrBytes) -> Event {
    let topics = args.words.iter().map(|word| {
        let (name, index) = partition(word);
        let partition = offset_commit::OffsetCommitRequestPartition {
            partition_index: index,
            committed_offset: args.number("offset", 10),
            committed_leader_epoch: args.number("epoch", -1),
            committed_metadata: args.get("metadata").map(StrBytes::from),
        };
        let partitions = vec![partition];
        offset_commit::OffsetCommitRequestTopic { name, topic_id: topic_id(args), partitions }
    });
    let request = offset_commit::Request {
        group_id,
        generation_id_or_member_epoch: args.number("gen", -1),
        member_id: args.text("member", "").into(),
        group_instance_id: args.get("instance").map(StrBytes::from),
        retention_time_ms: args.number("retention", -1),
        topics: topics.collect(),
    };
    if let Some(text) = args.get("producer") {
        let (producer_id, producer_epoch) = producer(text);
        let version = args.number("v", 5);
        let verification = Verification::Off;
        let commit = TxnCommit { producer_id, producer_epoch, version, verification, request };
        return Event::TxnOffsetCommit(world.token(), commit);
    }
    let version = args.number("v", 10);
    Event::OffsetCommit(world.token(), version, request)
}

fn fetch_topics(args: &Args) -> Vec<offset_fetch::OffsetFetchRequestTopics> {
    let topics = args.words.iter().map(|word| {
        let (name, index) = partition(word);
        let partition_indexes = vec![index];
        offset_fetch::OffsetFetchRequestTopics { name, topic_id: topic_id(args), partition_indexes }
    });
    topics.collect()
}

/// A member id, or `@` and an instance id, or both: `member@instance`.
fn identity(text: &str) -> leave_group::MemberIdentity {
    let (member_id, instance_id) = text.split_once('@').map_or((text, None), |(m, i)| (m, Some(i)));
    leave_group::MemberIdentity {
        member_id: member_id.into(),
        group_instance_id: instance_id.map(StrBytes::from),
        reason: None,
    }
}

/// Parses `ID[.EPOCH]`.
fn producer(text: &str) -> (i64, i16) {
    let (id, epoch) = text.split_once('.').unwrap_or((text, "0"));
    (id.parse().unwrap(), epoch.parse().unwrap())
}

fn partition(text: &str) -> (StrBytes, i32) {
    let (topic, index) = text.rsplit_once('-').unwrap();
    (topic.into(), index.parse().unwrap())
}

/// Returns the topic ID that repeats the byte `id=N`, or the zero ID.
fn topic_id(args: &Args) -> Uuid {
    Uuid::from_bytes([args.number("id", 0); 16])
}

/// Encodes a subscription: `t+u` subscribes to t and u, and `!` gives malformed bytes.
fn subscription(topics: &str) -> Bytes {
    if topics == "!" {
        return Bytes::from_static(b"!");
    }
    let topics = topics.split('+').filter(|topic| !topic.is_empty()).map(StrBytes::from).collect();
    let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
    encode_with_version(&subscription, 1).unwrap()
}
