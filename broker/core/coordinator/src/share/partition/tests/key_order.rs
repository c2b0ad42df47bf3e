//! Tests of delivery in key order, and a randomized comparison with the state at the share coordinator.

use std::collections::{BTreeMap, BTreeSet};

use broker_config::share_group::SharePartitionConfig;
use seeded_rng::SeededRng;

use super::super::SharePartition;
use super::super::acknowledge::AckType;
use super::super::acquire::RANGES_MAX;
use super::super::key_order::{KeyHash, KeyScan, WINDOW_RECORDS};
use super::{CONFIG, ack, merged, records, request_of, with_ten, write};
use crate::share::state::{PersistedState, RecordState, StateBatch};

const ORDERED: SharePartitionConfig = SharePartitionConfig { is_key_ordered: true, ..CONFIG };

/// A partition and the keys of its log.
struct Queue {
    partition: SharePartition,
    keys: Vec<Option<KeyHash>>,
    now_ms: i64,
    has_memory: bool,
    /// The number of keys that have been read from the log.
    scanned: usize,
}

impl Queue {
    fn new(config: SharePartitionConfig, keys: impl IntoIterator<Item = Option<KeyHash>>) -> Self {
        let partition = SharePartition::new(config, &PersistedState::default());
        let keys = keys.into_iter().collect();
        Self { partition, keys, now_ms: 0, has_memory: true, scanned: 0 }
    }

    /// Creates a log with one record per character, which is its key. A space is a record without a key.
    fn of(config: SharePartitionConfig, keys: &str) -> Self {
        Self::new(config, keys.bytes().map(|key| (key != b' ').then_some(key.into())))
    }

    fn fetch(&mut self, member: &str, records_max: i64) -> Vec<i64> {
        let request = request_of(member, records_max);
        let len = self.keys.len() as i64;
        self.partition.begin_fetch(self.now_ms, &request.member, self.has_memory);
        while let Some((from, _)) = self.partition.next_scan().filter(|next| next.0 < len) {
            let end = len.min(from + 16);
            let keys: Vec<_> = (from..end).map(|at| (at, self.keys[at as usize])).collect();
            self.scanned += keys.len();
            self.partition.add_keys(&KeyScan { from, end, keys, unreadable_last: None });
        }
        let selected = self.partition.select(self.now_ms, &request);
        let got = self.partition.acquire_selected(self.now_ms, &request, &selected, &[]);
        got.iter().flat_map(|range| range.first..=range.last).collect()
    }

    fn acknowledge(&mut self, member: &str, offsets: &[i64], kind: AckType) {
        let acks: Vec<_> = offsets.iter().flat_map(|at| ack(*at, *at, kind)).collect();
        self.partition.acknowledge(self.now_ms, member, &acks).unwrap();
    }

    fn complete(&mut self, member: &str, offsets: &[i64], kind: AckType) {
        self.acknowledge(member, offsets, kind);
        write(&mut self.partition);
    }

    fn advance(&mut self, ms: i64) {
        self.now_ms += ms;
        self.partition.on_time(self.now_ms);
    }
}

#[test]
fn a_key_is_free_only_after_its_outcome_is_written() {
    let mut queue = Queue::of(ORDERED, "aab  ");
    assert_eq!(queue.fetch("m", 2), [0, 2]);
    assert_eq!(queue.fetch("m", 9), [3, 4], "records without a key are not ordered");
    queue.acknowledge("m", &[0], AckType::Accept);
    queue.partition.take_write().unwrap();
    assert!(queue.fetch("m", 9).is_empty());
    queue.partition.written(false);
    assert!(queue.fetch("m", 9).is_empty());
    queue.complete("m", &[0], AckType::Accept);
    assert_eq!(queue.fetch("m", 9), [1]);
    assert_eq!(queue.scanned, 5, "blocked records are read once");
}

#[test]
fn retries_and_dead_letters_block_the_key() {
    let config = SharePartitionConfig {
        deliveries_max: 2,
        backoff_ms: 100,
        has_dead_letters: true,
        ..ORDERED
    };
    let mut queue = Queue::of(config, "aa");
    assert_eq!(queue.fetch("m", 9), [0]);
    queue.complete("m", &[0], AckType::Release);
    assert!(queue.fetch("m", 9).is_empty());
    queue.advance(100);
    assert_eq!(queue.fetch("m", 9), [0]);
    queue.advance(900);
    queue.acknowledge("m", &[0], AckType::Renew);
    queue.advance(900);
    assert!(queue.partition.take_archived().is_empty());
    queue.advance(100);
    write(&mut queue.partition);
    assert!(queue.fetch("m", 9).is_empty(), "the dead letter is not written");
    queue.partition.finish_archiving(0, 0);
    assert!(queue.fetch("m", 9).is_empty(), "the archiving is not written");
    write(&mut queue.partition);
    assert_eq!(queue.fetch("m", 9), [1]);
}

