//! ElectLeaders on a single node, where no election is ever needed.

use crate::differential::compare_responses;
use protocol_codec::messages::elect_leaders::{Request, TopicPartitions};

fn request(election_type: i8, topics: &[(&str, &[i32])]) -> Request {
    let topic = |(name, partitions): &(&str, &[i32])| TopicPartitions {
        topic: (*name).into(),
        partitions: partitions.to_vec(),
    };
    let topic_partitions = Some(topics.iter().map(topic).collect());
    Request { election_type, topic_partitions, timeout_ms: 30_000 }
}

#[test]
fn election_not_needed() {
    compare_responses(|session| {
        let _ = session.topic("elect", 2);
        for version in 0..=2 {
            let _ = session.call(version, &request(0, &[("elect", &[0, 1, 7])]));
            let _ = session.call(version, &request(0, &[("elect-missing", &[0])]));
            let _ = session.call(version, &request(0, &[]));
        }
        for election_type in [1, 2, -1] {
            let _ = session.call(2, &request(election_type, &[("elect", &[0])]));
        }
        let twice: [(&str, &[i32]); 2] = [("elect", &[0]), ("elect", &[0, 0])];
        let _ = session.call(2, &request(0, &twice));
    });
}
