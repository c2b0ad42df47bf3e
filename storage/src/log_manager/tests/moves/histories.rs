//! Random histories of moves, appends, truncations, retention and compaction, with a power failure before every fsync.
//!
//! Each failure leaves an image of the disks. A broker starts on it with one directory offline, and again with all of
//! them. `BARNABAS_LONG=1` runs more histories, and `BARNABAS_SEED` selects other ones.

use std::env;

use parking_lot::Mutex;
use seeded_rng::SeededRng;

use super::*;
use crate::fs::PowerFailure;
use crate::retention;

const STEPS: usize = 70;

/// The guarantees that hold between two steps.
#[derive(Clone, Debug, Default)]
struct Expected {
    /// The acknowledged records that retention and compaction have not removed.
    required: Records,
    /// All records that were not truncated. A power failure may undo retention and compaction.
    allowed: Records,
    /// The checkpointed log start offset while it is inside the first segment, and otherwise 0.
    start_offset: i64,
    /// The directory that the metadata assigns to the log.
    assigned: usize,
}

struct History {
    random: SeededRng,
    machine: Machine,
    manager: Arc<LogManager>,
    log: Arc<Log>,
    expected: Expected,
    /// The running moves, including cancelled ones that have not noticed it yet.
    tasks: Vec<MoveTask>,
    serial: i64,
    switches: usize,
}

impl History {
    fn current_dir(&self) -> usize {
        self.manager.dir_of(&self.log).unwrap().index
    }

    fn step(&mut self) {
        let log = Arc::clone(&self.log);
        let manager = Arc::clone(&self.manager);
        let start = log.log_start_offset().0;
        let end = log.log_end_offset().0;
        match self.random.below(24) {
            0..=5 => self.append(),
            6 | 7 => {
                let to = A + self.random.index(3);
                manager.move_log(&partition(0), Path::new(DIRS[to])).unwrap();
            }
            // The log never becomes empty, so its checkpointed recovery point is not dropped for that reason.
            8 if end > start + 1 => {
                let offset = (end - 1 - self.random.below(8) as i64).max(start + 1);
                log.force_truncate_to(offset).unwrap();
                log.lead_alone(epoch_of(&log).0 + 1);
                self.expected.allowed.split_off(&log.log_end_offset().0);
            }
            9 => _ = retention::delete_old_segments(&log, 0).unwrap(),
            10 => _ = manager.clean_now(&partition(0), &StoppedClock),
            11 if log.high_watermark().0.min(log.durable_end().0) > start + 2 => {
                log.delete_records_before(Offset(start + 1)).unwrap();
                manager.checkpoint_log_start_offsets();
                self.expected.start_offset = start + 1;
            }
            12 => {
                self.expected.assigned = self.current_dir();
                manager
                    .confirm_directory(&partition(0), manager.directory_id(&partition(0)).unwrap());
                manager.tick(self.serial);
            }
            13 => manager.checkpoint_logs(),
            14 if self.random.below(3) == 0 => self.restart(),
            _ => self.advance_moves(),
        }
        self.expected.start_offset = self.expected.start_offset.min(self.log.log_start_offset().0);
        if self.log.segment_offsets()[0].0 >= self.expected.start_offset {
            self.expected.start_offset = 0;
        }
        let live = records(&self.log);
        let durable_end = self.log.durable_end().0;
        assert!(live.iter().all(|(offset, serial)| self.expected.allowed[offset] == *serial));
        self.expected.required = live.into_iter().filter(|(at, _)| *at < durable_end).collect();
    }

    fn append(&mut self) {
        for _ in 0..=self.random.below(5) {
            self.serial += 1;
            let key = self.random.below(12) as i64;
            let appended = put(&self.log, BatchBuilder::new(), key, self.serial);
            self.expected.allowed.insert(appended.base_offset.0, self.serial);
        }
        if self.random.below(4) > 0 {
            commit(&self.manager, &self.log);
        }
    }

    fn advance_moves(&mut self) {
        let before = records(&self.log);
        let from = self.current_dir();
        if self.manager.move_status().moves == 0 {
            let to = A + (from + self.random.index(2)) % 3;
            self.manager.move_log(&partition(0), Path::new(DIRS[to])).unwrap();
        }
        self.tasks.extend((A..=C).filter_map(|to| self.manager.next_move((from, to), 0)));
        for _ in 0..=self.random.below(4) {
            let max_bytes = 1 + self.random.below(1500);
            self.tasks
                .retain_mut(|task| self.manager.step_move(task, max_bytes) != MoveStep::Ended);
        }
        self.switches += usize::from(self.current_dir() != from);
        assert_eq!((records(&self.log), self.manager.move_status().failures), (before, 0));
    }

