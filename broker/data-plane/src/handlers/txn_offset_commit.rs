//! TxnOffsetCommit: commits offsets that take effect when the producer's transaction commits.
//!
//! As with Produce, the first commit of a transaction is accepted only after the transaction coordinator confirms that
//! the group's partition belongs to the transaction (KIP-890).

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::group::event::TxnCommit;
use broker_coordinator::group::offsets::error_response;
use broker_coordinator::transaction::event::AddPartitions;
use broker_coordinator::transaction::state::{Partitions, ProducerIdAndEpoch};
use broker_replication::error_mapping::ToErrorCode;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::messages::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::messages::txn_offset_commit::{
    Request, Response, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use protocol_codec::{ErrorCode, ProducerId, StrBytes};
use storage::{Log, ProducerCharge, Verification, transactions};

use super::offset_commit::{Committer, commit};
use super::producer_state;
use crate::broker::Broker;
use crate::transaction::connections::TxnRequest;
use crate::transaction::verification::{TransactionalApi, VERIFICATIONS_MAX, verify};

/// The first version that identifies topics by id.
const VERSION_TOPIC_IDS: i16 = 6;

const VERSIONS: TransactionalApi = TransactionalApi { adds_from: 5, abortable_from: 4 };

/// A producer that commits offsets in a transaction.
#[derive(Debug)]
pub(super) struct TxnCommitter {
    context: RequestContext,
    transactional_id: StrBytes,
    producer: ProducerIdAndEpoch,
    version: i16,
}

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let version = context.api_version;
    let committer = TxnCommitter {
        context: context.clone(),
        transactional_id: request.transactional_id,
        producer: ProducerIdAndEpoch { id: request.producer_id, epoch: request.producer_epoch },
        version,
    };
    let commit_request = offset_commit::Request {
        group_id: request.group_id,
        generation_id_or_member_epoch: request.generation_id_or_member_epoch,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        topics: request.topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    let by_id = version >= VERSION_TOPIC_IDS;
    let id = Resource::TransactionalId(&committer.transactional_id);
    let response = if broker.allows(context, Operation::Write, id) {
        commit(broker, context, by_id, Committer::Producer(committer), commit_request).await
    } else {
        error_response(&commit_request, id.denied())
    };
    let topics = response.topics.into_iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: partition.error_code,
            })
            .collect(),
    });
    Response { topics: topics.collect(), ..Default::default() }
}

fn topic(topic: TxnOffsetCommitRequestTopic) -> OffsetCommitRequestTopic {
    let partitions = topic.partitions.into_iter().map(|partition| OffsetCommitRequestPartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        committed_metadata: partition.committed_metadata,
    });
    OffsetCommitRequestTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}

impl TxnCommitter {
    /// Commits the offsets. The topics in `request` must exist and have their names resolved.
    pub(super) async fn commit(
        self,
        broker: &Broker,
        groups: &GroupCoordinator,
        request: offset_commit::Request,
    ) -> offset_commit::Response {
        // Kafka accepts an empty group ID only in OffsetCommit.
        if request.group_id.is_empty() {
            return error_response(&request, ErrorCode::InvalidGroupId);
        }
        let charge = match self.admit(broker, &request.group_id) {
            Ok(charge) => charge,
            Err(error) => return error_response(&request, error),
        };
        let mut verification = VERSIONS.initial_verification(self.version, &broker.config());
        for _ in 0..VERIFICATIONS_MAX {
            // The producer can also replace the connection during a verification.
            if let Err(error) = self.check_connection(broker) {
                return error_response(&request, error);
            }
            let commit = TxnCommit {
                producer_id: self.producer.id,
                producer_epoch: self.producer.epoch,
                version: self.version,
                verification,
                request: request.clone(),
            };
            let guard = match groups.txn_offset_commit(commit).await {
                Ok(response) => {
                    if let Some((log, charge)) = charge {
                        transactions::set_producer_charge(
                            &log,
                            ProducerId(self.producer.id),
                            charge,
                        );
                    }
                    return response;
                }
                Err(guard) => guard,
            };
            if let Err(error) = self.verify(broker, &request.group_id).await {
                return error_response(&request, error);
            }
            verification = Verification::Done(guard);
        }
        error_response(&request, ErrorCode::CoordinatorLoadInProgress)
    }

    fn check_connection(&self, broker: &Broker) -> Result<(), ErrorCode> {
        if self.version >= VERSIONS.adds_from {
            return Ok(());
        }
        let connections = &broker.transaction_context().connections;
        connections.admit(
            &self.context,
            &self.transactional_id,
            self.producer,
            TxnRequest::OffsetCommit,
        )
    }

    /// Verifies that the group's `__consumer_offsets` partition belongs to the transaction.
    async fn verify(&self, broker: &Broker, group_id: &str) -> Result<(), ErrorCode> {
        let index = broker.groups().partition_for(group_id);
        let add = AddPartitions {
            transactional_id: self.transactional_id.clone(),
            producer: self.producer,
            partitions: Partitions::from([(OFFSETS_TOPIC.into(), BTreeSet::from([index]))]),
        };
        match verify(broker.transaction_context(), VERSIONS.mode(self.version), add).await {
            Ok(missing) if missing.is_empty() => Ok(()),
            Ok(_) => Err(VERSIONS.not_in_transaction(self.version)),
            Err(ErrorCode::ConcurrentTransactions) => Err(ErrorCode::ConcurrentTransactions),
            // This error makes clients retry without looking for another group coordinator.
            Err(error) if error.is_retriable() => Err(ErrorCode::CoordinatorLoadInProgress),
            Err(error) => Err(error),
        }
    }

    /// Checks that the producer is not fenced, and returns the charge for its state in the group's log if it needs one.
    /// Checking first matters because a rejected write forces a reload of all groups in the partition.
    fn admit(
        &self,
        broker: &Broker,
        group_id: &str,
    ) -> Result<Option<(Arc<Log>, ProducerCharge)>, ErrorCode> {
        let index = broker.groups().partition_for(group_id);
        let Some(partition) = broker.replicas().partition(OFFSETS_TOPIC, index) else {
            return Ok(None);
        };
        let Ok((log, _)) = partition.leader_log(None) else { return Ok(None) };
        let id = ProducerId(self.producer.id);
        transactions::check_producer(log, id, self.producer.epoch)
            .map_err(|error| error.error_code())?;
        let Some(occupancy) = transactions::occupancy_if_uncharged(log, id) else {
            return Ok(None);
        };
        let principal = self.context.connection.principal();
        let charge = producer_state::charge(broker, principal, &partition, occupancy);
        // This error makes clients retry without looking for another group coordinator.
        let charge = charge.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        Ok(Some((Arc::clone(log), charge)))
    }
}
