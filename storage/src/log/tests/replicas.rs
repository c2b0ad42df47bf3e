//! A model test of two replicas with leader changes, process kills, and power failures of one machine at a time.
//! Committed records must survive, and replicas must converge to the same bytes.

use proptest::prelude::*;
use protocol_codec::records::control::EndTransactionMarker;

use super::*;
use crate::append_rules::EndTransaction;
use crate::fs::PowerFailure;
use crate::log::LogJob;
use crate::{TransactionVersion, truncation};

#[derive(Clone, Debug)]
enum ReplicaStep {
    Append {
        records: usize,
    },
    /// Appends to a producer's transaction.
    Data(i64),
    End(i64, bool),
    /// The follower fetches up to this many bytes.
    Fetch(usize),
    /// The follower becomes leader, if it is in sync.
    Elect,
    /// This replica's process is killed and restarted.
    Kill(usize),
    /// This replica loses power. The other one has time to detect it.
    PowerFailure(usize, PowerFailure, u64),
    Sync(usize),
}

struct Replica {
    disk: TestDisk,
    log: Arc<Log>,
}

struct ReplicaPair {
    replicas: [Replica; 2],
    leader: usize,
    epoch: LeaderEpoch,
    is_in_sync: bool,
    committed: Bytes,
}

fn read_up_to(log: &Log, bound: Offset) -> Bytes {
    log.read(Offset(0), usize::MAX, bound, true).unwrap().to_bytes().unwrap()
}

impl Replica {
    fn new() -> Self {
        let disk = TestDisk::with(|config| config.segment_bytes = 600);
        let log = disk.create();
        Self { disk, log }
    }

    fn start(&mut self, epoch: LeaderEpoch) {
        self.disk.recovery_point = self.log.recovery_point();
        self.log.context().sync_queue.abandon();
        // A power failure may have lost the whole partition directory.
        self.log = match self.disk.mem.exists(TestDisk::path()).unwrap() {
            true => crate::recovery::open(self.disk.context(), &self.disk.open_log()).unwrap().0,
            false => self.disk.create(),
        };
        self.log.become_follower(epoch);
    }
}

impl ReplicaPair {
    fn new() -> Self {
        let mut pair = Self {
            replicas: [Replica::new(), Replica::new()],
            leader: 1,
            epoch: LeaderEpoch(0),
            is_in_sync: true,
            committed: Bytes::new(),
        };
        pair.elect(0);
        pair
    }

    fn logs(&self) -> (&Arc<Log>, &Arc<Log>) {
        (&self.replicas[self.leader].log, &self.replicas[1 - self.leader].log)
    }

    fn elect(&mut self, leader: usize) {
        self.epoch = self.epoch.next();
        self.leader = leader;
        let (leader, follower) = self.logs();
        follower.become_follower(self.epoch);
        leader.become_leader(self.epoch);
        self.update_high_watermarks();
    }

    fn update_high_watermarks(&self) {
        let (leader, follower) = self.logs();
        if self.is_in_sync {
            // A follower that may still have to truncate does not count.
            let agreed = read_up_to(leader, Offset::MAX);
            let theirs = read_up_to(follower, Offset::MAX);
            if agreed.starts_with(&theirs) {
                leader.set_committed(CommitLimit::UpTo(follower.log_end_offset()));
                follower.set_committed(CommitLimit::UpTo(leader.high_watermark()));
            }
        } else {
            leader.set_committed(CommitLimit::SoleReplica);
            leader.context().sync_queue.run_pending();
        }
    }

    /// Truncates the follower to the leader's log by comparing leader epochs.
    fn align(&self) {
        let (leader, follower) = self.logs();
        while let Some(latest) = follower.latest_epoch() {
            let before = (Some(latest), follower.log_end_offset());
            let theirs = leader.end_offset_for_epoch(latest.epoch).unwrap();
            let ours = follower.end_offset_for_epoch(theirs.epoch).unwrap();
            if theirs.epoch == latest.epoch && theirs.end_offset >= follower.log_end_offset() {
                return;
            }
            truncation::truncate_to(
                LogJob(follower),
                theirs.end_offset.min(ours.end_offset),
                self.epoch,
            )
            .unwrap();
            let after = (follower.latest_epoch(), follower.log_end_offset());
            assert_ne!(after, before, "{theirs:?} {ours:?}");
        }
    }

    fn fetch(&mut self, max_bytes: usize) {
        self.align();
        let (leader, follower) = self.logs();
        let end = follower.log_end_offset();
        let records = leader.read(end, max_bytes, Offset::MAX, true).unwrap().to_bytes().unwrap();
        follower.append_as_follower(&records, self.epoch, 0).unwrap();
        self.is_in_sync |= follower.log_end_offset() == leader.log_end_offset();
        self.update_high_watermarks();
    }

