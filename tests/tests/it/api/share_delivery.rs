//! Which records a share group delivers, how often, and which acknowledgements it rejects, compared with Kafka.

use super::consumer_group_heartbeat::create_known_topic;
use super::share_fetch::{fetch, fetch_until_acquired};
use super::share_group_heartbeat::join;
use crate::differential::{Session, compare_responses};
use protocol_codec::messages::{share_acknowledge as acknowledge, share_fetch};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use tests::configs::{self, GROUP};
use tests::coordinator::retry_transient;
use tests::transactions::Producer;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const RENEW: i8 = 4;

const FINAL_EPOCH: i32 = -1;
const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

/// The share session of one member.
struct Consumer {
    group: &'static str,
    member: &'static str,
    topic_id: Uuid,
    epoch: i32,
}

impl Consumer {
    /// Configures and joins a group that reads the new topic of the same name.
    fn start(session: &mut Session, group: &'static str, settings: &[(&str, &str)]) -> Self {
        configs::set(&mut session.client, (GROUP, group), settings);
        let topic_id = create_known_topic(session, group, 1);
        let _ = join(session, group, "first", group);
        Self { group, member: "first", topic_id, epoch: 0 }
    }

    fn another_member(&self) -> Self {
        Self { member: "second", epoch: 0, ..*self }
    }

    /// Waits for records. Returns their ranges as first offset, last offset and delivery count.
    fn poll(&mut self, session: &mut Session) -> Vec<(i64, i64, i16)> {
        let (epoch, data) =
            fetch_until_acquired(session, (self.group, self.member), self.epoch, self.topic_id);
        self.epoch = epoch;
        let ranges = data.acquired_records.iter();
        ranges.map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect()
    }

    /// Acknowledges ranges, given as first offset, last offset and type. Returns the partition's error.
    fn acknowledge(
        &mut self,
        session: &mut Session,
        ranges: &[(i64, i64, i8)],
    ) -> (i16, Option<StrBytes>) {
        let batches = ranges.iter().map(|&(first_offset, last_offset, kind)| {
            acknowledge::AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind],
            }
        });
        let partitions = vec![acknowledge::AcknowledgePartition {
            partition_index: 0,
            acknowledgement_batches: batches.collect(),
        }];
        let request = acknowledge::Request {
            is_renew_ack: ranges.iter().any(|range| range.2 == RENEW),
            topics: vec![acknowledge::AcknowledgeTopic { topic_id: self.topic_id, partitions }],
            ..self.request(self.epoch)
        };
        self.epoch += 1;
        let partition = session.client.call(2, &request).responses.remove(0).partitions.remove(0);
        (partition.error_code, partition.error_message)
    }

    fn request(&self, share_session_epoch: i32) -> acknowledge::Request {
        acknowledge::Request {
            group_id: Some(self.group.into()),
            member_id: Some(self.member.into()),
            share_session_epoch,
            ..Default::default()
        }
    }

    /// Polls, releases every record and returns the ranges.
    fn fail(&mut self, session: &mut Session) -> Vec<(i64, i64, i16)> {
        let ranges = self.poll(session);
        let released: Vec<_> = ranges.iter().map(|range| (range.0, range.1, RELEASE)).collect();
        assert_eq!(self.acknowledge(session, &released), (0, None));
        ranges
    }
}

#[test]
fn redelivery_is_throttled_to_isolate_a_poison_record() {
    compare_responses(|session| {
        let mut consumer = Consumer::start(session, "share-throttled", &[EARLIEST]);
        session.produce("share-throttled", 0, &["poison"; 100]);
        let sizes = [(); 5].map(|()| consumer.fail(session)[0].1 + 1);
        assert_eq!(sizes, [100, 100, 100, 50, 1]);

        // A higher limit has more steps. Every fetch is compared until all records are archived.
        let settings = [EARLIEST, ("share.delivery.count.limit", "8")];
        let mut consumer = Consumer::start(session, "share-halved", &settings);
        session.produce("share-halved", 0, &["poison"; 8]);
        session.produce("share-halved", 0, &["poison"; 9]);
        loop {
            let ranges = consumer.fail(session);
            session.line(&format!("{ranges:?}"));
            if ranges == [(16, 16, 8)] {
                break;
            }
        }
    });
}

