//! AlterReplicaLogDirs on a broker with one log directory. `directory_moves.rs` tests the moves themselves.

use crate::differential::compare_responses;
use protocol_codec::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, Request,
};
use protocol_codec::messages::describe_log_dirs;

fn dir(path: &str, topic: &str, partitions: &[i32]) -> AlterReplicaLogDir {
    let topic = AlterReplicaLogDirTopic { name: topic.into(), partitions: partitions.to_vec() };
    AlterReplicaLogDir { path: path.into(), topics: vec![topic] }
}

#[test]
fn every_version() {
    compare_responses(|session| {
        let _ = session.topic("alter-dirs", 2);
        session.produce("alter-dirs", 0, &["a"]);
        let dirs = session.client.call(4, &describe_log_dirs::Request { topics: Some(Vec::new()) });
        let own = dirs.results[0].log_dir.to_string();
        // The name of the future directory has 42 characters more than the topic name here.
        let longest = "x".repeat(213);
        let too_long = "x".repeat(214);
        let cases = [
            ("the current directory", vec![dir(&own, "alter-dirs", &[0, 1])]),
            ("unknown partitions", vec![dir(&own, "alter-dirs", &[-1, 0, 7])]),
            ("an unknown topic", vec![dir(&own, "alter-dirs-missing", &[0])]),
            ("an unknown directory", vec![dir("/missing", "alter-dirs", &[0, 7])]),
            ("a relative directory", vec![dir("missing", "alter-dirs", &[0])]),
            ("the longest name", vec![dir(&own, &longest, &[0])]),
            ("a longer name", vec![dir("/missing", &too_long, &[0])]),
            (
                "a repeated partition",
                vec![dir("/missing", "alter-dirs", &[0, 1]), dir(&own, "alter-dirs", &[0, 0])],
            ),
            ("no partitions", vec![dir(&own, "alter-dirs", &[])]),
            ("no directories", vec![]),
        ];
        for version in 1..=2 {
            for (case, dirs) in &cases {
                let response = session.client.call(version, &Request { dirs: dirs.clone() });
                let partitions = response.results.iter().flat_map(|topic| &topic.partitions);
                let mut codes: Vec<_> =
                    partitions.map(|result| (result.partition_index, result.error_code)).collect();
                codes.sort_unstable();
                let topics = response.results.len();
                session.line(&format!("version {version}, {case}: {topics} topics, {codes:?}"));
            }
        }
    });
}
