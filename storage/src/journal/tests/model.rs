//! A model test of the journal's guarantees under random operations and power failures.
//!
//! After each failure the segments must contain everything committed or fsynced, and nothing that has been truncated,
//! replaced or deleted since.

use proptest::prelude::*;

use super::*;
use crate::fs::PowerFailure;

const PARTITIONS: usize = 4;

#[derive(Clone, Debug)]
enum ModelStep {
    Append(usize, usize),
    Commit(Vec<usize>),
    Flush(usize),
    Reclaim,
    Note(usize),
    Truncate(usize, usize),
    Replace(usize, usize),
    Recreate(usize),
    CleanShutdown,
    PowerCut(PowerFailure, u64),
    /// Five frames of a partition overlap, and those up to the given one are fsynced if it exists. Then the power fails.
    Overlap(usize, usize, PowerFailure, u64),
    /// The given write or fsync of the next commit fails, followed by a power failure.
    FailureInCommit(Op, usize, PowerFailure, u64),
    /// The same during the replay after a power failure.
    FailureInReplay(Op, usize, PowerFailure, u64),
}

fn step() -> impl Strategy<Value = ModelStep> {
    let one = 0..PARTITIONS;
    let some = prop::collection::vec(one.clone(), 1..=PARTITIONS);
    let cut = || prop::sample::select(&PowerFailure::ALL[..]);
    let op = || prop::sample::select(&[Op::Write, Op::SyncData][..]);
    prop_oneof![
        12 => (one.clone(), 1..4000_usize).prop_map(|(p, bytes)| ModelStep::Append(p, bytes)),
        12 => some.prop_map(ModelStep::Commit),
        3 => one.clone().prop_map(ModelStep::Flush),
        1 => Just(ModelStep::Reclaim),
        1 => one.clone().prop_map(ModelStep::Note),
        1 => (one.clone(), 0..=100_usize).prop_map(|(p, percent)| ModelStep::Truncate(p, percent)),
        1 => (one.clone(), 1..500_usize).prop_map(|(p, bytes)| ModelStep::Replace(p, bytes)),
        2 => (one.clone(), 0..8_usize, cut(), any::<u64>())
            .prop_map(|(p, synced, cut, seed)| ModelStep::Overlap(p, synced, cut, seed)),
        1 => one.prop_map(ModelStep::Recreate),
        1 => Just(ModelStep::CleanShutdown),
        2 => (cut(), any::<u64>()).prop_map(|(cut, seed)| ModelStep::PowerCut(cut, seed)),
        1 => (op(), 0..4_usize, cut(), any::<u64>())
            .prop_map(|(op, skip, cut, seed)| ModelStep::FailureInCommit(op, skip, cut, seed)),
        1 => (op(), 0..6_usize, cut(), any::<u64>())
            .prop_map(|(op, skip, cut, seed)| ModelStep::FailureInReplay(op, skip, cut, seed)),
    ]
}

struct JournalModel {
    fixture: JournalFixture,
    partitions: Vec<TestPartition>,
    last_topic_id: u8,
    /// The durable end offset of each partition that the journal must know at least.
    noted: Vec<i64>,
}

impl JournalModel {
    fn new() -> Self {
        let mut fixture = JournalFixture::new();
        let partitions = (0..PARTITIONS).map(|n| fixture.partition(1, n as i32)).collect();
        Self { fixture, partitions, last_topic_id: 1, noted: vec![0; PARTITIONS] }
    }

    fn run(&mut self, step: &ModelStep) {
        match step {
            ModelStep::Append(p, bytes) => self.fixture.append(&mut self.partitions[*p], *bytes),
            ModelStep::Commit(which) => {
                let _ = self.commit(which);
            }
            ModelStep::Flush(p) => self.fixture.flush(&mut self.partitions[*p]),
            ModelStep::Reclaim => self.fixture.journal().reclaim_space().unwrap(),
            ModelStep::Note(p) => self.note(*p),
            ModelStep::Truncate(p, percent) => self.truncate(*p, *percent),
            ModelStep::Replace(p, bytes) => self.replace(*p, *bytes),
            ModelStep::Recreate(p) => self.recreate(*p),
            ModelStep::CleanShutdown => self.clean_shutdown(),
            ModelStep::PowerCut(cut, seed) => {
                self.fixture.mem.cut_power(*cut, *seed);
                self.restart();
            }
            ModelStep::Overlap(p, synced, cut, seed) => {
                self.overlap(*p, *synced);
                self.fixture.mem.cut_power(*cut, *seed);
                self.restart();
            }
            ModelStep::FailureInCommit(op, skip, cut, seed) => {
                let rule = FaultRule { skip: *skip, ..FaultRule::next(*op, usize::MAX, Fault::Io) };
                self.fixture.faulty.add(rule);
                for p in 0..PARTITIONS {
                    self.fixture.append(&mut self.partitions[p], 100);
                }
                let _ = self.commit(&[0, 1, 2, 3]);
                self.fixture.faulty.heal();
                self.fixture.mem.cut_power(*cut, *seed);
                self.restart();
            }
            ModelStep::FailureInReplay(op, skip, cut, seed) => {
                self.fixture.mem.cut_power(*cut, *seed);
                let rule = FaultRule { skip: *skip, ..FaultRule::next(*op, usize::MAX, Fault::Io) };
                self.fixture.faulty.add(rule);
                let _ = self.fixture.try_start(false);
                self.fixture.faulty.heal();
                self.fixture.mem.cut_power(*cut, seed.wrapping_add(1));
                self.restart();
            }
        }
    }

