//! DescribeProducers (KIP-664): the active producers of a partition and their sequence numbers.

use crate::differential::compare_responses;
use protocol_codec::messages::describe_producers::{Request, TopicRequest};

#[test]
fn an_idempotent_producer_is_shown() {
    compare_responses(|session| {
        let _ = session.topic("describe-producers", 1);
        session.produce_with_sequence("describe-producers", 5_000_000, 0, &["a", "b"]);
        session.produce_with_sequence("describe-producers", 5_000_000, 2, &["c"]);
        for (topic, partition) in [
            ("describe-producers", 0),
            ("describe-producers", 3),
            ("describe-producers-missing", 0),
            ("", 0),
            ("not:legal", 0),
        ] {
            let topics =
                vec![TopicRequest { name: topic.into(), partition_indexes: vec![partition] }];
            let _ = session.call(0, &Request { topics });
        }
    });
}
