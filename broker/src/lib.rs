//! The server: network, dispatch, replication, groups, configuration, command line.
//!
//! Code map, from the socket inwards:
//!
//! | module | is |
//! |---|---|
//! | [`cli`] | the command line, and `barnabas health` |
//! | [`client`] | how this node speaks to the others of its cluster |
//! | [`config`] | the table of keys, typed configuration, dynamic changes |
//! | [`logging`] | log lines on stderr, the phrases that are waited for on stdout |
//! | [`metrics`] | counters, gauges asked for at scrape time |
//! | [`net`] | listeners, connections, frames in and out, limits |
//! | [`dispatch`] | the one table of served APIs, and the wrapper around every request |
//! | [`blocking`] | where long work goes, so that it does not hold up other clients |
//! | [`watchdog`] | abandons tasks that are stuck behind a hung disk |
//! | [`handlers`] | one file for each API |
//! | [`replication`] | the partitions of this broker: appends, reads, waiting |
//! | [`connectivity`] | detection of network faults, and the behaviour of an isolated broker |
//! | [`coordinator`] | what every coordinator is made of: shards, loading, timers |
//! | [`group`] | the group coordinator: groups of all protocols, and committed offsets |
//! | [`share`] | records of share groups: at the leaders of partitions, and the share coordinator |
//! | [`transaction`] | the transaction coordinator |
//! | [`links`] | how coordinators and the leaders of partitions reach each other |
//! | [`http`] | metrics, health and the page, for browsers and scrapers |
//! | [`import`] | taking over the data of a stopped Apache Kafka node |
//! | `internal_topics` | warnings about internal topics with too few replicas |
//! | [`quorum`] | the way to the other nodes of the metadata quorum |
//! | [`run`] | one node from start to stop |
//! | [`security`], [`quota`] | who may do what, and what it costs: asked by the wrapper |
//! | [`fair_cache`] | a bounded cache that principals share fairly |
//! | [`fair_pool`] | per-principal charges that are released on drop |
//! | [`telemetry`] | metrics that clients push |
//! | `java_text` | trimming with Java's semantics, for principal names and config values |
//! | [`pattern`] | expressions that ids are to match, as Kafka reads them |
//! | [`broker`], [`context`] | what every handler is given |
//!
//! Invariants of the crate:
//!
//! - A request that is malformed, too large or unknown costs a bounded amount of memory and ends
//!   its connection at the worst, never the process.
//! - What a handler knows of the cluster, it knows from the metadata image.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

#[cfg(not(target_os = "linux"))]
compile_error!("Barnabas runs on Linux only: it relies on sendfile, pwritev and fcntl locks.");

pub mod admin;
pub mod auto_topics;
pub mod blocking;
pub mod broker;
pub mod callback;
pub mod cli;
pub mod client;
#[cfg(test)]
mod compatibility;
pub mod config;
pub mod connectivity;
pub mod context;
pub mod coordinator;
pub mod dispatch;
pub mod error_mapping;
pub mod fair_cache;
pub mod fair_pool;
pub mod group;
pub mod handlers;
pub mod http;
pub mod import;
mod internal_topics;
mod java_text;
pub mod links;
pub mod logging;
pub mod metrics;
pub mod net;
pub mod pattern;
pub mod producer_ids;
mod protobuf;
pub mod quorum;
pub mod quota;
pub mod replication;
pub mod run;
pub mod security;
pub mod share;
#[cfg(test)]
mod simulation;
pub mod telemetry;
pub mod transaction;
pub mod watchdog;
