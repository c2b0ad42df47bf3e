//! Measures the rate at which a minimal program makes the batches of default producers durable in `TMPDIR`.
//!
//!     cargo run --release -p bench --bin disk_limit [SECONDS [FSYNC_DELAY_MS [LOAD]]]
//!
//! The program has as many batches in flight as the producers, and replaces them as soon as they are durable. It has no
//! network, checksums or clients, so the best method of a row is an upper bound for one node. `LOAD` selects the rows
//! whose names contain it.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints its results")]

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use seeded_rng::SeededRng;

/// The batches that producers have in flight.
struct Load {
    name: &'static str,
    partitions: usize,
    batch_bytes: usize,
    batches: usize,
}

/// The size of 15 keyed records of 1 KiB, which fill the Java producer's `batch.size`.
const JAVA_BATCH_BYTES: usize = 15_676;

/// A Java producer has five requests in flight. Each has one batch per partition, up to `max.request.size`.
const fn java(name: &'static str, partitions: usize, producers: usize) -> Load {
    let batches_max = (1 << 20) / JAVA_BATCH_BYTES;
    let per_request = if partitions < batches_max { partitions } else { batches_max };
    Load { name, partitions, batch_bytes: JAVA_BATCH_BYTES, batches: 5 * producers * per_request }
}

/// librdkafka queues 100,000 records, and sends them in batches of 1 MB.
const fn librdkafka(name: &'static str, partitions: usize) -> Load {
    Load { name, partitions, batch_bytes: 1_000_000, batches: 100 }
}

const LOADS: [Load; 7] = [
    java("Java, 1 partition", 1, 1),
    java("Java, 12 partitions", 12, 1),
    java("Java, 100 partitions", 100, 1),
    java("Java, 1,000 partitions", 1000, 1),
    java("8 Java producers, 12 partitions", 12, 8),
    librdkafka("librdkafka, 1 partition", 1),
    librdkafka("librdkafka, 12 partitions", 12),
];

/// The batches in flight form one commit, or five that overlap.
const CONCURRENT_COMMITS: [usize; 2] = [1, 5];
/// The threads that fsync the segments of one commit.
const SYNC_THREADS_MAX: usize = 16;
/// A journal is a ring of at least this size, which is written once before the measurement.
const JOURNAL_BYTES_MIN: usize = 8 << 20;
/// With a journal, a segment is fsynced in the background after it has grown by this size.
const FLUSH_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy)]
enum Method {
    /// Fsyncs the segments.
    Segments,
    /// Fsyncs a copy of the batches in one file, and the segments in the background.
    Journal,
}

/// The parameters of one measurement.
struct Trial<'a> {
    load: &'a Load,
    commits: usize,
    duration: Duration,
    fsync_delay: Duration,
}

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    let mut time = |default: f64, unit: f64| {
        let number = words.next().map_or(Some(default), |word| word.parse().ok())?;
        Duration::try_from_secs_f64(number * unit).ok()
    };
    let (Some(duration), Some(fsync_delay)) = (time(3.0, 1.0), time(0.0, 1e-3)) else {
        println!("Usage: disk_limit [SECONDS [FSYNC_DELAY_MS [LOAD]]]");
        return ExitCode::FAILURE;
    };
    let filter = words.next().unwrap_or_default();
    println!("| MB/s | Segments | Segments, overlapping | Journal | Journal, overlapping |");
    println!("|---|---|---|---|---|");
    for load in LOADS.iter().filter(|load| load.name.contains(&filter)) {
        print!("| {} |", load.name);
        for method in [Method::Segments, Method::Journal] {
            for commits in CONCURRENT_COMMITS {
                print!(" {:.0} |", Trial { load, commits, duration, fsync_delay }.run(method));
            }
        }
        println!();
    }
    ExitCode::SUCCESS
}

