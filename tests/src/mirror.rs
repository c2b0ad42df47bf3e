//! Drives a mirror with the CLI, and compares the logs and offsets of two clusters. The source may be any Kafka cluster.

use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use bytes::Bytes;
use protocol_codec::codes::replica::{CONSUMER, DEBUGGING_CONSUMER};
use protocol_codec::messages::{fetch, offset_fetch};
use protocol_codec::records::split_batches;
use serde_json::Value;
use tempfile::TempDir;

use crate::client::call_once;
use crate::cluster::wait_until;
use crate::environment::barnabas_binary;
use crate::process::TEST_TIMEOUT;
use crate::secured::Access;
use crate::tool::{ToolOutput, output_of};

/// The node config that names the directory of [`Sources`].
pub const CONFIG_DIR_KEY: &str = "barnabas.mirror.config.dir";

/// A directory with the client properties of source clusters. Several nodes can share it.
#[derive(Debug)]
pub struct Sources(TempDir);

impl Default for Sources {
    fn default() -> Self {
        Self(tempfile::tempdir().expect("the temporary directory is writable"))
    }
}

impl Sources {
    /// Returns the value for [`CONFIG_DIR_KEY`].
    #[must_use]
    pub fn dir(&self) -> &str {
        self.0.path().to_str().expect("the path is UTF-8")
    }

    /// Atomically creates or replaces the file of a mirror. `properties` can come from [`Access::java`].
    pub fn set(&self, mirror: &str, bootstrap: &str, properties: &[(String, String)]) {
        let mut text = format!("bootstrap.servers={bootstrap}\n");
        text.extend(properties.iter().map(|(key, value)| format!("{key}={value}\n")));
        let [temporary, file] =
            ["tmp", "properties"].map(|suffix| self.0.path().join(format!("{mirror}.{suffix}")));
        std::fs::write(&temporary, text).expect("the directory is writable");
        std::fs::rename(temporary, file).expect("the directory is writable");
    }
}

/// Runs the `barnabas mirror` commands for one mirror.
#[derive(Clone, Debug)]
pub struct Mirror {
    name: String,
    destination: String,
    command_config: Option<PathBuf>,
}

impl Mirror {
    /// Returns a handle for a mirror of the cluster at `destination`. The mirror does not have to exist.
    #[must_use]
    pub fn new(name: &str, destination: &str) -> Self {
        Self { name: name.to_owned(), destination: destination.to_owned(), command_config: None }
    }

    /// Authenticates to the destination with `access`.
    #[must_use]
    pub fn with_access(self, access: &Access) -> Self {
        Self { command_config: Some(access.file()), ..self }
    }

    /// Runs a subcommand with its options, such as `create --acls`, and inserts the mirror's name.
    #[must_use]
    pub fn try_run(&self, args: &str) -> ToolOutput {
        let mut command = Command::new(barnabas_binary());
        let mut args = args.split_whitespace();
        command.arg("mirror").args(args.next()).arg(&self.name).args(args);
        if let Some(file) = &self.command_config {
            command.arg("--command-config").arg(file);
        }
        output_of(command.arg("--bootstrap").arg(&self.destination), "")
    }

    /// Like [`Mirror::try_run`], but asserts that the command succeeds and returns its output.
    pub fn run(&self, args: &str) -> String {
        self.try_run(args).ok()
    }

    /// Waits until the output of `describe --json` meets a condition, and returns it.
    ///
    /// # Panics
    /// On timeout, with the last output.
    pub fn wait_for(&self, condition: &str, is_met: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + TEST_TIMEOUT.mul_f64(0.9);
        wait_until(condition, || {
            let output = self.try_run("describe --json");
            let status = serde_json::from_str::<Value>(&output.stdout).ok().filter(&is_met);
            assert!(status.is_some() || Instant::now() < deadline, "{condition}: {output:?}");
            status
        })
    }

