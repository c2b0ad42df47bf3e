//! Randomized tests with failing writes and leader changes. No record is held by two members, no accepted record is
//! redelivered, and every record ends up accepted or archived, with a DLQ record if configured.

use std::collections::{BTreeMap, BTreeSet};

use broker_config::share_group::SharePartitionConfig;
use seeded_rng::SeededRng;

use super::super::acknowledge::{Ack, AckType};
use super::super::{ArchivedRange, SharePartition};
use super::{CONFIG, merged, records, request_of};
use crate::share::state::PersistedState;

const RECORDS: i64 = 120;
const MEMBERS: [&str; 10] = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"];

struct World {
    rng: SeededRng,
    now_ms: i64,
    partition: SharePartition,
    /// The state at the share coordinator.
    persisted: PersistedState,
    /// The in-flight write.
    writing: Option<PersistedState>,
    /// The holder and the lock deadline of each acquired record.
    locks: BTreeMap<i64, (usize, i64)>,
    /// Records whose acceptance waits for a write.
    accepting: Vec<(u64, i64)>,
    accepted: BTreeSet<i64>,
    archived: BTreeSet<i64>,
    /// The ranges that wait for their DLQ write.
    dlq_pending: Vec<ArchivedRange>,
    /// The offsets that a member has ever accepted or that have a DLQ record.
    accounted: BTreeSet<i64>,
    config: SharePartitionConfig,
}

impl World {
    fn new(seed: u64, config: SharePartitionConfig) -> Self {
        let persisted = PersistedState::default();
        Self {
            rng: SeededRng::new(seed),
            now_ms: 0,
            partition: SharePartition::new(config, &persisted),
            persisted,
            writing: None,
            locks: BTreeMap::new(),
            accepting: Vec::new(),
            accepted: BTreeSet::new(),
            archived: BTreeSet::new(),
            dlq_pending: Vec::new(),
            accounted: BTreeSet::new(),
            config,
        }
    }

    fn step(&mut self) {
        match self.rng.below(12) {
            0..=3 => self.fetch(),
            4..=6 => self.acknowledge(),
            7 | 8 => self.write(),
            9 => self.advance(),
            10 => self.leave(),
            _ if self.rng.below(8) == 0 => self.load(),
            _ => self.write_dlq(),
        }
        self.collect_archived();
    }

    fn write_dlq(&mut self) {
        let Some(ArchivedRange { first, last, .. }) = self.dlq_pending.pop() else { return };
        self.accounted.extend(first..=last);
        self.partition.finish_archiving(first, last);
    }

    fn collect_archived(&mut self) {
        for range in self.partition.take_archived() {
            self.dlq_pending.extend(range.needs_dlq.then_some(range));
            for offset in range.first..=range.last {
                assert!(
                    !self.accepted.contains(&offset),
                    "{offset} was accepted and then archived"
                );
                self.archived.insert(offset);
            }
        }
    }

    fn fetch(&mut self) {
        let next = self.partition.next_offset(self.now_ms);
        let Some(from) = next.filter(|from| *from < RECORDS) else { return };
        let member = self.rng.index(MEMBERS.len());
        let batch = |at| records(at * 8, at * 8 + 7);
        let read: Vec<_> = (from / 8..RECORDS / 8).take(3).map(batch).collect();
        let mut request = request_of(MEMBERS[member], 1 + self.rng.below(12) as i64);
        request.is_strict = self.rng.below(2) == 0;
        let until_ms = self.now_ms + self.config.lock_ms;
        for got in self.partition.acquire(self.now_ms, &request, from, &read) {
            for offset in got.first..=got.last {
                assert!(
                    !self.accepted.contains(&offset),
                    "{offset} was accepted and then redelivered"
                );
                assert!(
                    !self.archived.contains(&offset),
                    "{offset} was archived and then redelivered"
                );
                let before = self.locks.insert(offset, (member, until_ms));
                assert_eq!(before, None, "{offset} is held by two members");
            }
        }
        assert!(self.partition.next_deadline().is_none_or(|at_ms| at_ms <= until_ms));
        assert!(self.partition.in_flight_count() <= self.config.in_flight_max);
    }

