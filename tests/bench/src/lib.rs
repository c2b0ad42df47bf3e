//! The workloads and measurements that the benchmarks in `src/bin` share.
//!
//! They build on the harness and the load generator of the end-to-end tests. [`clients`] and [`workload`] use real client
//! libraries instead of that generator.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "a benchmark stops at its first error")]

pub mod backlog;
pub mod chart;
pub mod clients;
pub mod compaction;
pub mod figures;
pub mod timeline;
pub mod transactions;
pub mod workload;