    /// Waits until a topic is in a state such as `mirroring`, and returns the topic's status.
    pub fn wait_for_state(&self, topic: &str, state: &str) -> Value {
        let is_met = |status: &Value| topic_status(status, topic)["state"] == state;
        topic_status(&self.wait_for(&format!("{topic} is {state}"), is_met), topic)
    }
}

/// Returns a topic's part of a mirror's status, or null.
#[must_use]
pub fn topic_status(status: &Value, topic: &str) -> Value {
    let mut topics = status["topics"].as_array().into_iter().flatten();
    topics.find(|entry| entry["topic"] == topic).cloned().unwrap_or_default()
}

/// The committed part of a partition's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLog {
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    /// The batches as they are stored, including transaction markers.
    pub batches: Vec<Bytes>,
}

/// Reads a partition from `offset` on its leader. `bootstrap` lists the plaintext listeners of all nodes.
#[must_use]
pub fn read_log(bootstrap: &str, partition: (&str, i32), offset: i64) -> PartitionLog {
    wait_until(&format!("{partition:?} is readable at offset {offset} on {bootstrap}"), || {
        bootstrap.split(',').find_map(|node| read_from(node, CONSUMER, partition, offset))
    })
}

/// Waits until every node of `destination` has a replica with exactly the batches that the source has from `offset` on.
pub fn wait_until_identical(source: &str, destination: &str, partition: (&str, i32), offset: i64) {
    for node in destination.split(',') {
        wait_until(&format!("{partition:?} on {node} equals its source"), || {
            let copy = read_from(node, DEBUGGING_CONSUMER, partition, offset)?;
            (copy == read_log(source, partition, offset)).then_some(())
        });
    }
}

fn read_from(
    node: &str,
    replica_id: i32,
    (topic, partition): (&str, i32),
    mut fetch_offset: i64,
) -> Option<PartitionLog> {
    // Only the leader serves version 10 to a consumer.
    let version = if replica_id == CONSUMER { 10 } else { 12 };
    let mut batches = Vec::new();
    loop {
        let partitions = vec![fetch::FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topics =
            vec![fetch::FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let request = fetch::Request {
            replica_id,
            max_wait_ms: 100,
            min_bytes: 1,
            topics,
            ..Default::default()
        };
        let data = call_once(node, version, &request)?.responses.pop()?.partitions.pop()?;
        if data.error_code != 0 {
            return None;
        }
        let count = batches.len();
        let bytes = data.records.as_ref().and_then(|records| records.in_memory().cloned());
        // The last batch may be incomplete.
        for batch in split_batches(bytes.unwrap_or_default()).map_while(Result::ok) {
            let header = batch.header();
            fetch_offset = header.base_offset + i64::from(header.last_offset_delta) + 1;
            batches.push(batch.bytes().clone());
        }
        let high_watermark = data.high_watermark;
        let last_stable_offset = data.last_stable_offset;
        if fetch_offset >= high_watermark {
            return Some(PartitionLog { high_watermark, last_stable_offset, batches });
        }
        if batches.len() == count {
            return None;
        }
    }
}

/// Returns a group's committed offset, which is -1 if it has none. Returns `None` if no node is its coordinator.
#[must_use]
pub fn committed_offset(bootstrap: &str, group: &str, (topic, index): (&str, i32)) -> Option<i64> {
    let topic = offset_fetch::OffsetFetchRequestTopic {
        name: topic.into(),
        partition_indexes: vec![index],
    };
    let group_id = group.into();
    let topics = Some(vec![topic]);
    let request = offset_fetch::Request { group_id, topics, ..Default::default() };
    bootstrap.split(',').find_map(|node| {
        let mut response = call_once(node, 7, &request).filter(|it| it.error_code == 0)?;
        Some(response.topics.pop()?.partitions.pop()?.committed_offset)
    })
}

/// Waits until a group's committed offset is `offset`.
pub fn wait_for_commit(bootstrap: &str, group: &str, partition: (&str, i32), offset: i64) {
    wait_until(&format!("{group} has committed offset {offset} of {partition:?}"), || {
        committed_offset(bootstrap, group, partition).filter(|found| *found == offset)
    });
}
