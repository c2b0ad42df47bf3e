//! Checks that a group coordinator returns only offsets whose records are committed, also just after it has loaded them.

use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::messages::offset_fetch;
use protocol_codec::records::compression::decompress;
use protocol_codec::records::{Batch, RecordIter};

use super::{Observer, holders};
use crate::kernel::MachineId;
use crate::run::client::Client;
use crate::run::report::{count, fail};
use crate::run::workloads::groups::{CONSUMERS, FIRST_OFFSET};
use crate::run::world::Phase;

pub(super) async fn run(observer: &Observer) {
    let world = observer.world;
    let mut client = Client::new(1_000);
    let request =
        offset_fetch::Request { group_id: CONSUMERS.into(), topics: None, ..Default::default() };
    while world.is_before(Phase::Recovery) {
        for broker in world.plan.brokers.clone() {
            let Ok(response) = client.call(broker, 7, &request).await else { continue };
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let newest = partitions.map(|it| it.committed_offset).max();
            // Only the offsets of members are unique.
            if let Some(offset) = newest.filter(|offset| *offset >= FIRST_OFFSET)
                && let Err(reason) = check_committed(observer, broker, offset)
            {
                fail(format!("broker {broker} returns the group offset {offset}, so {reason}"));
            }
        }
        world.think(3_000).await;
    }
}

fn check_committed(observer: &Observer, broker: MachineId, offset: i64) -> Result<(), String> {
    let Some(image) = observer.current_image() else { return Ok(()) };
    let topic = image.topics.by_name(OFFSETS_TOPIC).expect("the topic has a record");
    for (index, state) in topic.numbered_partitions() {
        let name = format!("{OFFSETS_TOPIC}-{index}");
        let segments = holders::active_segments(observer.world.node(broker), &name);
        if let Some(batch) = segments.iter().flat_map(|it| &it.1).find(|it| commits(it, offset)) {
            count("checked records of group offsets");
            holders::check(observer.world, &image, (&name, state), batch.header().next_offset())?;
        }
    }
    Ok(())
}

/// Returns whether a batch commits `offset` for the group. Keys and values start with a version of two bytes.
fn commits(batch: &Batch, offset: i64) -> bool {
    let view = batch.view();
    let header = batch.header();
    // A fault may have flipped a bit.
    if view.verify_checksum().is_err() {
        return false;
    }
    let compression = header.attributes.compression().expect("a known compression");
    let payload = decompress(compression, view.payload(), 1 << 20).expect("a valid payload");
    RecordIter::new(&payload, header.records_count).map_while(Result::ok).any(|record| {
        let group = record.key.and_then(|key| key.get(4..));
        group.is_some_and(|group| group.starts_with(CONSUMERS.as_bytes()))
            && record.value.and_then(|value| value.get(2..10)) == Some(&offset.to_be_bytes()[..])
    })
}