    fn run(&mut self, step: &ReplicaStep) {
        let leader = Arc::clone(self.logs().0);
        let epoch = self.epoch;
        let append = |builder, records| {
            let batch = build(builder, records, i64::from(epoch.0));
            leader.append_as_coordinator(&batch, epoch, RequiredAcks::All, 0).unwrap();
        };
        match *step {
            ReplicaStep::Append { records } => append(BatchBuilder::new(), records),
            ReplicaStep::Data(id) => {
                append(BatchBuilder::new().producer(id, 0, -1).transactional(true), 1);
            }
            ReplicaStep::End(id, committed) => {
                let marker = EndTransactionMarker { committed, coordinator_epoch: 1 };
                let producer_id = ProducerId(id);
                let producer_epoch = 0;
                let version = TransactionVersion(1);
                let end =
                    EndTransaction { producer_id, producer_epoch, marker, version, fence: None };
                leader.append_end_transaction(&end, epoch, RequiredAcks::All, 0).unwrap();
            }
            ReplicaStep::Fetch(max_bytes) => self.fetch(max_bytes),
            ReplicaStep::Elect if self.is_in_sync => self.elect(1 - self.leader),
            ReplicaStep::Elect => {}
            ReplicaStep::Kill(at) => {
                self.replicas[at].start(epoch);
                self.elect(self.leader);
            }
            ReplicaStep::PowerFailure(at, kind, seed) => {
                let is_leader = at == self.leader;
                // If both were in sync, the survivor becomes leader and fsyncs its records.
                let other = if is_leader && self.is_in_sync { 1 - at } else { self.leader };
                self.is_in_sync = false;
                if other != at {
                    self.elect(other);
                }
                self.replicas[at].disk.recovery_point = self.replicas[at].log.recovery_point();
                self.replicas[at].disk.mem.cut_power(kind, seed);
                self.replicas[at].start(self.epoch);
                self.elect(other);
            }
            ReplicaStep::Sync(at) => drop(self.replicas[at].log.flush().unwrap()),
        }
    }

    fn check(&mut self) {
        let (leader, follower) = self.logs();
        assert!(
            read_up_to(leader, Offset::MAX).starts_with(&self.committed),
            "committed records were lost"
        );
        let seen = read_up_to(follower, follower.high_watermark());
        assert!(
            read_up_to(leader, Offset::MAX).starts_with(&seen),
            "the follower exposes diverged records"
        );
        let committed = read_up_to(leader, leader.high_watermark());
        if committed.len() > self.committed.len() {
            self.committed = committed;
        }
    }

    fn check_equal(&mut self) {
        while !self.is_in_sync || self.logs().0.log_end_offset() > self.logs().1.log_end_offset() {
            self.fetch(1000);
        }
        self.fetch(1000);
        let (leader, follower) = self.logs();
        let end = leader.log_end_offset();
        assert_eq!((leader.high_watermark(), follower.high_watermark()), (end, end));
        assert!(read_up_to(leader, end) == read_up_to(follower, end));
        let producers = |log: &Log| {
            // Compare only the last batch of each producer.
            let entries = log.active_producers().unwrap();
            let entries = entries.iter().map(|producer| {
                let first_offset = producer.current_txn_first_offset();
                (producer.producer_id(), producer.last_data_offset(), first_offset)
            });
            let mut entries: Vec<_> = entries.collect();
            entries.sort_unstable();
            entries
        };
        assert_eq!(producers(leader), producers(follower));
        assert_eq!(leader.last_stable_offset(), follower.last_stable_offset());
        let aborted = |log: &Log| log.aborted_transactions(Offset(0), Offset::MAX).unwrap();
        assert_eq!(aborted(leader), aborted(follower));
    }
}

fn step() -> impl Strategy<Value = ReplicaStep> {
    let at = || 0..2_usize;
    let kind = prop::sample::select(&PowerFailure::ALL[..]);
    prop_oneof![
        6 => (1..4_usize).prop_map(|records| ReplicaStep::Append { records }),
        3 => (1..3_i64).prop_map(ReplicaStep::Data),
        2 => (1..3_i64, any::<bool>()).prop_map(|(id, committed)| ReplicaStep::End(id, committed)),
        8 => (1..900_usize).prop_map(ReplicaStep::Fetch),
        3 => Just(ReplicaStep::Elect),
        1 => at().prop_map(ReplicaStep::Kill),
        2 => (at(), kind, any::<u64>()).prop_map(|(at, kind, seed)| ReplicaStep::PowerFailure(at, kind, seed)),
        1 => at().prop_map(ReplicaStep::Sync),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn committed_records_survive_and_replicas_converge(steps in prop::collection::vec(step(), 1..40)) {
        let mut pair = ReplicaPair::new();
        for step in &steps {
            pair.run(step);
            pair.check();
        }
        pair.check_equal();
    }
}