    fn acknowledge(&mut self) {
        let at = self.rng.index(self.locks.len());
        let Some((first, member)) = self.locks.iter().nth(at).map(|(at, lock)| (*at, lock.0))
        else {
            return;
        };
        let many = self.rng.below(6) as i64;
        let is_held = |offset: &i64| self.locks.get(offset).is_some_and(|lock| lock.0 == member);
        let last = (first..=first + many).take_while(is_held).last().unwrap_or(first);
        let kinds =
            [AckType::Accept, AckType::Accept, AckType::Release, AckType::Reject, AckType::Renew];
        let kind = kinds[self.rng.index(5)];
        let acks = [Ack { first, last, kind }];
        let write = self.partition.acknowledge(self.now_ms, MEMBERS[member], &acks).unwrap();
        for offset in first..=last {
            self.locks.remove(&offset);
            if kind == AckType::Renew {
                self.locks.insert(offset, (member, self.now_ms + self.config.lock_ms));
            }
            if kind == AckType::Accept {
                self.accounted.insert(offset);
                self.accepting.push((write.unwrap(), offset));
            }
        }
    }

    /// Starts a write, or completes the one in flight.
    fn write(&mut self) {
        let Some(write) = self.writing.take() else {
            self.writing = self.partition.take_write();
            return;
        };
        // A write that is reported as failed may still have been applied.
        let is_written = self.rng.below(5) > 0;
        let is_confirmed = self.rng.below(5) > 0;
        if is_written {
            self.persisted = merged(&self.persisted, &write);
        }
        let succeeded = is_written && is_confirmed;
        let number = self.partition.written(succeeded);
        let all = std::mem::take(&mut self.accepting);
        let (ended, later): (Vec<_>, Vec<_>) = all.into_iter().partition(|(by, _)| *by == number);
        self.accepting = later;
        if succeeded {
            self.accepted.extend(ended.iter().map(|(_, offset)| *offset));
        } else if !ended.is_empty() {
            // The members do not retry, so the locks must expire.
            assert!(self.partition.next_deadline().is_some());
        }
    }

    fn advance(&mut self) {
        self.now_ms += self.rng.below(700) as i64;
        self.partition.on_time(self.now_ms);
        let now_ms = self.now_ms;
        self.locks.retain(|_, (_, until_ms)| *until_ms > now_ms);
    }

    fn leave(&mut self) {
        let member = self.rng.index(MEMBERS.len());
        self.partition.release(MEMBERS[member]);
        self.locks.retain(|_, (holder, _)| *holder != member);
    }

    /// Moves leadership to another broker.
    fn load(&mut self) {
        if let Some(write) = self.writing.take()
            && self.rng.below(2) == 0
        {
            self.persisted = merged(&self.persisted, &write);
        }
        self.partition = SharePartition::new(self.config, &self.persisted);
        self.locks.clear();
        self.accepting.clear();
        self.dlq_pending.clear();
        // Records whose archiving was not persisted are delivered again.
        self.archived.clear();
    }
}

fn play(seed: u64, config: SharePartitionConfig) {
    let mut world = World::new(seed, config);
    for _ in 0..600 {
        world.step();
    }
    // From here on there are no failures, and one member accepts everything.
    for _ in 0..10_000 {
        if world.partition.start() == RECORDS {
            break;
        }
        let next = world.partition.next_offset(world.now_ms);
        if let Some(from) = next.filter(|from| *from < RECORDS) {
            let read = [records(0, RECORDS - 1)];
            let got = world.partition.acquire(world.now_ms, &request_of("e", 7), from, &read);
            let accept = |first, last| Ack { first, last, kind: AckType::Accept };
            let acks: Vec<_> = got.iter().map(|range| accept(range.first, range.last)).collect();
            world.partition.acknowledge(world.now_ms, "e", &acks).unwrap();
            world.accounted.extend(got.iter().flat_map(|range| range.first..=range.last));
        }
        world.collect_archived();
        world.write_dlq();
        if world.writing.take().is_some() || world.partition.take_write().is_some() {
            world.partition.written(true);
        }
        world.now_ms = world.partition.next_deadline().unwrap_or(0).max(world.now_ms);
        world.partition.on_time(world.now_ms);
    }
    assert_eq!(world.partition.start(), RECORDS, "seed {seed}: a record is never completed");
    if config.has_dead_letters {
        let missing = (0..RECORDS).find(|offset| !world.accounted.contains(offset));
        assert_eq!(missing, None, "seed {seed}: a record is neither accepted nor in the DLQ");
    }
}

#[test]
fn every_record_is_accepted_once_or_archived() {
    let first = std::env::var("BARNABAS_SEED").ok().and_then(|seed| seed.parse().ok());
    let seeds = first.unwrap_or(1)..first.unwrap_or(1) + 400;
    let with_backoff =
        SharePartitionConfig { deliveries_max: 2, backoff_ms: 50, backoff_max_ms: 400, ..CONFIG };
    for seed in seeds {
        play(seed, CONFIG);
        play(seed, with_backoff);
        play(seed, SharePartitionConfig { has_dead_letters: true, ..with_backoff });
    }
}
