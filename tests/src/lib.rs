//! The harness for black-box tests: Barnabas processes, Apache Kafka for comparison, Kafka's command line tools and a
//! raw wire client.
//!
//! Only `bucket` and `cleaning` use the broker's internals. Everything else starts the binary as a user would, and
//! observes its ports, files and exit codes. Each process gets its own port and temporary directory, and is killed when
//! its handle is dropped.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "a broken harness must fail its test")]

pub mod barnabas;
pub mod browser;
pub mod bucket;
pub mod cgroup;
pub mod cleaning;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod configs;
pub mod connect;
pub mod coordinator;
pub mod copier;
pub mod dedicated;
pub mod disk;
pub mod environment;
pub mod files;
pub mod history;
pub mod java;
pub mod kafka;
pub mod kdc;
mod listener;
pub mod load;
pub mod member;
pub mod metrics;
pub mod mirror;
pub mod moving;
pub mod network;
pub mod numbered;
pub mod ports;
mod preload;
pub mod process;
pub mod proxy;
pub mod reassignment;
pub mod registry;
pub mod relay;
pub mod replica;
pub mod runbook;
pub mod schedule;
pub mod secured;
pub mod share_member;
pub mod slow_s3;
pub mod stalls;
pub mod store_proxy;
pub mod stub_broker;
pub mod tool;
pub mod topics;
pub mod transactions;
pub mod word_count;
