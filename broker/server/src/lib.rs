//! The Kafka server: listeners, request handlers, startup and shutdown.
//!
//! A request passes through [`connection`], [`dispatch`] and one of the [`handlers`]. [`api`] is the table of served APIs.
//! [`broker`] holds the components that handlers use, and [`run`] starts and stops them.
//!
//! - A malformed, oversized or unknown request costs a bounded amount of memory. It can close its connection, but it never
//!   ends the process.
//! - Handlers learn about the cluster only from the metadata image.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod api;
mod auto_topics;
pub mod broker;
#[cfg(test)]
mod client_tests;
pub mod connection;
mod consumer_read;
mod controller_authorizer;
mod coordinator_log;
mod dispatch;
pub mod fault_rules;
mod group_tasks;
mod handlers;
mod isolation;
mod lag;
mod limits;
mod net;
mod quorum_bootstrap;
pub mod readiness;
#[cfg(test)]
mod replication_tests;
mod response;
pub mod run;
mod share;
mod transaction;

pub use self::connection::acceptor::connect_as;
pub use self::net::console::SessionStore;
