//! The time until the commits of 1,000 groups on Kafka are visible on the destination.

use std::sync::mpsc::sync_channel;
use std::time::Instant;

use bench::figures::Figures;
use protocol_codec::messages::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::messages::offset_fetch::{self, OffsetFetchRequestTopic};
use tests::client::Client;
use tests::cluster::wait_until;
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::load::measure::{cpu_seconds, quantile};
use tests::load::{batches, topic};

use crate::setup::{Site, TOPIC, fill, start_kafka};

const GROUPS: usize = 1_000;
const WARM_UP_ROUNDS: i64 = 2;
const ROUNDS: i64 = 5;

/// Each round begins just after a sync, so its first commits wait for the longest possible time.
pub(crate) fn age() -> Figures {
    let kafka = start_kafka();
    let destination = Site::start();
    let mut figures = Figures::default();
    let source = kafka.bootstrap();
    topic::create(&source, TOPIC, 1);
    fill(&source, 1, &batches::plain(100, 100), 1);
    let mut writer = Client::connect(&source);
    let mut reader = Client::connect(&destination.address);
    wait_for_coordinator(&mut writer, GROUP_KEY_TYPE, "group-0");
    destination.mirror(&source);
    for offset in 0..WARM_UP_ROUNDS + ROUNDS {
        let started = Instant::now();
        let cpu_before = cpu_seconds(destination.pid);
        let ages = run_round(&mut writer, &mut reader, offset);
        let cores = (cpu_seconds(destination.pid) - cpu_before) / started.elapsed().as_secs_f64();
        if offset >= WARM_UP_ROUNDS {
            figures.add("age of the offsets of 1,000 groups, p50", "s", quantile(&ages, 0.5));
            figures.add("age of the offsets of 1,000 groups, maximum", "s", quantile(&ages, 1.0));
            figures.add("CPU of the destination", "cores", cores);
        }
    }
    figures
}

/// Commits `offset` for every group, and returns the seconds until each was visible.
fn run_round(writer: &mut Client, reader: &mut Client, offset: i64) -> Vec<f64> {
    let (sender, commits) = sync_channel::<(String, Instant)>(GROUPS);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for group in (0..GROUPS).map(|number| format!("group-{number}")) {
                commit(writer, &group, offset);
                sender.send((group, Instant::now())).expect("the receiver exists");
            }
        });
        let ages = commits.iter().map(|(group, committed_at)| {
            wait_for_offset(reader, &group, offset);
            committed_at.elapsed().as_secs_f64()
        });
        ages.collect()
    })
}

fn commit(client: &mut Client, group: &str, committed_offset: i64) {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topics =
        vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }];
    let request = offset_commit::Request { group_id: group.into(), topics, ..Default::default() };
    assert_eq!(retry_transient(|| client.call(8, &request).topics[0].partitions[0].error_code), 0);
}

fn wait_for_offset(client: &mut Client, group: &str, offset: i64) {
    let topics =
        Some(vec![OffsetFetchRequestTopic { name: TOPIC.into(), partition_indexes: vec![0] }]);
    let request = offset_fetch::Request { group_id: group.into(), topics, ..Default::default() };
    wait_until("the offset is synced", || {
        let partition = client.call(7, &request).topics.pop()?.partitions.pop()?;
        (partition.committed_offset == offset).then_some(())
    });
}
