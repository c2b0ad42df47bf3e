//! AlterPartitionReassignments on a single node, where only no-op and invalid reassignments are possible.

use crate::differential::{Session, compare_responses};
use protocol_codec::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic, Request,
};

fn reassign(
    session: &mut Session,
    version: i16,
    name: &str,
    partition: i32,
    replicas: Option<&[i32]>,
) {
    let partition = ReassignablePartition {
        partition_index: partition,
        replicas: replicas.map(<[i32]>::to_vec),
    };
    let topic = ReassignableTopic { name: name.into(), partitions: vec![partition] };
    let request = Request {
        topics: vec![topic],
        allow_replication_factor_change: version == 0,
        timeout_ms: 30_000,
    };
    let _ = session.call(version, &request);
}

#[test]
fn noop_and_invalid_reassignments() {
    compare_responses(|session| {
        let _ = session.topic("move", 1);
        for version in 0..=1 {
            reassign(session, version, "move", 0, Some(&[1]));
            reassign(session, version, "move", 0, None);
            reassign(session, version, "move", 7, Some(&[1]));
            reassign(session, version, "move-missing", 0, Some(&[1]));
            reassign(session, version, "move", 0, Some(&[]));
            reassign(session, version, "move", 0, Some(&[1, 1]));
            reassign(session, version, "move", 0, Some(&[9]));
            reassign(session, version, "move", 0, Some(&[1, 9]));
        }
        let nothing = Request { topics: Vec::new(), ..Request::default() };
        let _ = session.call(1, &nothing);
    });
}
