//! An application that runs in a thread, and can be restarted against another cluster.
//!
//! A producer writes the records `NAME NUMBER` to the partitions in turn. All applications keep a journal of their
//! records, which outlives a restart.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use tests::cluster::wait_until;
use tests::registry::Registry;

use super::clients;

pub(super) const PARTITIONS: usize = 2;

/// The addresses that an application is configured with.
#[derive(Clone)]
pub(super) struct Endpoints {
    pub(super) bootstrap: String,
    pub(super) registry: Registry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Producer,
    /// It pauses for longer than the silence that a promotion waits for, and repeats a record that was rejected.
    SlowProducer,
    /// It looks up the ID of its schema, and does not register it.
    SchemaProducer,
    /// A group with this `group.protocol`. It resolves the schema IDs that it finds.
    Group(&'static str),
    ShareGroup,
    /// It copies its topic to this one, and commits its offsets in the same transactions.
    ExactlyOnce(&'static str),
}

/// The state that an application shares with its thread.
pub(super) struct Shared {
    /// It is also the group ID and the transactional ID.
    pub(super) name: &'static str,
    pub(super) topic: &'static str,
    /// The number of writes that a broker has rejected.
    pub(super) rejections: AtomicUsize,
    /// The records that were acknowledged to a producer, or that a consumer has processed.
    journal: Mutex<Vec<String>>,
    is_running: AtomicBool,
}

impl Shared {
    pub(super) fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Relaxed)
    }

    pub(super) fn note(&self, record: String) {
        self.journal.lock().unwrap().push(record);
    }

    pub(super) fn count(&self) -> usize {
        self.journal.lock().unwrap().len()
    }
}

/// The numbers of records in their order, by producer and by the parity that selects the partition.
pub(super) type Sequences = BTreeMap<(String, usize), Vec<usize>>;

pub(super) struct Application {
    pub(super) kind: Kind,
    pub(super) shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Application {
    pub(super) fn new(name: &'static str, kind: Kind, topic: &'static str) -> Self {
        let shared = Shared {
            name,
            topic,
            rejections: AtomicUsize::new(0),
            journal: Mutex::default(),
            is_running: AtomicBool::new(false),
        };
        Self { kind, shared: Arc::new(shared), thread: None }
    }

    pub(super) fn is_producer(&self) -> bool {
        matches!(self.kind, Kind::Producer | Kind::SlowProducer | Kind::SchemaProducer)
    }

    pub(super) fn start(&mut self, endpoints: &Endpoints) {
        assert!(!self.shared.is_running.swap(true, Ordering::Relaxed));
        let kind = self.kind;
        let shared = self.shared.clone();
        let endpoints = endpoints.clone();
        let run = move || clients::run(kind, &shared, &endpoints);
        let thread = std::thread::Builder::new().name(self.shared.name.to_owned()).spawn(run);
        self.thread = Some(thread.unwrap());
    }

    /// Asks the application to complete its current write or commit, and to leave its group.
    pub(super) fn request_stop(&self) {
        self.shared.is_running.store(false, Ordering::Relaxed);
        self.thread.iter().for_each(|handle| handle.thread().unpark());
    }

    pub(super) fn stop(&mut self) {
        self.request_stop();
        assert!(self.thread.take().unwrap().join().is_ok(), "{} has failed", self.shared.name);
    }

    /// Waits for a condition, and fails at once if the application does.
    pub(super) fn wait_until(&self, condition: &str, is_met: impl Fn(&Self) -> bool) {
        let name = self.shared.name;
        wait_until(&format!("{name} {condition}"), || {
            assert!(!self.thread.as_ref().unwrap().is_finished(), "{name} has failed");
            is_met(self).then_some(())
        });
    }

    /// Waits until the journal has more than `count` records.
    pub(super) fn wait_for_more_than(&self, count: usize) {
        self.wait_until(&format!("has more than {count} records"), |it| it.shared.count() > count);
    }

    pub(super) fn sequences(&self) -> Sequences {
        let mut sequences = Sequences::new();
        for record in self.shared.journal.lock().unwrap().iter() {
            let (producer, number) = record.split_once(' ').unwrap();
            let number: usize = number.parse().unwrap();
            sequences.entry((producer.to_owned(), number % PARTITIONS)).or_default().push(number);
        }
        sequences
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.request_stop();
    }
}