#[test]
fn a_record_that_keeps_failing_is_delivered_alone() {
    let mut queue = Queue::of(SharePartitionConfig { deliveries_max: 3, ..ORDERED }, "abc");
    for _ in 0..2 {
        assert_eq!(queue.fetch("m", 9), [0, 1, 2]);
        queue.complete("m", &[0, 1, 2], AckType::Release);
    }
    assert_eq!(queue.fetch("m", 9), [0]);
}

#[test]
fn a_deleted_record_blocks_its_key_only_while_it_is_acquired() {
    let mut queue = Queue::of(ORDERED, "abab");
    assert_eq!(queue.fetch("m", 1), [0]);
    queue.partition.log_starts_at(2);
    write(&mut queue.partition);
    assert_eq!(queue.fetch("m", 9), [3]);
    queue.complete("m", &[0], AckType::Accept);
    assert_eq!(queue.fetch("m", 9), [2]);
}

#[test]
fn a_compacted_record_frees_its_key() {
    let mut queue = Queue::of(ORDERED, "aa");
    assert!(queue.fetch("m", 0).is_empty());
    assert!(queue.partition.acquire_selected(0, &request_of("m", 1), &[], &[0]).is_empty());
    write(&mut queue.partition);
    assert_eq!(queue.fetch("m", 9), [1]);
}

#[test]
fn members_share_the_records_and_a_hot_key_is_delivered_alone() {
    let config = SharePartitionConfig { in_flight_max: 2_000, ..ORDERED };
    let mut queue =
        Queue::new(config, (0..60_000).map(|at| Some(if at % 3 == 0 { 0 } else { at })));
    for member in 0..20 {
        queue.fetch(&member.to_string(), 0);
    }
    assert_eq!(queue.fetch("0", 500), [0]);
    assert!(queue.fetch("0", 500).is_empty(), "the member is reserved for the hot key");
    let mut others = queue.fetch("1", 500);
    assert_eq!(others.len(), 100);

    // The other keys proceed until the records of the hot key fill the window.
    let mut accepted = 0;
    while !others.is_empty() {
        accepted += others.len();
        queue.acknowledge("1", &others, AckType::Accept);
        others = queue.fetch("1", 500);
        if others.is_empty() {
            write(&mut queue.partition);
            others = queue.fetch("1", 500);
        }
    }
    assert!(accepted.abs_diff(2 * WINDOW_RECORDS) < 100, "{accepted}");
    assert!(queue.partition.window_usage().unwrap().is_full);
    assert!(queue.partition.key_bytes() < 2 << 20);
    queue.complete("0", &[0], AckType::Accept);
    assert_eq!(queue.fetch("1", 500), [3]);
}

#[test]
fn a_busy_member_leaves_a_hot_key_to_the_member_that_had_it() {
    let mut queue = Queue::of(
        SharePartitionConfig { lock_ms: 5_000, ..ORDERED },
        &("b".to_owned() + &"a".repeat(30)),
    );
    assert_eq!((queue.fetch("busy", 1), queue.fetch("idle", 9)), (vec![0], vec![1]));
    queue.complete("idle", &[1], AckType::Accept);
    assert!(queue.fetch("busy", 9).is_empty());
    queue.advance(1_000);
    assert_eq!(queue.fetch("busy", 9), [2], "the other member has not returned");
}

#[test]
fn the_window_is_small_without_memory() {
    let mut queue = Queue::new(ORDERED, vec![Some(1); 1_000]);
    queue.has_memory = false;
    assert_eq!((queue.fetch("m", 9), queue.scanned), (vec![0], 128));
    assert!(queue.partition.window_usage().unwrap().is_full);
    queue.has_memory = true;
    assert_eq!((queue.fetch("m", 9), queue.scanned), (vec![], 1_000));
    assert!(!queue.partition.window_usage().unwrap().is_full, "a backlog alone is no full window");
}

