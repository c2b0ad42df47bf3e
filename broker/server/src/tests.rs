//! The tests of this and lower crates that need a running node.

mod client;
mod coordinator_log;
mod dispatch;
mod net;
mod pending;
mod replication;
mod share;
mod transaction;
