//! The backlog, and the consumer that catches up on it.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use tests::process::TEST_TIMEOUT;

use super::clients::VALUE;
use super::topics::{BACKLOG, segments};
use super::{CATCH_UP, sleep_until};

/// Records per second that the consumer reads. The rate is fixed, so that all reads put the same load on the cores.
const READ_RATE: u32 = 25_000;

const RECORDS: u32 = READ_RATE * CATCH_UP.as_secs() as u32;

/// The consumer sleeps after this many records, if it is ahead of its schedule.
const RECORDS_PER_STEP: u32 = 100;

/// Writes the backlog and fsyncs it, because only clean pages can be evicted.
pub(super) fn fill(bootstrap: &str, log_dirs: &[PathBuf]) {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("acks", "1")
        .set("batch.size", "262144")
        .set("delivery.report.only.error", "true")
        .set("queue.buffering.max.messages", RECORDS.to_string())
        .create()
        .expect("the producer's configuration is valid");
    for partition in (0..BACKLOG.partitions).cycle().take(RECORDS as usize) {
        let record = BaseRecord::<(), _>::to(BACKLOG.name).partition(partition).payload(&VALUE);
        assert!(producer.send(record).is_ok(), "the producer rejected a record of the backlog");
    }
    producer.flush(TEST_TIMEOUT).expect("failed to write the backlog");
    for_each_segment(log_dirs, |file| file.sync_data().expect("failed to fsync a segment"));
}

/// Loads the backlog into the page cache. Some systems reclaim unused pages even if memory is plentiful.
pub(super) fn load(log_dirs: &[PathBuf]) {
    for_each_segment(log_dirs, |file| {
        let mut reader = BufReader::with_capacity(1 << 20, file);
        io::copy(&mut reader, &mut io::sink()).expect("failed to read a segment");
    });
}

/// Evicts the backlog from the page cache.
#[cfg(target_os = "linux")]
pub(super) fn evict(log_dirs: &[PathBuf]) {
    use rustix::fs::{Advice, fadvise};

    for_each_segment(log_dirs, |file| {
        fadvise(file, 0, None, Advice::DontNeed).expect("failed to evict a segment");
    });
}

#[cfg(not(target_os = "linux"))]
pub(super) fn evict(_log_dirs: &[PathBuf]) {
    panic!("evicting a file from the page cache needs Linux");
}

fn for_each_segment(log_dirs: &[PathBuf], action: impl Fn(&File)) {
    for path in segments(log_dirs, BACKLOG) {
        action(&File::open(path).expect("the backlog is retained"));
    }
}

/// Reads the backlog from its beginning, for [`CATCH_UP`] after `start`. Returns the size of the values in MB.
pub(super) fn catch_up(bootstrap: &str, start: Instant) -> f64 {
    sleep_until(start);
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "catch-up")
        .set("enable.auto.commit", "false")
        // By default, the consumer fetches 64 MB at once, which occupies the cores, and then stops for a second.
        .set("fetch.max.bytes", "1048576")
        .set("queued.max.messages.kbytes", "4096")
        .set("fetch.queue.backoff.ms", "10")
        .create()
        .expect("the consumer's configuration is valid");
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_range(BACKLOG.name, 0, BACKLOG.partitions - 1);
    assignment.set_all_offsets(Offset::Offset(0)).expect("the offset is valid");
    consumer.assign(&assignment).expect("the assignment is valid");
    let mut records = 0;
    while start.elapsed() < CATCH_UP {
        if let Some(Ok(_)) = consumer.poll(Duration::from_millis(100)) {
            records += 1;
            if records % RECORDS_PER_STEP == 0 {
                sleep_until(start + Duration::from_secs(records.into()) / READ_RATE);
            }
        }
    }
    f64::from(records) * VALUE.len() as f64 / 1e6
}