impl Trial<'_> {
    /// Returns the MB/s, including the time to write the remaining dirty pages.
    fn run(&self, method: Method) -> f64 {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let create = |number: usize| {
            let path = directory.path().join(format!("{number}.log"));
            File::options().append(true).create(true).open(path).expect("a new segment")
        };
        let segments: Vec<File> = (0..self.load.partitions).map(create).collect();
        let started = match method {
            Method::Segments => self.sync_segments(&segments),
            Method::Journal => self.sync_journals(&segments, directory.path()),
        };
        rustix::fs::sync();
        segments.iter().map(size).sum::<u64>() as f64 / 1e6 / started.elapsed().as_secs_f64()
    }

    /// Returns the start of the measurement.
    fn sync_segments(&self, segments: &[File]) -> Instant {
        let batch = &random_bytes(self.load.batch_bytes);
        let threads = segments.len().min(SYNC_THREADS_MAX);
        let batches = (self.load.batches / self.commits / threads).max(1);
        let started = start();
        thread::scope(|scope| {
            for first in (0..threads).cycle().take(threads * self.commits) {
                let own = segments.iter().skip(first).step_by(threads);
                let written = own.len().min(batches);
                let mut own = own.cycle();
                scope.spawn(move || {
                    while started.elapsed() < self.duration {
                        let unsynced = own.clone().take(written);
                        own.by_ref().take(batches).for_each(|segment| append(segment, batch));
                        unsynced.for_each(|segment| self.fsync(segment));
                    }
                });
            }
        });
        started
    }

    /// Returns the start of the measurement.
    fn sync_journals(&self, segments: &[File], directory: &Path) -> Instant {
        let batch = &random_bytes(self.load.batch_bytes);
        let batches = self.load.batches / self.commits;
        let mut frame = batch.repeat(batches);
        frame.resize(frame.len().next_multiple_of(4096), 0);
        let (frame, frames) = (&frame, JOURNAL_BYTES_MIN.div_ceil(frame.len()));
        let write = |journal: &File, number: usize| {
            let position = (number % frames * frame.len()) as u64;
            journal.write_all_at(frame, position).expect("the journal is writable");
        };
        let create = |number: usize| {
            let path = directory.join(format!("{number}.journal"));
            let journal = File::create(path).expect("a new journal");
            (0..frames).for_each(|number| write(&journal, number));
            journal
        };
        let journals: Vec<File> = (0..self.commits).map(create).collect();
        let started = start();
        thread::scope(|scope| {
            for journal in &journals {
                let mut segments = segments.iter().cycle();
                scope.spawn(move || {
                    for number in (0..usize::MAX).take_while(|_| started.elapsed() < self.duration)
                    {
                        segments.by_ref().take(batches).for_each(|segment| append(segment, batch));
                        write(journal, number);
                        self.fsync(journal);
                    }
                });
            }
            self.flush_in_turn(segments, started);
        });
        started
    }

    fn flush_in_turn(&self, segments: &[File], started: Instant) {
        let mut flushed = vec![0; segments.len()];
        while started.elapsed() < self.duration {
            for (segment, flushed) in segments.iter().zip(&mut flushed) {
                if size(segment) >= *flushed + FLUSH_BYTES {
                    *flushed = size(segment);
                    self.fsync(segment);
                }
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    fn fsync(&self, file: &File) {
        file.sync_data().expect("the fsync succeeds");
        thread::sleep(self.fsync_delay);
    }
}

/// Writes the dirty pages of earlier work, and returns the time.
fn start() -> Instant {
    rustix::fs::sync();
    Instant::now()
}

fn append(mut segment: &File, batch: &[u8]) {
    segment.write_all(batch).expect("the segment is writable");
}

fn size(file: &File) -> u64 {
    file.metadata().expect("the file has metadata").len()
}

fn random_bytes(count: usize) -> Vec<u8> {
    let mut rng = SeededRng::new(1);
    (0..count).map(|_| rng.index(256) as u8).collect()
}
