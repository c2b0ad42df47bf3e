//! Builds transactional offset commits, and sends them for the former assignment of a member (KIP-447).

use protocol_codec::StrBytes;
use protocol_codec::messages::txn_offset_commit::{
    Request, Response, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::coordinator::{Coordinator, Group, first_error, topic_name};
use super::history::Assignment;
use crate::kernel;
use crate::run::report::count;
use crate::run::workloads::transactions::TransactionalProducer;

/// No other commit has this offset. Its transactions abort, so it must never be fetched.
pub(super) const ABORTED_OFFSET: i64 = 1 << 50;

pub(super) async fn commit(group: &Group, assignment: Assignment, instance_id: Option<StrBytes>) {
    let id = group.new_member_id();
    let mut producer = producer(group, &id);
    if producer.begin().await.is_err() {
        return;
    }
    let request = Request {
        group_instance_id: instance_id,
        ..request(group, &producer, &assignment, ABORTED_OFFSET)
    };
    let sent = kernel::now();
    count("stale transactional commits");
    if Coordinator::new(group.world, group.id, &id).call(5, &request, error).await.is_ok() {
        group.verify(group.history.borrow().check_sole_owner(&assignment, sent));
    }
    _ = producer.end(false).await;
}

/// Returns a producer with transaction version 2, which needs no AddOffsetsToTxn and fences its late requests.
pub(super) fn producer(group: &Group, id: &str) -> TransactionalProducer {
    let mut producer = TransactionalProducer::new(group.world, id.to_owned());
    producer.is_version_2 = true;
    producer
}

/// Returns a request that commits `offset` for all partitions of `assignment`.
pub(super) fn request(
    group: &Group,
    producer: &TransactionalProducer,
    assignment: &Assignment,
    offset: i64,
) -> Request {
    let partition = |index: &i32| TxnOffsetCommitRequestPartition {
        partition_index: *index,
        committed_offset: offset,
        ..Default::default()
    };
    let partitions = assignment.partitions.iter().map(partition).collect();
    let topic =
        TxnOffsetCommitRequestTopic { name: topic_name(), partitions, ..Default::default() };
    Request {
        transactional_id: producer.id.as_str().into(),
        group_id: group.id.into(),
        producer_id: producer.epoch().id,
        producer_epoch: producer.epoch().epoch,
        generation_id_or_member_epoch: assignment.epoch,
        member_id: assignment.member_id.clone(),
        group_instance_id: None,
        topics: vec![topic],
    }
}

pub(super) fn error(response: &Response) -> i16 {
    first_error(response.topics[0].partitions.iter().map(|it| it.error_code))
}
