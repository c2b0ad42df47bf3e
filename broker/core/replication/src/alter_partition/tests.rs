//! Tests of the AlterPartition commands that a leader sends, and of their results.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controller::image::brokers::BrokerRegistration;
use controller::image::topics::PartitionRegistration;
use controller::{BoxFuture, ForwardError, LogPosition, MetadataRecord, Peers};
use protocol_codec::Offset;
use protocol_codec::messages::quorum_messages::RaftMessage;
use tokio::sync::mpsc;

use super::*;
use crate::leader_reset;
use crate::partition::fixture::*;

/// A controller that receives commands, but whose responses are lost.
#[derive(Debug)]
struct LostResponses(mpsc::Sender<Bytes>);

impl Peers for LostResponses {
    fn send(&self, _: BrokerId, _: Vec<RaftMessage>) {}

    fn forward(&self, _: BrokerId, command: Bytes) -> BoxFuture<Result<Bytes, ForwardError>> {
        self.0.try_send(command).unwrap();
        Box::pin(std::future::ready(Err(ForwardError::NoResponse)))
    }
}

#[tokio::test(start_paused = true)]
async fn a_proposal_without_a_response_is_repeated_without_another_fetch() {
    let logs = open_logs();
    let partition = lead(&logs);
    let (sender, mut commands) = mpsc::channel(1);
    let peers = Arc::new(LostResponses(sender));
    let (controller, _publisher) =
        ControllerHandle::manual(BrokerId(0), BrokerId(1), peers).unwrap();
    let shared = context(&partition).clone();
    tokio::spawn(async move {
        let changes = run(&shared.isr_changes, controller, shared.node_id, shared.epoch.clone());
        tokio::join!(changes, shared.isr_checks.run())
    });
    serve(&partition, fetch_of(2, 0..0));
    for is_repeated in [false, true] {
        let command = tokio::time::timeout(Duration::from_secs(60), commands.recv()).await;
        let json = String::from_utf8(command.unwrap().unwrap().to_vec()).unwrap();
        assert!(json.contains(&format!(r#""is_repeated":{is_repeated}"#)), "{json}");
    }
}

/// The leader has resigned during its reset, and has finished that reset before the controller responds.
#[tokio::test(start_paused = true)]
async fn a_rejected_resignation_does_not_end_the_wait_for_a_proposed_member() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    let shared = context(&partition);
    let registration = PartitionRegistration { partition_epoch: 0, ..metadata(0, 0, &[0, 1]) };
    leader_reset::resign(&partition, shared, &registration);
    serve(&partition, fetch_of(2, 0..0));
    let [resignation, expansion] = &shared.isr_changes.take(2).await[..] else {
        panic!("expected two proposals")
    };
    append_one_record(log);
    log.flush().unwrap();
    // The leader would otherwise wait for the follower even without a proposal.
    tokio::time::sleep(Duration::from_secs(10)).await;
    serve(&partition, fetch_of(1, 0..1));
    report(resignation, ProposalResult::Rejected);
    assert_eq!(log.high_watermark(), Offset(0));
    report(expansion, ProposalResult::Rejected);
    assert_eq!(log.high_watermark(), Offset(1));
}

/// KIP-903: the controller must notice that a follower has restarted after its fetch.
#[tokio::test(start_paused = true)]
async fn only_a_member_that_has_not_fetched_gets_its_broker_epoch_from_the_metadata() {
    let logs = open_logs();
    let partition = lead(&logs);
    serve(&partition, fetch_of(2, 0..0));
    let records = [0, 2].map(BrokerId).map(|id| {
        MetadataRecord::RegisterBroker(BrokerRegistration { id, epoch: 9, ..Default::default() })
    });
    let image =
        controller::apply(&MetadataImage::default(), LogPosition::default(), &records).unwrap();
    let change = isr_change(&context(&partition).isr_changes.take(1).await[0], &image);
    let isr: Vec<_> = change.isr.iter().map(|it| (it.broker_id.0, it.broker_epoch)).collect();
    assert_eq!(isr, [(0, 9), (1, -1), (2, 7)]);
}

#[test]
fn a_proposal_counts_as_rejected_only_if_it_cannot_have_been_applied() {
    for (code, expected) in [
        (None, ProposalResult::Accepted),
        (Some(ErrorCode::IneligibleReplica), ProposalResult::Rejected),
        (Some(ErrorCode::InvalidRequest), ProposalResult::Rejected),
        (Some(ErrorCode::NotController), ProposalResult::Lost),
        (Some(ErrorCode::NewLeaderElected), ProposalResult::Outdated),
    ] {
        let result = code.map(ApiError::bare).map_or(Ok(()), Err);
        let entry = IsrChangeResult { topic_id: Default::default(), partition_id: 0, result };
        assert_eq!(partition_results(Ok(Ok(vec![entry]))), Some(vec![expected]));
    }
}
