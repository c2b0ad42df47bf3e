//! Writes the state of a share partition with an earlier leader epoch or state epoch, which must be rejected (KIP-932).

use protocol_codec::messages::{
    read_share_group_state_summary as summary, write_share_group_state as write,
};

use crate::kernel::MachineId;
use crate::run::client::{Client, succeeded};
use crate::run::random::one_in;
use crate::run::report::count;
use crate::run::workloads::groups::coordinator::Group;
use crate::run::world::Phase;

pub(super) async fn run(group: &Group) {
    let world = group.world;
    let mut client = Client::new(1_500);
    while world.is_before(Phase::Recovery) {
        // Most brokers are not the share coordinator.
        _ = write_stale_state(group, &mut client, world.any_broker()).await;
        world.think(5_000).await;
    }
}

async fn write_stale_state(
    group: &Group,
    client: &mut Client,
    broker: MachineId,
) -> Result<(), String> {
    let topic_id = group.topic_id;
    let partition = fastrand::i32(group.partitions());
    let partitions = vec![summary::PartitionData { partition, leader_epoch: -1 }];
    let request = summary::Request {
        group_id: group.id.into(),
        topics: vec![summary::ReadStateSummaryData { topic_id, partitions }],
        ..Default::default()
    };
    let response = client.call(broker, 1, &request).await?;
    let current = &response.results[0].partitions[0];
    succeeded("ReadShareGroupStateSummary", current.error_code)?;
    let mut stale = write::PartitionData {
        partition,
        state_epoch: current.state_epoch,
        leader_epoch: current.leader_epoch,
        start_offset: current.start_offset,
        ..Default::default()
    };
    let epoch = if one_in(2) { &mut stale.state_epoch } else { &mut stale.leader_epoch };
    if *epoch <= 0 {
        return Ok(());
    }
    *epoch -= 1;
    let request = write::Request {
        group_id: group.id.into(),
        topics: vec![write::WriteStateData { topic_id, partitions: vec![stale] }],
        ..Default::default()
    };
    count("stale writes of share state");
    if client.call(broker, 1, &request).await?.results[0].partitions[0].error_code == 0 {
        group.verify(Err(format!("broker {broker} accepts {request:?} after {current:?}")));
    }
    Ok(())
}
