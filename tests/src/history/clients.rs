//! Runs workloads concurrently, each on its own topic, and records a history of each.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use seeded_rng::SeededRng;

use super::java::Jvm;
use super::session::{Session, Settings, Timeouts};
use super::worker::Worker;
use super::{FaultEvent, History, KEYS, Offsets, Operation, Outcome, Value, edn, librdkafka};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::environment::target;
use crate::process::TEST_TIMEOUT;
use crate::topics::create_topic;

/// The number of threads that execute the random operations of one workload.
pub(super) const WORKERS: u32 = 2;

/// How many of a workload's latest errors a failed wait prints.
const ERRORS_PRINTED: usize = 10;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    Java,
    Librdkafka,
}

/// How the consumers of a workload get their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Binding {
    /// Each consumer assigns itself all partitions, and commits offsets to a group of its own.
    Assign,
    /// The consumers subscribe as one group with the classic protocol.
    ClassicGroup,
    /// The consumers subscribe as one group with the protocol of KIP-848.
    ConsumerGroup,
}

/// A way to use a client library. It is displayed as the name of its topic, such as `java-classic-txn`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload {
    pub library: Library,
    pub binding: Binding,
    pub is_transactional: bool,
}

impl fmt::Display for Workload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let library = match self.library {
            Library::Java => "java",
            Library::Librdkafka => "librdkafka",
        };
        let binding = match self.binding {
            Binding::Assign => "assign",
            Binding::ClassicGroup => "classic",
            Binding::ConsumerGroup => "consumer",
        };
        let mode = if self.is_transactional { "txn" } else { "idempotent" };
        write!(formatter, "{library}-{binding}-{mode}")
    }
}

/// The running workloads. Dropping it stops them and writes their histories, also if the test has failed.
#[derive(Debug)]
pub struct Clients {
    directory: PathBuf,
    origin: Instant,
    recorders: Vec<Arc<Recorder>>,
    workers: Vec<JoinHandle<()>>,
    faults: Vec<FaultEvent>,
}

impl Clients {
    /// Creates a topic for each workload, and starts its clients. The first broker must be running. The histories are
    /// written to `RUN/WORKLOAD/history.edn` in the directory that `BARNABAS_HISTORIES` names, by default
    /// `target/histories`.
    #[must_use]
    pub fn start(
        run: &str,
        cluster: &Cluster,
        workloads: &[Workload],
        numbers: &SeededRng,
    ) -> Self {
        let bootstrap = &cluster.bootstrap();
        let timeouts =
            if cluster.is_kafka() { Timeouts::AFTER_CALL } else { Timeouts::WITHIN_CALL };
        let chosen = std::env::var_os("BARNABAS_HISTORIES").map(PathBuf::from);
        let directory = chosen.unwrap_or_else(|| target().join("histories")).join(run);
        let needs_jvm = workloads.iter().any(|workload| workload.library == Library::Java);
        let jvm = needs_jvm.then(|| Arc::new(Jvm::start()));
        let mut admin = Client::connect(bootstrap.split(',').next().expect("an address"));
        let origin = Instant::now();
        let mut recorders = Vec::new();
        let mut workers = Vec::new();
        let mut seeds = numbers.clone();
        for &workload in workloads {
            let _ = create_topic(&mut admin, &workload.to_string(), KEYS.end, &[]);
            // Kafka can lose a batch that arrives before the leader has created its log (KAFKA-15591).
            librdkafka::wait_for_leaders(bootstrap, &workload.to_string());
            let recorder = Arc::new(Recorder {
                workload,
                bootstrap: bootstrap.to_owned(),
                timeouts,
                jvm: jvm.clone().filter(|_| workload.library == Library::Java),
                origin,
                next_value: AtomicU64::new(0),
                is_stopped: AtomicBool::new(false),
                operations: Mutex::default(),
            });
            for index in 0..WORKERS {
                let recorder = Arc::clone(&recorder);
                let numbers = SeededRng::new(seeds.next_u64());
                workers.push(thread::spawn(move || Worker::new(&recorder, index, numbers).run()));
            }
            recorders.push(recorder);
        }
        Self { directory, origin, recorders, workers, faults: Vec::new() }
    }

    /// Returns the directory of this run's histories.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Adds a fault event to all histories. It began at `invoked` and has just completed.
    pub fn record_fault(&mut self, name: String, node: i32, invoked: Instant) {
        let invoked = invoked - self.origin;
        let completed = self.origin.elapsed();
        self.faults.push(FaultEvent { name, node, invoked, completed });
    }

