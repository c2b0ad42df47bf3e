//! The path of a request, and the handlers of the APIs that producers, consumers and other nodes call continuously.
//!
//! A request passes through [`connection`], [`dispatch`] and one of the [`handlers`]. [`api`] is the table of served APIs,
//! and [`broker`] holds the components that handlers use. `broker-server` starts and stops them, and adds the handlers of
//! the admin APIs. The release profile optimizes this crate but not that one, so code that runs rarely belongs there.
//! The tests that need a running node are there too, in `src/tests`.
//!
//! - A malformed, oversized or unknown request costs a bounded amount of memory. It can close its connection, but it never
//!   ends the process.
//! - Handlers learn about the cluster only from the metadata image.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod api;
mod append_turns;
pub mod auto_topics;
pub mod broker;
mod cold_reads;
pub mod connection;
mod consumer_read;
mod controller_authorizer;
pub mod coordinator_log;
pub mod dispatch;
pub mod fault_rules;
pub mod handlers;
pub mod isolation;
pub mod lag;
pub mod net;
pub mod readiness;
pub mod response;
pub mod share;
pub mod tasks;
pub mod transaction;

pub use self::connection::acceptor::connect_as;
pub use self::net::console::SessionStore;
