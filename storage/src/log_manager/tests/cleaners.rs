//! Tests of reconfiguring the cleaner threads.

use super::*;
use crate::{CleanerClock, CleanerConfig};

/// Sends a message whenever a cleaner thread searches for a log to compact.
struct Clock(mpsc::Sender<()>);

impl CleanerClock for Clock {
    fn wall_ms(&self) -> i64 {
        // The receiver may have been dropped.
        let _ = self.0.send(());
        0
    }

    fn monotonic_ms(&self) -> i64 {
        0
    }
}

/// Applies `config` and returns a channel with one message per search.
fn configure(manager: &Arc<LogManager>, config: &CleanerConfig) -> mpsc::Receiver<()> {
    let (sender, looks) = mpsc::channel();
    manager.reconfigure_cleaner(&|| config.clone(), Arc::new(Clock(sender))).unwrap();
    looks
}

#[test]
fn an_idle_cleaner_waits_as_long_as_configured() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let patient = CleanerConfig { backoff_ms: 3_600_000, ..CleanerConfig::default() };
    let looks = configure(&manager, &patient);
    looks.recv().unwrap();
    let eager = configure(&manager, &CleanerConfig { backoff_ms: 1, ..patient });
    assert_eq!(looks.try_iter().count(), 0, "the first thread must stop after one search");
    for _ in 0..10 {
        eager.recv().unwrap();
    }
}

/// A config that leaves no memory for the offset map stops compaction, but its other values still apply.
#[test]
fn cleaners_without_memory_do_not_run_but_know_their_settings() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let useless =
        CleanerConfig { io_buffer_load_factor: 0.0, backoff_ms: 7, ..CleanerConfig::default() };
    let looks = configure(&manager, &useless);
    assert_eq!(manager.cleaner_config(), useless);
    assert!(looks.recv().is_err(), "no cleaner thread may run");
}
