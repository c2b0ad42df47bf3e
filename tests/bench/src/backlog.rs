//! A backlog of about 1 GB on one node, and the consumer that catches up on it as fast as it can. This needs Linux.

use std::path::Path;
use std::process::Command;

use tests::client::Client;
use tests::load::catch_up::CatchUp;
use tests::load::produce::{self, Load};
use tests::load::topic;
use tests::tool::output_of;

const TOPIC: &str = "backlog";

/// The batches have the default `batch.size`.
const BATCHES: usize = 60_000;
const BATCH_RECORDS: usize = 16;
const RECORD_BYTES: usize = 1_000;

/// The total size of the values.
pub const BYTES: usize = BATCHES * BATCH_RECORDS * RECORD_BYTES;

/// Creates the topic and writes the backlog.
pub fn write(address: &str, partitions: usize) {
    topic::create(address, TOPIC, partitions as i32);
    let load = Load {
        connections: 1,
        in_flight: 16,
        partitions,
        record_size: RECORD_BYTES,
        records: BATCH_RECORDS,
        acks: 1,
        requests: BATCHES,
    };
    let _ = produce::run(address, TOPIC, load);
}

/// Evicts the segments of the backlog from the page cache, except for their dirty pages.
pub fn evict(log_dir: &Path) {
    let mut find = Command::new("find");
    find.arg(log_dir).args(["-path", &format!("*/{TOPIC}-*/*.log"), "-exec"]);
    find.args(["dd", "if={}", "iflag=nocache", "count=0", "status=none", ";"]);
    let _ = output_of(&mut find, "").ok();
}

/// Reads the whole backlog.
pub fn read(address: &str, partitions: usize) {
    let mut consumer = CatchUp::new(Client::connect(address), TOPIC, vec![0; partitions]);
    consumer.read_to((BATCHES * BATCH_RECORDS / partitions) as i64);
}
