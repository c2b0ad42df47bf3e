//! Appends a record to a temporary partition log, fsyncs it and reads it back:
//! `cargo run -p storage --example append_and_read`.
#![allow(clippy::print_stdout, reason = "an example prints its result")]

#[path = "support/log.rs"]
mod support;

use std::error::Error;

use protocol_codec::records::{BatchBuilder, ValidatedBatch, split_batches};
use protocol_codec::{LeaderEpoch, Offset};
use storage::{LogConfig, RequiredAcks};

/// The crate reads no clock, so the caller passes the time.
const NOW_MS: i64 = 1_700_000_000_000;
const READ_BYTES_MAX: usize = 1 << 20;

fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let log = support::log(directory.path(), "letters", LogConfig::default());

    let mut builder = BatchBuilder::new();
    builder.append(NOW_MS, Some(b"Klamm"), Some(b"Dear Mr. Land Surveyor,"), &[])?;
    let batch = ValidatedBatch::internal(&builder.build()?)?;
    log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, NOW_MS)?;
    let _durable = log.flush()?;

    // A read returns file regions, which the broker can send without copying them.
    let slices = log.read(Offset(0), READ_BYTES_MAX, Offset::MAX, true)?;
    for batch in split_batches(slices.to_bytes()?) {
        for record in batch?.view().records().ok_or("the batch is compressed")? {
            println!("{}", String::from_utf8_lossy(record?.value.unwrap_or_default()));
        }
    }
    Ok(())
}