    fn restart(&mut self) {
        self.tasks.clear();
        run_fsyncs(&self.manager);
        assert!(self.manager.close(EPOCH));
        self.manager = self.machine.start().0;
        self.log = open_log(&self.manager, self.expected.assigned).unwrap();
    }
}

/// Checks the log that a broker finds. `None` means that the partition is offline.
fn check_log(manager: &Arc<LogManager>, expected: &Expected) -> Result<Option<()>, String> {
    let Ok(log) = open_log(manager, expected.assigned) else { return Ok(None) };
    let found = records(&log);
    let is_in = |all: &Records, (offset, serial): (&i64, &i64)| all.get(offset) == Some(serial);
    if let Some(lost) = expected.required.iter().find(|record| !is_in(&found, *record)) {
        return Err(format!("the acknowledged record {lost:?} is lost: {found:?}"));
    }
    if log.log_start_offset().0 < expected.start_offset {
        return Err(format!("the log starts before offset {}: {log:?}", expected.start_offset));
    }
    match found.iter().find(|record| !is_in(&expected.allowed, *record)) {
        Some(stale) => Err(format!("the truncated record {stale:?} has reappeared")),
        None => Ok(Some(())),
    }
}

fn check_image(image: MemFs, expected: &Expected, random: &mut SeededRng) -> Result<(), String> {
    let machine = machine_with(image);
    let count_logs = || copies(&machine).iter().filter(|name| DIRS.contains(&&***name)).count();
    if count_logs() > 1 {
        return Err(format!("the partition has several logs: {:?}", copies(&machine)));
    }

    let path_contains = format!("{}/.lock", DIRS[A + random.index(3)]);
    machine.faulty.add(FaultRule { path_contains, ..FaultRule::next(Op::Open, 1, Fault::Io) });
    let (manager, report) = machine.start();
    assert_eq!(report.offline.len(), 1);
    check_log(&manager, expected).map_err(|error| format!("{:?}: {error}", report.offline))?;
    manager.tick(0);
    manager.checkpoint_logs();
    run_fsyncs(&manager);
    if random.below(2) == 0 {
        manager.close(EPOCH);
    }
    machine.crash(manager);

    let (manager, report) = machine.start();
    check_log(&manager, expected)?.ok_or_else(|| format!("the log is offline: {report:?}"))?;
    if count_logs() == 1 { Ok(()) } else { Err(format!("not one log: {:?}", copies(&machine))) }
}

/// Runs one history, and returns the number of power failures and of completed moves.
fn run(seed: u64) -> (usize, usize) {
    let (machine, manager, log) = started_with_records();
    let images: Arc<Mutex<Vec<MemFs>>> = Arc::default();
    let mem = machine.mem.clone();
    let taken = Arc::clone(&images);
    let failure_random = Mutex::new(SeededRng::new(!seed));
    let take_image = move || {
        let mut random = failure_random.lock();
        // The fourth kind is `kill -9`, which loses nothing.
        let kind = PowerFailure::ALL.get(random.index(4));
        let fail = |kind: &PowerFailure| mem.after_power_failure(*kind, random.below(1 << 30));
        taken.lock().push(kind.map_or_else(|| mem.copy(), fail));
    };
    machine.faulty.on_each_sync(take_image);
    let expected =
        Expected { required: records(&log), allowed: records(&log), start_offset: 0, assigned: A };
    let random = SeededRng::new(seed);
    let mut history = History {
        random,
        machine,
        manager,
        log,
        expected,
        tasks: Vec::new(),
        serial: 100,
        switches: 0,
    };
    let mut failures = 0;
    for step in 0..STEPS {
        let before = history.expected.clone();
        history.step();
        // A failure during a step may leave the state before it or the one after it.
        let mut during = history.expected.clone();
        during.required.retain(|offset, serial| before.required.get(offset) == Some(&*serial));
        during.start_offset = during.start_offset.min(before.start_offset);
        during.allowed.extend(before.allowed);
        let taken = std::mem::take(&mut *images.lock());
        for image in taken {
            failures += 1;
            if let Err(error) = check_image(image, &during, &mut history.random) {
                panic!("BARNABAS_SEED={seed}, step {step}, power failure {failures}: {error}");
            }
        }
    }
    (failures, history.switches)
}

#[test]
fn power_failure_at_any_step_leaves_one_complete_log() {
    let first = env::var("BARNABAS_SEED").map_or(1, |seed| seed.parse::<u64>().unwrap());
    let histories = if env::var_os("BARNABAS_LONG").is_some() { 200 } else { 2 };
    let add = |total: (usize, usize), (failures, moves)| (total.0 + failures, total.1 + moves);
    let (failures, moves) = (first..first + histories).map(run).fold((0, 0), add);
    println!("{failures} power failures in {histories} histories with {moves} completed moves");
    assert!(moves >= 2 * histories as usize, "only {moves} moves were completed");
}
