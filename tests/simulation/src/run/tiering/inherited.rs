//! Checks that replicas know the leader epochs and the producers of uploaded batches, even after an unclean election.

use protocol_codec::messages::offset_for_leader_epoch::{
    self, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol_codec::records::BatchHeader;

use crate::kernel::MachineId;
use crate::run::audit;
use crate::run::client::{Client, succeeded};
use crate::run::report::count;
use crate::run::topics::PartitionId;

/// Checks that the leader ends each epoch where the `uploaded` batches do, so that consumers find a divergence.
pub(super) async fn check_epochs(
    client: &mut Client,
    id: PartitionId,
    leader: MachineId,
    uploaded: &[BatchHeader],
) -> Result<(), String> {
    for (last, next) in uploaded.iter().zip(uploaded.iter().skip(1)) {
        let leader_epoch = last.partition_leader_epoch;
        if leader_epoch == next.partition_leader_epoch {
            continue;
        }
        let partition =
            OffsetForLeaderPartition { partition: id.index, leader_epoch, ..Default::default() };
        let topic =
            OffsetForLeaderTopic { topic: id.topic.name().into(), partitions: vec![partition] };
        let request = offset_for_leader_epoch::Request { replica_id: -1, topics: vec![topic] };
        let response = client.call(leader, 4, &request).await?;
        let found = &response.topics[0].partitions[0];
        succeeded("OffsetForLeaderEpoch", found.error_code)?;
        if (found.leader_epoch, found.end_offset) != (leader_epoch, next.base_offset) {
            return Err(format!(
                "epoch {leader_epoch} of {id} ends at offset {} in the bucket, but broker {leader} returns {found:?}",
                next.base_offset
            ));
        }
        count("uploaded epochs");
    }
    Ok(())
}

/// Checks that a replica has the state of each producer of the `uploaded` batches.
pub(super) async fn check_producers(
    client: &mut Client,
    id: PartitionId,
    broker: MachineId,
    uploaded: &[BatchHeader],
) -> Result<(), String> {
    let known = audit::producers(client, id, broker).await?;
    let mut producers = uploaded.iter().filter(|it| it.has_producer_id()).map(|it| it.producer_id);
    match producers.find(|producer| known.iter().all(|it| it.producer_id != *producer)) {
        Some(producer) => {
            Err(format!("{id} on broker {broker} lacks the uploaded producer {producer}"))
        }
        None => Ok(()),
    }
}
