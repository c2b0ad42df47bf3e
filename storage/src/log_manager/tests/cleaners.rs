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
    let (sender, searches) = mpsc::channel();
    manager.start_cleaner(&|| config.clone(), Arc::new(Clock(sender))).unwrap();
    searches
}

#[test]
fn idle_cleaner_waits_for_configured_backoff() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let slow = CleanerConfig { backoff_ms: 3_600_000, ..CleanerConfig::default() };
    let searches = configure(&manager, &slow);
    searches.recv().unwrap();
    let fast = configure(&manager, &CleanerConfig { backoff_ms: 1, ..slow });
    assert_eq!(searches.try_iter().count(), 0, "the first thread must stop after one search");
    for _ in 0..10 {
        fast.recv().unwrap();
    }
}

/// A config that leaves no memory for the offset map stops compaction, but its other values still apply.
#[test]
fn unusable_offset_map_stops_threads_but_applies_config() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let useless =
        CleanerConfig { io_buffer_load_factor: 0.0, backoff_ms: 7, ..CleanerConfig::default() };
    let searches = configure(&manager, &useless);
    assert_eq!(manager.cleaner_config(), useless);
    assert!(searches.recv().is_err(), "no cleaner thread may run");
}
