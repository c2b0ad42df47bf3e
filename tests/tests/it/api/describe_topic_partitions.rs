//! DescribeTopicPartitions (KIP-966): pagination.

use crate::differential::compare_responses;
use protocol_codec::messages::describe_topic_partitions::{Cursor, Request, TopicRequest};

#[test]
fn paginates_with_a_cursor() {
    compare_responses(|session| {
        let _ = session.topic("pages-a", 3);
        let _ = session.topic("pages-b", 2);
        let names = |names: &[&str]| {
            names.iter().map(|name| TopicRequest { name: (*name).into() }).collect::<Vec<_>>()
        };
        let cursor = |topic: &str, partition| {
            Some(Cursor { topic_name: topic.into(), partition_index: partition })
        };
        let both = ["pages-a", "pages-b"];
        let cases = [
            (names(&both), 2000, None),
            (names(&both), 2, None),
            (names(&both), 2, cursor("pages-a", 2)),
            (names(&both), 2, cursor("pages-b", 1)),
            (names(&["pages-missing", "pages-a", "not:legal"]), 2000, None),
            (names(&both), 0, None),
            (names(&["pages-b", "pages-missing"]), 2, None),
            (names(&both), 2000, cursor("pages-a", -1)),
            (names(&["pages-b"]), 2000, cursor("pages-a", 0)),
            // The cursor of a listing of all topics may name a topic that has been deleted since.
            (names(&[]), 2000, cursor("zzz-deleted", 0)),
        ];
        for (topics, response_partition_limit, cursor) in cases {
            let _ = session.call(0, &Request { topics, response_partition_limit, cursor });
        }
    });
}