#[test]
fn closing_a_session_does_not_extend_the_delivery_limit() {
    compare_responses(|session| {
        let settings = [EARLIEST, ("share.delivery.count.limit", "2")];
        let mut consumer = Consumer::start(session, "share-closed", &settings);
        session.produce("share-closed", 0, &["a"]);
        let _ = consumer.fail(session);
        assert_eq!(consumer.poll(session), [(0, 0, 2)]);
        assert_eq!(session.client.call(2, &consumer.request(FINAL_EPOCH)).error_code, 0);
        session.produce("share-closed", 0, &["b"]);
        assert_eq!(consumer.another_member().poll(session), [(1, 1, 1)]);
    });
}

#[test]
fn a_read_committed_group_starts_after_the_records_of_an_open_transaction() {
    compare_responses(|session| {
        let topic = "share-committed";
        let mut consumer =
            Consumer::start(session, topic, &[("share.isolation.level", "read_committed")]);
        let client = &mut session.client;
        let mut producer = Producer::start(client, topic);
        assert_eq!(retry_transient(|| producer.add_partition(client, 3, topic)), 0);
        assert_eq!(producer.append(client, 9, topic, &[(1_700_000_000_000, b"old".to_vec())]), 0);
        // Without a minimum size, the response comes as soon as the start offset is chosen.
        let first = fetch(topic, consumer.member, 0, consumer.topic_id);
        let first = share_fetch::Request { min_bytes: 0, max_wait_ms: 600_000, ..first };
        assert_eq!(client.call(2, &first).error_code, 0);
        consumer.epoch = 1;
        session.produce(topic, 0, &["new"]);
        assert_eq!(producer.end(&mut session.client, 3, true), 0);
        assert_eq!(consumer.poll(session)[0].0, 1);
    });
}

#[test]
fn rejected_acknowledgements_have_the_codes_and_messages_of_kafka() {
    compare_responses(|session| {
        let settings = [EARLIEST, ("share.renew.acknowledge.enable", "false")];
        let mut owner = Consumer::start(session, "share-rejected", &settings);
        let mut other = owner.another_member();
        session.produce("share-rejected", 0, &["a", "b"]);
        assert_eq!(owner.poll(session), [(0, 1, 1)]);
        session.produce("share-rejected", 0, &["c"]);
        assert_eq!(other.poll(session), [(2, 2, 1)]);
        let renewed = owner.acknowledge(session, &[(0, 1, RENEW)]);
        assert_eq!(renewed.0, ErrorCode::InvalidRecordState.code());
        session.note("renew", &renewed);
        let cases: [(&str, &[_]); 7] = [
            ("of another member", &[(0, 1, ACCEPT)]),
            ("partly undelivered", &[(2, 3, ACCEPT)]),
            ("undelivered", &[(3, 3, ACCEPT)]),
            ("descending", &[(2, 2, ACCEPT), (0, 1, ACCEPT)]),
            ("twice in one request", &[(2, 2, ACCEPT), (2, 2, RELEASE)]),
            ("valid", &[(2, 2, ACCEPT)]),
            ("already accepted", &[(2, 2, ACCEPT)]),
        ];
        for (case, ranges) in cases {
            let error = other.acknowledge(session, ranges);
            session.note(case, &error);
        }
        assert_eq!(owner.acknowledge(session, &[(0, 1, ACCEPT)]), (0, None));
        for (case, offset) in [("before the start offset", 0), ("nothing in flight", 3)] {
            let error = owner.acknowledge(session, &[(offset, offset, ACCEPT)]);
            session.note(case, &error);
        }
    });
}