    fn commit(&mut self, which: &[usize]) -> Result<(), CommitError> {
        let mut parts: Vec<&mut TestPartition> = Vec::new();
        let mut numbers = Vec::new();
        for (number, partition) in self.partitions.iter_mut().enumerate() {
            if which.contains(&number) && partition.bytes.len() > partition.durable {
                parts.push(partition);
                numbers.push(number);
            }
        }
        self.fixture.commit(&mut parts)?;
        for number in numbers {
            self.noted[number] = self.partitions[number].durable as i64;
        }
        Ok(())
    }

    fn overlap(&mut self, p: usize, synced: usize) {
        if self.commit(&[p]).and_then(|()| self.fixture.allow_overlap()).is_err() {
            return;
        }
        let partition = &mut self.partitions[p];
        self.fixture.append(partition, 500);
        let mut frames = self.fixture.overlap(partition, 100);
        if synced < frames.len() {
            frames.drain(..=synced).for_each(|frame| frame.sync().unwrap());
            partition.durable += 100 * (synced + 1);
            self.noted[p] = partition.durable as i64;
        }
    }

    fn note(&mut self, p: usize) {
        self.fixture.flush(&mut self.partitions[p]);
        let partition = &self.partitions[p];
        let end = partition.durable as i64;
        self.fixture.journal().note_durable_end(partition.key, &partition.topic, Offset(end));
        if self.fixture.journal().write_durable_ends().is_ok() {
            self.noted[p] = end;
        }
    }

    /// Truncates like a log: flush, invalidate the journal, then truncate the file.
    fn truncate(&mut self, p: usize, percent: usize) {
        self.fixture.flush(&mut self.partitions[p]);
        let partition = &mut self.partitions[p];
        if self
            .fixture
            .journal()
            .invalidate_all(partition.key, &partition.topic, Offset(0))
            .is_err()
        {
            return;
        }
        self.noted[p] = 0;
        let kept = partition.bytes.len() * percent / 100;
        self.fixture.truncate(partition, kept);
    }

    fn replace(&mut self, p: usize, bytes: usize) {
        self.fixture.flush(&mut self.partitions[p]);
        let partition = &mut self.partitions[p];
        if self
            .fixture
            .journal()
            .invalidate_all(partition.key, &partition.topic, Offset(0))
            .is_err()
        {
            return;
        }
        self.noted[p] = 0;
        self.fixture.rewrite(partition, bytes);
    }

    fn recreate(&mut self, p: usize) {
        let old = &self.partitions[p];
        self.fixture.journal().remove(old.key);
        self.fixture.mem.remove_dir_all(&old.dir).unwrap();
        self.last_topic_id += 1;
        self.partitions[p] = self.fixture.partition(self.last_topic_id, p as i32);
        self.noted[p] = 0;
    }

    fn clean_shutdown(&mut self) {
        for partition in &mut self.partitions {
            self.fixture.flush(partition);
        }
        self.fixture.journal().close().unwrap();
        let started = self.fixture.start_after(true);
        assert!(started.durable_ends.is_empty());
        self.noted = vec![0; PARTITIONS];
        self.check(&started);
    }

    fn restart(&mut self) {
        let started = self.fixture.start();
        self.check(&started);
        for partition in &mut self.partitions {
            // Like recovery, keep and fsync the valid prefix and truncate the rest.
            let actual = self.fixture.read(partition);
            let good = actual.iter().zip(&partition.bytes).take_while(|(a, b)| a == b).count();
            partition.bytes.truncate(good.max(partition.durable));
            let kept = partition.bytes.len();
            self.fixture.truncate(partition, kept);
            partition.durable = kept;
        }
    }

    fn check(&mut self, started: &JournalStartup) {
        for (p, partition) in self.partitions.iter().enumerate() {
            let actual = self.fixture.read(partition);
            assert!(
                actual.len() >= partition.durable,
                "{p}: {} {}",
                actual.len(),
                partition.durable
            );
            assert_eq!(actual[..partition.durable], partition.bytes[..partition.durable], "{p}");
            for (at, byte) in actual.iter().enumerate().skip(partition.durable) {
                let written = partition.bytes.get(at).copied().unwrap_or(0);
                assert!(*byte == written || *byte == 0, "{p}: a stale byte at {at}");
            }
            let known = started.durable_ends.get(&partition.key).map_or(0, |end| end.0);
            assert!(known >= self.noted[p], "{p}: {known} {}", self.noted[p]);
            assert!(
                known <= partition.bytes.len() as i64,
                "{p}: durable end {known} is past the end"
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn guarantees_hold(steps in prop::collection::vec(step(), 1..120)) {
        let mut world = JournalModel::new();
        for step in &steps {
            world.run(step);
        }
        world.fixture.mem.crash();
        world.restart();
    }
}
