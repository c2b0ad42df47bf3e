//! Producers and one consumer of a real client library, by default with default configs.
//!
//! The producers write values of [`VALUE_BYTES`] with distinct keys. The consumer is assigned all partitions and
//! commits no offsets. Every method panics if a record is rejected, or if the count or the sum of the consumed keys is
//! wrong.

mod java;
mod librdkafka;

use std::time::Duration;

pub use self::java::JavaClients;
pub use self::librdkafka::LibrdkafkaClients;

/// The size of each record's value.
pub const VALUE_BYTES: usize = 1024;

/// The number of equal parts of a run that have their own p99.
pub const INTERVALS: usize = 60;

/// The result of [`Clients::run`].
#[derive(Clone, Copy, Debug)]
pub struct Produced {
    pub records: u64,
    /// The time until the last acknowledgement.
    pub seconds: f64,
    /// The median time from a record's scheduled send to its acknowledgement.
    pub p50_ms: f64,
    /// The 99th percentile of that time.
    pub p99_ms: f64,
    /// The 99.9th percentile of that time.
    pub p999_ms: f64,
    /// The maximum of that time.
    pub max_ms: f64,
    /// The 99th percentile of the records that were due in each part of the run. Only the Java clients measure it.
    pub p99_ms_over_time: Option<[f64; INTERVALS]>,
    /// The median and the 99th percentile of the time from the scheduled send until the consumer has the record. Only
    /// the Java clients measure them.
    pub end_to_end_ms: Option<[f64; 2]>,
}

/// Producers and a consumer, which can be used for several topics in turn.
pub trait Clients {
    /// Connects to an empty topic. It also writes and reads one record in each partition, so that the files exist.
    fn connect(&mut self, bootstrap: &str, topic: &str, partitions: usize);

    /// Produces for `duration`, and waits until every record is acknowledged and consumed. Without a rate, the producer
    /// sends as fast as it can.
    fn run(&mut self, duration: Duration, records_per_second: Option<u32>) -> Produced;

    /// Closes the connections.
    fn disconnect(&mut self);

    /// Returns the ID of the process that runs the clients.
    fn pid(&self) -> u32;
}