#[test]
fn key_memory_grows_with_the_unfinished_records_and_their_keys() {
    let [none, one_record, one_key, two_keys] = ["", "a", "aa", "ab"].map(|keys| {
        let mut queue = Queue::of(ORDERED, keys);
        queue.fetch("m", 0);
        queue.partition.key_bytes()
    });
    assert_eq!(none, 0);
    assert!(one_record < one_key && one_key < two_keys);
    assert_eq!(two_keys, 2 * one_record);
}

/// Otherwise a new leader could never finish the records that cause the fragmentation.
#[test]
fn at_the_range_limit_keys_are_read_only_up_to_the_end_offset() {
    // Offsets 0 and 1 form one unfinished range, and each later offset is a finished one.
    let end = RANGES_MAX as i64 + 1;
    let batches = (2..end).map(|at| {
        let state = if at % 2 == 0 { RecordState::Acknowledged } else { RecordState::Archived };
        StateBatch { first: at, last: at, state, deliveries: 1 }
    });
    let persisted = PersistedState { batches: batches.collect(), ..PersistedState::default() };
    let mut partition = SharePartition::new(ORDERED, &persisted);
    for (from, end, is_full) in [(0, 1, false), (1, end, true)] {
        partition.add_keys(&KeyScan { from, end, keys: vec![(from, None)], unreadable_last: None });
        assert_eq!(partition.window_usage().unwrap().is_full, is_full);
    }
}

#[test]
fn a_key_is_hot_only_if_its_queue_is_long_and_exceeds_half_of_a_members_share() {
    for (queued, others, is_hot) in [(15, 1, false), (16, 1, true), (16, 47, true), (16, 48, false)]
    {
        let config = SharePartitionConfig { in_flight_max: 100, ..ORDERED };
        let mut queue = Queue::of(config, &("a".repeat(queued) + &" ".repeat(others)));
        queue.fetch("other", 0);
        assert_eq!(queue.fetch("m", 1), [0]);
        assert_eq!(queue.fetch("m", 1).is_empty(), is_hot, "{queued} and {others} records");
    }
}

#[test]
fn the_wait_limit_grows_while_a_member_holds_a_record() {
    let mut queue = Queue::of(ORDERED, "a");
    queue.advance(200);
    assert_eq!(queue.fetch("m", 1), [0]);
    let limits = [200, 600].map(|now_ms| queue.partition.wait_limit_ms(now_ms, "m"));
    assert_eq!(limits, [Some(10), Some(100)]);
    queue.acknowledge("m", &[0], AckType::Accept);
    assert_eq!(["m", "other"].map(|member| queue.partition.wait_limit_ms(600, member)), [None; 2]);
}

#[test]
fn key_order_starts_only_after_the_earlier_outcomes_are_written() {
    for is_in_flight in [false, true] {
        let mut partition = with_ten(CONFIG);
        partition.release("a");
        if is_in_flight {
            partition.take_write();
        }
        partition.set_config(ORDERED);
        assert_eq!(partition.next_offset(0), None);
        partition.take_write();
        partition.written(true);
        assert_eq!(partition.next_offset(0), Some(0));
    }
}

const RECORDS: i64 = 80;

/// Members, a coordinator and a leader that fail at random.
struct World {
    rng: SeededRng,
    queue: Queue,
    config: SharePartitionConfig,
    persisted: PersistedState,
    writing: Option<PersistedState>,
    /// The holder and the lock deadline of each acquired record.
    locks: BTreeMap<i64, (String, i64)>,
    dead_letters: Vec<(i64, i64)>,
    /// The offsets whose dead letters are written.
    in_dlq: BTreeSet<i64>,
}

impl World {
    fn is_durably_finished(&self, offset: i64) -> bool {
        let mut finished = self.persisted.batches.iter().filter(|batch| {
            batch.state.is_final()
                || batch.state == RecordState::Archiving && self.in_dlq.contains(&offset)
        });
        offset < self.persisted.start_offset
            || finished.any(|batch| (batch.first..=batch.last).contains(&offset))
    }

