//! Tests the effect of unsafe recovery on partitions. Voters 1 and 2 are lost, 3 becomes the sole voter, and 4 and 5
//! are broker-only nodes.

use protocol_codec::Uuid;

use super::*;
use crate::raft::mem_store::MemStore;
use crate::testing::broker_ids;

fn voter(node_id: i32) -> Voter {
    Voter {
        node_id: BrokerId(node_id),
        directory_id: Uuid::from_bytes([node_id.try_into().unwrap(); 16]),
    }
}

fn partition(replicas: &[i32], isr: &[i32], elr: &[i32], leader: i32) -> PartitionRegistration {
    PartitionRegistration {
        replicas: broker_ids(replicas),
        isr: broker_ids(isr),
        eligible_leader_replicas: broker_ids(elr),
        leader: BrokerId::from_wire(leader),
        ..PartitionRegistration::default()
    }
}

/// Runs the recovery and returns the partition's data loss, leader, ISR and ELR.
fn recover(before: PartitionRegistration) -> (DataLoss, i32, Vec<i32>, Vec<i32>) {
    let topic_id = Uuid::from_bytes([9; 16]);
    let mut image = MetadataImage {
        cluster_id: Some("cluster".into()),
        voters: Arc::new(VoterSet::new((1..=3).map(voter).collect())),
        ..MetadataImage::default()
    };
    image.replay(&MetadataRecord::Topic { name: "t".into(), topic_id }).unwrap();
    let registration = before.clone();
    image.replay(&MetadataRecord::Partition { topic_id, partition_id: 0, registration }).unwrap();
    let mut store = MemStore::new();
    start::install(&mut store, image, LogPosition { index: 7, term: 2 }).unwrap();

    let survivor = UnsafeRecovery::prepare(&store, voter(3)).unwrap();
    assert_eq!(survivor.lost_voters(), broker_ids(&[1, 2]));
    let loss = survivor.loss(&before);
    survivor.execute(&mut store).unwrap();
    let image = start::replay_all(&store).unwrap();
    assert_eq!((image.last_applied.history(), store.hard_state().term), (1, store.last().term));
    assert!(image.voters.is_sole_voter(&voter(3)));
    let now = image.topics.by_id(&topic_id).unwrap().partition(0).unwrap();
    // Running brokers ignore epochs that are older than their own.
    assert!(now.leader_epoch > before.leader_epoch.next());
    assert!(now.partition_epoch > before.partition_epoch + 1);
    let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect();
    (loss, BrokerId::to_wire(now.leader), numbers(&now.isr), numbers(&now.eligible_leader_replicas))
}

#[test]
fn broker_only_nodes_keep_their_replicas() {
    let led_by_4 = partition(&[4, 3, 5], &[4, 5], &[], 4);
    assert_eq!(recover(led_by_4), (DataLoss::Nothing, 4, vec![4, 5], vec![]));
    let led_by_1 = partition(&[1, 3, 5], &[1, 5], &[], 1);
    assert_eq!(recover(led_by_1), (DataLoss::Nothing, 5, vec![5], vec![]));
    let eligible = partition(&[1, 3, 5], &[1], &[2, 5], 1);
    assert_eq!(recover(eligible), (DataLoss::Nothing, 5, vec![5], vec![]));
    let last_led = PartitionRegistration {
        last_known_elr: broker_ids(&[4]),
        ..partition(&[3, 4], &[], &[], -1)
    };
    assert_eq!(recover(last_led), (DataLoss::Newest, 4, vec![4], vec![]));
}

#[test]
fn remaining_replica_becomes_leader() {
    let in_sync = partition(&[1, 2, 3], &[1, 2, 3], &[], 2);
    assert_eq!(recover(in_sync), (DataLoss::Nothing, 3, vec![3], vec![]));
    let behind = partition(&[1, 4, 3], &[1], &[2], 1);
    assert_eq!(recover(behind), (DataLoss::Newest, 3, vec![3], vec![]));
    let elsewhere = partition(&[1, 4], &[1], &[], 1);
    assert_eq!(recover(elsewhere), (DataLoss::Newest, 4, vec![4], vec![]));
}

/// The partition is unchanged, and gets a new log when its broker returns.
#[test]
fn partition_only_on_former_voters_is_lost() {
    let lost = partition(&[1, 2], &[1, 2], &[], 1);
    assert_eq!(recover(lost), (DataLoss::Everything, 1, vec![1, 2], vec![]));
}

#[test]
fn epochs_exceed_a_lost_raise_of_a_mirror() {
    let mut image = MetadataImage::default();
    image.mirrors.by_name.insert("m".into(), Arc::default());
    let recovery = UnsafeRecovery { local: voter(3), image, lost_voters: Vec::new() };
    let recovered = recovery.without_lost_voters(&partition(&[3], &[3], &[], 3));
    assert!(recovered.leader_epoch > LeaderEpoch(1_001_000));
}

/// Broker 4 is the slow replica. It leads only if no other holder remains, and then loses its mark.
#[test]
fn a_slow_replica_yields_to_a_complete_one() {
    let image = MetadataImage::default();
    let recovery = UnsafeRecovery { local: voter(3), image, lost_voters: broker_ids(&[1, 2]) };
    let recover = |isr: &[i32], last_known_elr: &[i32], leader| {
        let next = recovery.without_lost_voters(&PartitionRegistration {
            last_known_elr: broker_ids(last_known_elr),
            slow_replica: Some(BrokerId(4)),
            ..partition(&[1, 2, 3, 4, 5], isr, &[], leader)
        });
        (BrokerId::to_wire(next.leader), next.slow_replica.is_some())
    };
    assert_eq!(recover(&[], &[4, 1, 5], -1), (5, false));
    assert_eq!(recover(&[], &[4, 1, 2], -1), (4, false));
    assert_eq!(recover(&[1, 4, 5], &[], 4), (5, true));
    assert_eq!(recover(&[1, 2, 4], &[], 1), (4, false));
}
