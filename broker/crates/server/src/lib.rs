//! The Kafka server: listeners, request handlers, replication, quotas, startup and shutdown.
//!
//! A request passes through [`connection`], [`dispatch`] and one of the [`handlers`]. [`api`] is the table of served APIs.
//! [`broker`] holds the components that handlers use, and [`run`] starts and stops them.
//!
//! - A malformed, oversized or unknown request costs a bounded amount of memory. It can close its connection, but it never
//!   ends the process.
//! - Handlers learn about the cluster only from the metadata image.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod api;
pub mod auto_topics;
pub mod broker;
pub mod connection;
pub mod connectivity;
pub mod connectivity_monitor;
pub mod dispatch;
pub mod error_mapping;
pub mod group_tasks;
pub mod handlers;
pub mod import;
pub mod inter_broker;
pub mod isolation;
pub mod metrics;
pub mod net;
pub mod node;
pub mod producer_ids;
pub mod quorum;
pub mod quota;
pub mod replication;
pub mod response;
pub mod run;
pub mod share;
pub mod telemetry;
pub mod transaction;