    fn fetch(&mut self) {
        let member = self.rng.below(3).to_string();
        let now_ms = self.queue.now_ms;
        let records_max = 1 + self.rng.below(6) as i64;
        let mut got = self.queue.fetch(&member, records_max);
        for &offset in &got {
            let key = self.queue.keys[offset as usize];
            let has_key = |at: &i64| key.is_some() && self.queue.keys[*at as usize] == key;
            let open = (0..offset).filter(has_key).find(|at| !self.is_durably_finished(*at));
            assert_eq!(open, None, "{offset} overtakes a record");
            assert_eq!(self.locks.keys().copied().find(has_key), None, "{offset} is concurrent");
            self.locks.insert(offset, (member.clone(), now_ms + CONFIG.lock_ms));
        }
        if let Some(from) = self.queue.partition.next_offset(now_ms).filter(|at| *at < RECORDS) {
            let request = request_of(&member, records_max);
            let read = [records(0, RECORDS - 1)];
            let unordered = self.queue.partition.acquire(now_ms, &request, from, &read);
            got = unordered.iter().flat_map(|range| range.first..=range.last).collect();
            assert!(got.is_empty() || !self.config.is_key_ordered);
            self.locks
                .extend(got.iter().map(|at| (*at, (member.clone(), now_ms + CONFIG.lock_ms))));
        }
    }

    fn acknowledge(&mut self, kind: AckType) {
        let index = self.rng.index(self.locks.len());
        let Some(offset) = self.locks.keys().copied().nth(index) else { return };
        let (member, _) = self.locks.remove(&offset).unwrap();
        self.queue.acknowledge(&member, &[offset], kind);
    }

    /// Starts a write, or completes the one in flight. A write that is reported as failed may have been applied.
    fn write(&mut self, is_applied: bool, is_confirmed: bool) {
        let Some(write) = self.writing.take() else {
            self.writing = self.queue.partition.take_write();
            return;
        };
        if is_applied {
            self.persisted = merged(&self.persisted, &write);
        }
        self.queue.partition.written(is_applied && is_confirmed);
    }

    fn advance(&mut self, ms: i64) {
        self.queue.advance(ms);
        self.locks.retain(|_, (_, until_ms)| *until_ms > self.queue.now_ms);
    }

    fn write_dead_letter(&mut self) {
        let archived = self.queue.partition.take_archived().into_iter();
        self.dead_letters.extend(archived.filter(|it| it.needs_dlq).map(|it| (it.first, it.last)));
        if let Some((first, last)) = self.dead_letters.pop() {
            self.in_dlq.extend(first..=last);
            self.queue.partition.finish_archiving(first, last);
        }
    }

    fn step(&mut self) {
        let first = self.rng.below(5) > 0;
        let second = self.rng.below(5) > 0;
        match self.rng.below(60) {
            0..=14 => self.fetch(),
            15..=24 => self.acknowledge(AckType::Accept),
            25..=28 => self.acknowledge(AckType::Release),
            29..=30 => self.acknowledge(AckType::Reject),
            31..=48 => self.write(first, second),
            49..=53 => self.advance(300),
            54..=56 => self.write_dead_letter(),
            57 => {
                self.queue.partition.release("0");
                self.locks.retain(|_, (member, _)| member != "0");
            }
            58 => {
                if let Some(write) = self.writing.take().filter(|_| first) {
                    self.persisted = merged(&self.persisted, &write);
                }
                self.queue.partition = SharePartition::new(self.config, &self.persisted);
                self.locks.clear();
                self.dead_letters.clear();
            }
            _ => {
                self.config.is_key_ordered = first;
                self.queue.partition.set_config(self.config);
            }
        }
    }
}

#[test]
fn no_record_overtakes_its_key_under_faults() {
    let first = std::env::var("BARNABAS_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    for seed in first..first + 150 {
        let mut rng = SeededRng::new(seed);
        let config = SharePartitionConfig {
            deliveries_max: 2 + rng.below(3) as i16,
            backoff_ms: 400 * rng.below(2) as i64,
            has_dead_letters: rng.below(2) == 0,
            in_flight_max: 8,
            ..ORDERED
        };
        let queue = Queue::new(config, (0..RECORDS).map(|_| rng.below(8).checked_sub(1)));
        let (persisted, writing, locks, dead_letters, in_dlq) = Default::default();
        let mut world =
            World { rng, queue, config, persisted, writing, locks, dead_letters, in_dlq };
        for _ in 0..600 {
            world.step();
        }
        for _ in 0..600 {
            world.fetch();
            world.acknowledge(AckType::Accept);
            world.write_dead_letter();
            world.write(true, true);
            world.advance(50);
        }
        assert_eq!(world.persisted.start_offset, RECORDS, "seed {seed}: a record is not finished");
    }
}
