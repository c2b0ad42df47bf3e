//! Cluster mirroring between two Barnabas clusters. `tiered/mirror.rs` has the tests with tiered storage.

mod applications;
mod bad_input;
mod check;
mod copying;
mod cutover;
mod ecosystem;
mod groups;
mod producers;
mod promotion;
mod remedies;
mod schemas;
mod security;
mod timestamps;
mod transfer;

use std::ops::Range;

use protocol_codec::messages::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::mirror::{
    CONFIG_DIR_KEY, Mirror, PartitionLog, Sources, read_log, wait_until_identical,
};
use tests::proxy::Proxy;
use tests::schedule::{PartitionClient, Record};

use crate::commands::run_cli;

pub(crate) const MIRROR: &str = "old-cluster";

/// A cluster of one node.
pub(crate) struct Site {
    broker: Barnabas,
    node: Node,
    pub(crate) address: String,
}

impl Site {
    pub(crate) fn start(node: Node, sources: &Sources) -> Self {
        let node = node
            .with(CONFIG_DIR_KEY, sources.dir())
            .with("offsets.topic.num.partitions", "2")
            .with("transaction.state.log.num.partitions", "1");
        Self { broker: node.start(), address: node.bootstrap(), node }
    }

    fn kill(&mut self) {
        self.broker.process().kill();
    }

    fn restart(&mut self) {
        self.kill();
        self.broker = self.node.start();
    }

    pub(crate) fn run(&self, args: &str) -> String {
        run_cli(&self.address, args).ok()
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(&self.address)
    }

    fn write(&self, topic: &str, offsets: Range<i64>) {
        write(&self.address, topic, offsets);
    }

    /// Commits an offset for partition 0 of `orders` without joining the group. It may be beyond the log end.
    fn commit(&self, group: &str, committed_offset: i64) {
        self.commit_with(group, committed_offset, "");
    }

    fn commit_with(&self, group: &str, committed_offset: i64, metadata: &str) {
        let committed_metadata = Some(metadata.into());
        let partitions = vec![OffsetCommitRequestPartition {
            committed_offset,
            committed_metadata,
            ..Default::default()
        }];
        let topics = vec![OffsetCommitRequestTopic {
            name: "orders".into(),
            partitions,
            ..Default::default()
        }];
        let request =
            offset_commit::Request { group_id: group.into(), topics, ..Default::default() };
        let mut client = self.client();
        wait_for_coordinator(&mut client, GROUP_KEY_TYPE, group);
        assert_eq!(
            retry_transient(|| client.call(8, &request).topics[0].partitions[0].error_code),
            0
        );
    }

    fn log(&self, topic: &str) -> PartitionLog {
        read_log(&self.address, (topic, 0), 0)
    }
}

/// Appends one batch to partition 0 with a new idempotent producer, and asserts that it gets these offsets. The key and
/// the value of a record are its offset.
fn write(bootstrap: &str, topic: &str, offsets: Range<i64>) {
    let records: Vec<_> = offsets.clone().map(|offset| Record::new(offset).key(offset)).collect();
    assert_eq!(PartitionClient::new(bootstrap, topic).write(&records), offsets.start);
}

/// Returns the output of `barnabas consume` for the records of [`write`].
fn lines(offsets: Range<i64>) -> String {
    offsets.map(|offset| offset.to_string() + "\n").collect()
}

/// Returns a node with a second listener at `address`, which advertises the proxy.
fn node_behind(proxy: &Proxy, address: &str) -> Node {
    let node = Node::new();
    let direct = format!("PLAINTEXT://{}", node.bootstrap());
    node.with("listeners", &format!("{direct},PROXIED://{address}"))
        .with("advertised.listeners", &format!("{direct},PROXIED://{}", proxy.address()))
        .with("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT")
}

/// Two running clusters, and the handle of a mirror between them.
pub(crate) struct Pair {
    pub(crate) source: Site,
    pub(crate) destination: Site,
    pub(crate) mirror: Mirror,
    sources: Sources,
}

impl Pair {
    fn start() -> Self {
        Self::of(Node::new(), Node::new())
    }

    /// Starts the nodes, but does not create the mirror.
    pub(crate) fn of(source: Node, destination: Node) -> Self {
        let sources = Sources::default();
        let [source, destination] = [source, destination].map(|node| Site::start(node, &sources));
        sources.set(MIRROR, &source.address, &[]);
        Self { mirror: Mirror::new(MIRROR, &destination.address), source, destination, sources }
    }

    /// Starts a mirror that has copied the offsets 0 to 9 of each topic.
    fn mirroring(topics: &[&str]) -> Self {
        Self::start().with_mirrored(topics)
    }

    fn with_mirrored(self, topics: &[&str]) -> Self {
        self.source.run(&format!("topic create {}", topics.join(" ")));
        topics.iter().for_each(|topic| self.source.write(topic, 0..10));
        self.mirror.run("create");
        topics.iter().for_each(|topic| self.wait_for_copy(topic));
        self
    }

    fn wait_for_copy(&self, topic: &str) {
        wait_until_identical(&self.source.address, &self.destination.address, (topic, 0), 0);
    }

    /// Pauses the mirror. The restart ensures that no fetch is in flight.
    fn pause(&mut self) {
        self.mirror.run("alter --paused");
        self.destination.restart();
    }
}

#[track_caller]
fn assert_contains(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{part:?} is missing in: {text}");
}
