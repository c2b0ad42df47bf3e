//! Tests of the cleaner's read size.

use std::cell::Cell;

use super::*;
use crate::CleanerConfig;
use crate::cleaner::{log_summary, thread_limits};

/// Two threads share the buffer, and each uses half of its share for reading.
#[test]
fn read_size_follows_io_buffer_size() {
    let disk = TestDisk::with(|config| {
        config.cleanup_policy = crate::CleanupPolicy { delete: false, compact: true };
    });
    let log = disk.create();
    for _ in 0..20 {
        put(&log, BatchBuilder::new(), &[("key", Some(&"x".repeat(10_000)))]);
    }
    log.roll().unwrap();
    log.flush().unwrap();
    for io_buffer_size in [64 << 10, 256 << 10] {
        let limits =
            thread_limits(&CleanerConfig { threads: 2, io_buffer_size, ..Default::default() });
        let range = cleanable(&log_summary::cleaner_summary(&log, 10_000).unwrap(), 10_000);
        let first_read = Cell::new(0);
        let pace = |bytes| {
            first_read.set(bytes);
            false
        };
        let cleaning = CompactionRun {
            log: &log,
            range,
            limits: &limits,
            now: 10_000.into(),
            throttle: &pace,
            before_replacing: &|_| true,
        };
        assert!(matches!(cleaning.run(), Err(CleanError::Aborted)));
        assert_eq!(first_read.get(), io_buffer_size as u64 / 4);
    }
}
