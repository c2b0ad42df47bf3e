//! A model test of two replicas with leader changes, process kills, and power failures of one machine at a time.
//! Committed records must survive, and replicas must converge to the same bytes.

use proptest::prelude::*;
use protocol_codec::records::control::EndTransactionMarker;

use super::*;
use crate::TransactionVersion;
use crate::fs::PowerCut;
use crate::log::high_watermark::Committed;
use crate::log::transactions::EndTransaction;

#[derive(Clone, Debug)]
enum Step {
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
    CutPower(usize, PowerCut, u64),
    Sync(usize),
}

struct Replica {
    disk: Disk,
    log: Arc<Log>,
}

struct Pair {
    replicas: [Replica; 2],
    leader: usize,
    epoch: i32,
    is_in_sync: bool,
    committed: Bytes,
}

fn whole(log: &Log, bound: i64) -> Bytes {
    log.read(0, usize::MAX, bound, true).unwrap().to_bytes().unwrap()
}

impl Replica {
    fn new() -> Self {
        let disk = Disk::with(|config| config.segment_bytes = 600);
        let log = disk.create();
        Self { disk, log }
    }

    fn start(&mut self, epoch: i32) {
        self.disk.recovery_point = self.log.recovery_point();
        self.log.context.sync_queue.abandon();
        // A power failure may have lost the whole partition directory.
        self.log = match self.disk.mem.exists(Disk::path()).unwrap() {
            true => Log::open(self.disk.context(), &self.disk.open_log()).unwrap().0,
            false => self.disk.create(),
        };
        self.log.become_follower(epoch);
    }
}

impl Pair {
    fn new() -> Self {
        let mut pair = Self {
            replicas: [Replica::new(), Replica::new()],
            leader: 1,
            epoch: 0,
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
        self.epoch += 1;
        self.leader = leader;
        let (leader, follower) = self.logs();
        follower.become_follower(self.epoch);
        leader.become_leader(self.epoch);
        self.tell();
    }

    fn tell(&self) {
        let (leader, follower) = self.logs();
        if self.is_in_sync {
            // A follower that may still have to truncate does not count.
            let agreed = whole(leader, i64::MAX);
            let theirs = whole(follower, i64::MAX);
            if agreed.starts_with(&theirs) {
                leader.set_committed(Committed::UpTo(follower.log_end_offset()));
                follower.set_committed(Committed::UpTo(leader.high_watermark()));
            }
        } else {
            leader.set_committed(Committed::Alone);
            leader.context.sync_queue.run_pending();
        }
    }

    /// Truncates the follower to the leader's log by comparing leader epochs.
    fn align(&self) {
        let (leader, follower) = self.logs();
        while let Some(latest) = follower.latest_epoch() {
            let before = (Some(latest), follower.log_end_offset());
            let theirs = leader.end_offset_for_epoch(latest.epoch);
            let ours = follower.end_offset_for_epoch(theirs.epoch);
            if theirs.epoch == latest.epoch && theirs.end_offset >= follower.log_end_offset() {
                return;
            }
            follower.truncate_to(theirs.end_offset.min(ours.end_offset), self.epoch).unwrap();
            let after = (follower.latest_epoch(), follower.log_end_offset());
            assert_ne!(after, before, "{theirs:?} {ours:?}");
        }
    }

    fn fetch(&mut self, max_bytes: usize) {
        self.align();
        let (leader, follower) = self.logs();
        let end = follower.log_end_offset();
        let records = leader.read(end, max_bytes, i64::MAX, true).unwrap().to_bytes().unwrap();
        follower.append_as_follower(&records, self.epoch, 0).unwrap();
        self.is_in_sync |= follower.log_end_offset() == leader.log_end_offset();
        self.tell();
    }

    fn run(&mut self, step: &Step) {
        let (leader, epoch) = (Arc::clone(self.logs().0), self.epoch);
        let append = |builder, records| {
            let batch = build(builder, records, i64::from(epoch));
            leader.append_as_coordinator(&batch, epoch, RequiredAcks::All, 0).unwrap();
        };
        match *step {
            Step::Append { records } => append(BatchBuilder::new(), records),
            Step::Data(id) => {
                append(BatchBuilder::new().producer(id, 0, -1).transactional(true), 1);
            }
            Step::End(producer_id, committed) => {
                let marker = EndTransactionMarker { committed, coordinator_epoch: 1 };
                let (producer_epoch, version) = (0, TransactionVersion(1));
                let end =
                    EndTransaction { producer_id, producer_epoch, marker, version, fence: None };
                leader.append_end_transaction(&end, epoch, RequiredAcks::All, 0).unwrap();
            }
            Step::Fetch(max_bytes) => self.fetch(max_bytes),
            Step::Elect if self.is_in_sync => self.elect(1 - self.leader),
            Step::Elect => {}
            Step::Kill(at) => {
                self.replicas[at].start(epoch);
                self.elect(self.leader);
            }
            Step::CutPower(at, kind, seed) => {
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
            Step::Sync(at) => drop(self.replicas[at].log.flush().unwrap()),
        }
    }

    fn check(&mut self) {
        let (leader, follower) = self.logs();
        assert!(
            whole(leader, i64::MAX).starts_with(&self.committed),
            "committed records were lost"
        );
        let seen = whole(follower, follower.high_watermark());
        assert!(
            whole(leader, i64::MAX).starts_with(&seen),
            "the follower exposes diverged records"
        );
        let committed = whole(leader, leader.high_watermark());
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
        assert!(whole(leader, end) == whole(follower, end));
        let producers = |log: &Log| {
            // Compare only the last batch of each producer.
            let known = log.active_producers();
            let known = known.iter().map(|producer| {
                let first_offset = producer.current_txn_first_offset();
                (producer.producer_id(), producer.last_data_offset(), first_offset)
            });
            let mut known: Vec<_> = known.collect();
            known.sort_unstable();
            known
        };
        assert_eq!(producers(leader), producers(follower));
        assert_eq!(leader.last_stable_offset(), follower.last_stable_offset());
        let aborted = |log: &Log| log.aborted_transactions(0, i64::MAX).unwrap();
        assert_eq!(aborted(leader), aborted(follower));
    }
}

fn step() -> impl Strategy<Value = Step> {
    let at = || 0..2_usize;
    let kind = prop::sample::select(&PowerCut::ALL[..]);
    prop_oneof![
        6 => (1..4_usize).prop_map(|records| Step::Append { records }),
        3 => (1..3_i64).prop_map(Step::Data),
        2 => (1..3_i64, any::<bool>()).prop_map(|(id, committed)| Step::End(id, committed)),
        8 => (1..900_usize).prop_map(Step::Fetch),
        3 => Just(Step::Elect),
        1 => at().prop_map(Step::Kill),
        2 => (at(), kind, any::<u64>()).prop_map(|(at, kind, seed)| Step::CutPower(at, kind, seed)),
        1 => at().prop_map(Step::Sync),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn what_was_committed_stays_and_replicas_agree(steps in prop::collection::vec(step(), 1..40)) {
        let mut pair = Pair::new();
        for step in &steps {
            pair.run(step);
            pair.check();
        }
        pair.check_equal();
    }
}
