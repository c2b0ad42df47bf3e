//! Small building blocks that all crates of the broker use: logging, Prometheus metrics, time, principals and bounded
//! caches.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod address;
pub mod backoff;
pub mod blocking;
pub mod bounded_file;
pub mod broker_epoch;
pub mod callback;
mod cgroup;
pub mod client_load;
pub mod clock;
pub mod extensions;
pub mod fair_cache;
pub mod fair_pool;
pub mod fair_semaphore;
pub mod fair_share;
pub mod internal_topics;
pub mod java_text;
pub mod json;
pub mod load_history;
pub mod logging;
pub mod memory;
pub mod names;
pub mod pattern;
pub mod per_owner;
pub mod principal;
pub mod prometheus;
pub mod protobuf;
pub mod rlimit;
pub mod salt;
pub mod sasl_mechanism;
pub mod scram;
pub mod sharded;
pub mod shared_timer;
pub mod shell;
pub mod sort;
pub mod systemd;
pub mod task;
pub mod terminal;
pub mod test_seeds;
pub mod text_file;
pub mod units;
pub mod watchdog;
