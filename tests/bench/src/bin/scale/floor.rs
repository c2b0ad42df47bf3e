//! The time that the file system needs for the first write to many partitions, without a broker.

use std::{fs, thread};

use crate::timed;

/// The sizes of `partition.metadata` and of the first batch.
const FILES: [(&str, &[u8]); 2] =
    [("partition.metadata", &[1; 43]), ("00000000000000000000.log", &[1; 170])];

/// Creates the directories of `replicas` logs on each of `brokers` threads, and writes them to the disk.
pub(crate) fn measure(brokers: usize, replicas: usize) {
    let root = tempfile::tempdir().expect("TMPDIR is writable");
    let create = |broker: usize| {
        for partition in 0..replicas {
            let dir = root.path().join(format!("{broker}/topic-{partition}"));
            fs::create_dir_all(&dir).expect("TMPDIR has space");
            for (name, bytes) in FILES {
                fs::write(dir.join(name), bytes).expect("TMPDIR has space");
            }
        }
    };
    rustix::fs::sync();
    timed("Creating the files", || {
        thread::scope(|scope| {
            for broker in 0..brokers {
                scope.spawn(move || create(broker));
            }
        });
    });
    timed("Writing them to the disk", rustix::fs::sync);
}
