//! AlterPartitionReassignments on a single node, where only no-op and invalid reassignments are possible.

use crate::against::{Session, wire};
use protocol_codec::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic, Request,
};

fn ask(session: &mut Session, version: i16, name: &str, partition: i32, replicas: Option<&[i32]>) {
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
    let _ = session.ask(version, &request);
}

#[test]
fn where_it_is_and_where_nobody_is() {
    wire(|session| {
        let _ = session.topic("move", 1);
        for version in 0..=1 {
            ask(session, version, "move", 0, Some(&[1]));
            ask(session, version, "move", 0, None);
            ask(session, version, "move", 7, Some(&[1]));
            ask(session, version, "move-missing", 0, Some(&[1]));
            ask(session, version, "move", 0, Some(&[]));
            ask(session, version, "move", 0, Some(&[1, 1]));
            ask(session, version, "move", 0, Some(&[9]));
            ask(session, version, "move", 0, Some(&[1, 9]));
        }
        let nothing = Request { topics: Vec::new(), ..Request::default() };
        let _ = session.ask(1, &nothing);
    });
}
