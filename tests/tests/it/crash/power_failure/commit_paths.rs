//! Power failures after group commits through the journal and through the segments.

use std::thread;
use std::time::Duration;

use bytes::Bytes;
use protocol_codec::messages::{fetch, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::disk::FsyncDelay;
use tests::metrics::scrape;
use tests::ports::free_port;
use tests::schedule::now_ms;
use tests::topics::create_topic;

use super::{NONE, run_power_failures};

const PARTITIONS: i32 = 2;
/// With more batches in flight, a partition could have too many bytes for a group commit.
const IN_FLIGHT: usize = 7;
/// The broker assigns the base offset and the leader epoch, which are within these first bytes of a batch.
const ASSIGNED_BYTES: usize = 16;

/// Writes the same 16 KiB batches, of one record each, to all partitions of a new topic.
struct Pipeline {
    topic: String,
    acknowledged: Vec<Bytes>,
}

impl Pipeline {
    fn new(client: &mut Client, topic: String) -> Self {
        create_topic(client, &topic, PARTITIONS, &[]);
        let pipeline = Self { topic, acknowledged: Vec::new() };
        // This waits for the leaders.
        pipeline.check(client);
        pipeline
    }

    /// Sends `in_flight` requests and then reads their responses. Returns `None` if one fails.
    fn produce(&mut self, client: &mut Client, in_flight: usize) -> Option<()> {
        let batches: Vec<_> = (self.acknowledged.len()..).take(in_flight).map(batch).collect();
        for batch in &batches {
            let data = |index| produce::PartitionProduceData {
                index,
                records: Some(Records::Memory(batch.clone())),
            };
            let topic_data = vec![produce::TopicProduceData {
                name: self.topic.as_str().into(),
                partition_data: (0..PARTITIONS).map(data).collect(),
                ..Default::default()
            }];
            let request =
                produce::Request { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
            client.try_send(9, &request, |_| {}).ok()?;
        }
        for batch in batches {
            let response = client.receive::<produce::Request>(9)?;
            if response.responses[0].partition_responses.iter().any(|p| p.error_code != NONE) {
                return None;
            }
            self.acknowledged.push(batch);
        }
        Some(())
    }

    /// Produces until the metrics show group commits that did, or did not, use the journal.
    fn produce_until_path(&mut self, client: &mut Client, http: &str, is_journaled: bool) {
        let in_flight = if is_journaled { 1 } else { IN_FLIGHT };
        let mut before = commit_totals(http);
        for _ in 0..2000 {
            self.produce(client, in_flight).expect("the disk has power");
            let after = commit_totals(http);
            if after.0 > before.0 && (after.1 > before.1) == is_journaled {
                return;
            }
            before = after;
        }
        panic!(
            "no commit with is_journaled={is_journaled}; commits and journaled bytes: {before:?}"
        );
    }

    fn check(&self, client: &mut Client) {
        for partition in 0..PARTITIONS {
            let mut found = self.fetch(client, partition, 0);
            for (offset, batch) in (0..).zip(&self.acknowledged) {
                if found.len() < batch.len() {
                    found = self.fetch(client, partition, offset);
                }
                let stored = found.split_to(batch.len().min(found.len()));
                let is_intact = stored.get(ASSIGNED_BYTES..) == batch.get(ASSIGNED_BYTES..);
                assert!(is_intact, "{}-{partition} has lost offset {offset}", self.topic);
            }
        }
    }

    fn fetch(&self, client: &mut Client, partition: i32, fetch_offset: i64) -> Bytes {
        let partitions = vec![fetch::FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topic = self.topic.as_str().into();
        let topics = vec![fetch::FetchTopic { topic, partitions, ..Default::default() }];
        let request = fetch::Request { topics, ..Default::default() };
        let data = wait_until("the partition is readable", || {
            let data = client.call(12, &request).responses.pop()?.partitions.pop()?;
            (data.error_code == NONE).then_some(data)
        });
        data.records.and_then(|records| records.in_memory().cloned()).unwrap_or_default()
    }
}

fn batch(number: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    let value = format!("{number:16}").repeat(1024);
    builder.append(now_ms(), None, Some(value.as_bytes()), &[]).expect("a small batch");
    builder.build().expect("a small batch")
}

/// Returns the number of group commits and of journaled bytes.
fn commit_totals(http: &str) -> (u64, u64) {
    let metrics = scrape(http);
    let total = |name: &str| -> u64 {
        let line = metrics.lines().find(|line| line.starts_with(name));
        line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).expect(name)
    };
    (
        total("barnabas_log_directory_commits_total"),
        total("barnabas_log_directory_journaled_bytes_total"),
    )
}

/// Single batches use the journal, and pipelined ones the segments.
#[test]
#[ignore = "needs root; run ./test full"]
fn pipelined_batches_survive_power_failures_on_both_commit_paths() {
    let http = format!("127.0.0.1:{}", free_port());
    // Requests accumulate during a slow fsync, which makes the commits large enough for the segments.
    let delay = FsyncDelay::default();
    delay.set(Duration::from_millis(3));
    let runner = delay.runner();
    run_power_failures(
        |node| {
            node.run_by(&runner.each_ref().map(String::as_str))
                .with("barnabas.http.listeners", &format!("http://{http}"))
        },
        |_| 0_u32,
        |machine, broker, round| {
            let mut client = Client::connect(&machine.node.bootstrap());
            let mut pipeline = Pipeline::new(&mut client, format!("round-{round}"));
            pipeline.produce_until_path(&mut client, &http, true);
            pipeline.produce_until_path(&mut client, &http, false);
            let broker = thread::scope(|scope| {
                // In the first two cases, no later fsync can make up for a missing one.
                match *round % 3 {
                    0 => {}
                    1 => pipeline.produce_until_path(&mut client, &http, true),
                    _ => drop(
                        scope.spawn(|| while pipeline.produce(&mut client, IN_FLIGHT).is_some() {}),
                    ),
                }
                machine.cut_power(broker)
            });
            pipeline.check(&mut Client::connect(&machine.node.bootstrap()));
            *round += 1;
            broker
        },
    );
}
