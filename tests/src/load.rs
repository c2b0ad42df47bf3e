//! A load generator that pipelines prebuilt frames and checks every response.
//!
//! It hand-encodes the few old versions that it needs (Produce 7, Fetch 4 and 7, CreateTopics 2). That makes it
//! cheap, independent of the broker's code and usable against any Kafka broker. The benchmarks build on it.

pub mod batches;
pub mod catch_up;
pub mod fetch;
pub mod latency;
pub mod measure;
pub mod produce;
pub mod session;
pub mod stream;
pub mod topic;
pub mod wire;
