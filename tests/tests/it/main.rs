//! All end-to-end tests, in one binary.
//!
//! `differential.rs` runs a scenario on Barnabas and Apache Kafka and compares the results. The other modules contain
//! the scenarios.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "tests")]

mod api;
mod clients;
mod clock_errors;
mod cluster;
mod codec_cross_check;
mod commands;
mod compaction;
mod compose_files;
mod crash;
mod decoding;
mod default_log_dir;
mod delayed_operations;
mod descriptors;
mod dev;
mod differential;
mod directories;
mod directory_moves;
mod ecosystem;
mod effects;
mod exactly_once;
mod examples;
mod files;
mod hostile;
mod idempotence;
mod import;
mod mirror;
mod new_partitions;
mod portable;
mod publishing;
mod records;
mod recovery;
mod registry;
mod rewriting;
mod rollback;
mod schedule;
mod security;
mod share_groups;
mod slow_appends;
mod slow_readers;
mod startup;
mod static_members;
mod suites;
mod systemd;
mod tiered;
mod topic_policies;
mod transactions;
mod upgrade;
mod walkthroughs;
mod web_console;
mod workloads;
