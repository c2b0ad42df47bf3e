//! The group `compaction`: the log cleaners without a broker, on a log with shuffled keys.
//!
//! The cleaner of a Barnabas build runs in the `compaction` benchmark next to its broker binary.

use std::path::Path;

use bench::compaction::{Cleaner, ORDERS, copy, partition, write_log};

use crate::deployment::Usage;
use crate::results::Contestant;
use crate::run::Run;
use crate::scenarios::{per_byte, touch_page_cache};

const SHUFFLED: &str = "Compaction, shuffled keys";

/// Each key is written twice with a value of 1 KiB, so the log has about 1 GB.
const KEYS: u32 = 500_000;

/// The log is stored here if there is space, because a slow disk would limit all cleaners equally.
const MEMORY_FILE_SYSTEM: &str = "/dev/shm";
const SPACE_BYTES: u64 = 2 << 30;

pub(crate) fn measure(run: &mut Run<'_>) {
    let has_space = rustix::fs::statvfs(MEMORY_FILE_SYSTEM)
        .is_ok_and(|stats| stats.f_bavail * stats.f_frsize >= SPACE_BYTES);
    let parent = if has_space { MEMORY_FILE_SYSTEM.into() } else { std::env::temp_dir() };
    let medium = if has_space { "in memory, so the disk has no effect" } else { "on a disk" };
    run.table.notes.push(format!("The log was {medium}."));
    let directory = tempfile::tempdir_in(parent).expect("the temporary directory is writable");
    let source = directory.path().join("source");
    let [_, (_, shuffled)] = ORDERS;
    write_log(&source, &shuffled(KEYS));
    let files = std::fs::read_dir(source.join(partition().dir_name())).expect("the log exists");
    let bytes: u64 = files.flatten().map(|file| file.metadata().expect("a file").len()).sum();
    let mut cleaners = Vec::new();
    for contestant in run.options.contestants() {
        let cleaner = run.attempt(contestant.title(), |run| start(run, contestant, &source));
        cleaners.extend(cleaner.map(|cleaner| (contestant, cleaner)));
    }
    for _ in 0..run.options.rounds {
        for (contestant, cleaner) in &mut cleaners {
            let samples = per_byte(bytes as usize, clean(cleaner, &source));
            run.add(*contestant, "shuffled", SHUFFLED, &samples);
        }
    }
    for (contestant, cleaner) in &cleaners {
        run.add(*contestant, "shuffled", SHUFFLED, &[("peak RSS MB", cleaner.peak_resident_mb())]);
    }
}

/// Starts a cleaner, and warms it up if it is Kafka's.
fn start(run: &mut Run<'_>, contestant: Contestant, source: &Path) -> Cleaner {
    if let Some(broker) = run.binary(contestant) {
        return Cleaner::barnabas(&broker.with_file_name("compaction"));
    }
    let mut cleaner = Cleaner::kafka();
    // The cleaner leaves a core free for the JIT compilers, so its cost alone shows when it is warm.
    run.warm_up(&["shuffled"], run.options.warm_up / 3, |_| (clean(&mut cleaner, source).cpu, 0.0));
    cleaner
}

/// Cleans a copy of the log in `source`.
fn clean(cleaner: &mut Cleaner, source: &Path) -> Usage {
    let parent = source.parent().expect("the source is in a temporary directory");
    let directory = tempfile::tempdir_in(parent).expect("the temporary directory is writable");
    copy(source, directory.path());
    // The cleaner writes one record of about 1 KiB per key.
    touch_page_cache(KEYS as usize * 1100);
    let cost = cleaner.clean(&directory.path().join(partition().dir_name()));
    Usage { wall: cost.wall_seconds, cpu: cost.cpu_seconds }
}