    /// Waits until every workload has sent a new record to every key, has polled it and has committed its offset.
    ///
    /// # Panics
    /// On timeout. The message has the latest errors of the workload.
    pub fn wait_for_progress(&self) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        let start = |it: &Arc<Recorder>| (it.operations().len(), it.new_value());
        let starts: Vec<(usize, Value)> = self.recorders.iter().map(start).collect();
        for (recorder, (mut checked, value)) in self.recorders.iter().zip(starts) {
            let mut stalled: Vec<_> = KEYS.collect();
            while !stalled.is_empty() {
                let is_late = Instant::now() > deadline;
                assert!(!is_late, "no progress on the keys {stalled:?}: {}", recorder.describe());
                let operations = recorder.operations();
                let successes = operations[checked..].iter().filter(|it| it.error.is_none());
                for record in successes.flat_map(Operation::polled).filter(|it| it.value > value) {
                    stalled.retain(|key| *key != record.key);
                }
                checked = operations.len();
                drop(operations);
                if !stalled.is_empty() {
                    thread::sleep(POLL_INTERVAL);
                }
            }
        }
    }

    /// Stops the load, performs the final reads, and returns the history of each workload.
    ///
    /// # Panics
    /// If a workload cannot write to its topic.
    #[must_use]
    pub fn finish(mut self) -> Vec<(Workload, History)> {
        self.stop();
        self.workers.drain(..).for_each(|worker| worker.join().expect("no worker panics"));
        thread::scope(|scope| {
            for recorder in &self.recorders {
                let reader = Worker::new(recorder, WORKERS, SeededRng::new(0));
                scope.spawn(move || reader.read_to_end(&recorder.last_offsets()));
            }
        });
        self.recorders.iter().map(|recorder| (recorder.workload, recorder.history())).collect()
    }

    fn stop(&self) {
        self.recorders.iter().for_each(|it| it.is_stopped.store(true, Ordering::Relaxed));
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stop();
        for recorder in &self.recorders {
            let directory = self.directory.join(recorder.workload.to_string());
            let text = edn::format(&recorder.history(), &self.faults);
            let written = std::fs::create_dir_all(&directory)
                .and_then(|()| std::fs::write(directory.join("history.edn"), text));
            assert!(written.is_ok() || thread::panicking(), "{directory:?}: {written:?}");
        }
    }
}

/// The state that the threads of one workload share.
#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) workload: Workload,
    bootstrap: String,
    timeouts: Timeouts,
    /// It is `None` for librdkafka.
    jvm: Option<Arc<Jvm>>,
    origin: Instant,
    next_value: AtomicU64,
    is_stopped: AtomicBool,
    operations: Mutex<Vec<Operation>>,
}

impl Recorder {
    /// Starts a client in a group of this workload. `producer` selects one of its transactional IDs.
    pub(super) fn open(&self, group: u32, producer: Option<u32>) -> Session {
        let is_classic = self.workload.binding != Binding::ConsumerGroup;
        let settings = Settings {
            bootstrap: self.bootstrap.clone(),
            topic: self.workload.to_string(),
            group: format!("{}-{group}", self.workload),
            protocol: if is_classic { "classic" } else { "consumer" },
            timeouts: self.timeouts,
            transactional_id: producer.map(|index| format!("{}-{index}", self.workload)),
        };
        Session::start(match &self.jvm {
            Some(jvm) => jvm.open(&settings),
            None => librdkafka::open(&settings),
        })
    }

    pub(super) fn now(&self) -> Duration {
        self.origin.elapsed()
    }

    /// Returns a value that is greater than all earlier ones.
    pub(super) fn new_value(&self) -> Value {
        self.next_value.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Adds an operation that has just completed.
    pub(super) fn complete(&self, operation: Operation) {
        let mut operations = self.operations();
        operations.push(Operation { completed: self.now(), ..operation });
    }

    /// Returns the name of the workload and its latest errors.
    pub(super) fn describe(&self) -> String {
        let operations = self.operations();
        let errors =
            operations.iter().rev().filter_map(|it| Some((it.completed, it.error.as_ref()?)));
        let errors: Vec<_> = errors.take(ERRORS_PRINTED).collect();
        format!("{} at {:?}, whose latest errors are {errors:#?}", self.workload, self.now())
    }

    /// Returns the highest offset of each key that was polled or successfully sent.
    fn last_offsets(&self) -> Offsets {
        let operations = self.operations();
        let successes = operations.iter().filter(|operation| operation.outcome == Outcome::Ok);
        let polled = operations.iter().flat_map(Operation::polled);
        let mut last = Offsets::new();
        for record in successes.flat_map(Operation::acknowledged).chain(polled) {
            let offset = last.entry(record.key).or_default();
            *offset = record.offset.max(*offset);
        }
        last
    }

    fn history(&self) -> History {
        let operations = self.operations().clone();
        History { is_transactional: self.workload.is_transactional, operations }
    }

    fn operations(&self) -> MutexGuard<'_, Vec<Operation>> {
        self.operations.lock().expect("no thread panics while it holds the lock")
    }
}
