//! Measures segment deletion with and without producer state, and its effect on append latency: `cargo run --release -p
//! storage --example retention_cost [DIR]`.
#![allow(clippy::print_stdout, clippy::expect_used)]

#[path = "support/log.rs"]
mod support;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{LeaderEpoch, Offset};
use storage::fs::{Fs, RealFs};
use storage::{Log, LogConfig, RequiredAcks, retention};

use support::log;

/// Number of segments that are deleted one at a time.
const SEGMENTS: usize = 200;
/// Number of times that all segments are deleted during concurrent appends.
const ROUNDS: usize = 50;
/// The record timestamp, and a current time that is far later.
const OLD_MS: i64 = 0;
const NOW_MS: i64 = 1 << 40;

fn main() {
    let dir = std::env::args().nth(1).map_or_else(std::env::temp_dir, PathBuf::from);
    let dir = dir.join(format!("retention-cost-{}", std::process::id()));
    RealFs.create_dir_all(&dir).expect("failed to create the directory");
    let without = one_by_one(&dir, "without", None);
    let with = one_by_one(&dir, "with", Some(1));
    println!(
        "deleting one segment without producers: {without:.0?}; with one producer: {with:.0?}"
    );
    println!("ratio: {:.1}", with.as_secs_f64() / without.as_secs_f64());
    let alone = slowest_append(&dir, "alone", false);
    let concurrent = slowest_append(&dir, "beside", true);
    println!("slowest append without deletion: {alone:.0?}; during deletion: {concurrent:.0?}");
    RealFs.remove_dir_all(&dir).expect("failed to remove the directory");
}

fn config() -> LogConfig {
    LogConfig { retention_ms: 1_000, ..LogConfig::default() }
}

fn append(log: &Arc<Log>, producer: Option<i64>, sequence: usize, timestamp: i64) {
    let mut builder = BatchBuilder::new();
    if let Some(id) = producer {
        builder = builder.producer(id, 0, i32::try_from(sequence).expect("sequence fits in i32"));
    }
    builder.append(timestamp, None, Some(&[b'x'; 100]), &[]).expect("append record");
    let batch =
        ValidatedBatch::internal(&builder.build().expect("build batch")).expect("valid batch");
    log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, NOW_MS)
        .expect("append failed");
}

/// Returns the average time to delete one segment that is not the last.
fn one_by_one(dir: &Path, name: &str, producer: Option<i64>) -> Duration {
    let log = log(dir, name, config());
    append(&log, producer, 0, OLD_MS);
    let mut spent = Duration::ZERO;
    for sequence in 1..=SEGMENTS {
        log.roll().expect("roll failed");
        append(&log, producer, sequence, OLD_MS);
        log.delete_records_before(Offset(sequence as i64)).expect("delete_records_before failed");
        log.update_config(LogConfig { retention_ms: -1, ..LogConfig::default() });
        let start = Instant::now();
        assert_eq!(retention::delete_old_segments(&log, NOW_MS).expect("deletion failed"), 1);
        spent += start.elapsed();
    }
    spent / SEGMENTS as u32
}

/// Returns the slowest append while another thread repeatedly deletes all segments. Records expire immediately, so the
/// active segment is deleted too.
fn slowest_append(dir: &Path, name: &str, delete: bool) -> Duration {
    let log = log(dir, name, config());
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let appends = scope.spawn(|| {
            let mut slowest = Duration::ZERO;
            let mut sequence = 0;
            while !is_done.load(Ordering::Relaxed) {
                let start = Instant::now();
                append(&log, Some(1), sequence, OLD_MS);
                slowest = slowest.max(start.elapsed());
                sequence += 1;
                // Leave a gap, so that retention can act before the next append invalidates its decision.
                thread::sleep(Duration::from_micros(500));
            }
            slowest
        });
        let mut deleted = 0;
        while deleted < ROUNDS {
            match delete {
                true => {
                    deleted += retention::delete_old_segments(&log, NOW_MS)
                        .expect("deletion failed")
                        .min(1)
                }
                false => {
                    thread::sleep(Duration::from_millis(2));
                    deleted += 1;
                }
            }
        }
        is_done.store(true, Ordering::Relaxed);
        appends.join().expect("the append thread panicked")
    })
}
