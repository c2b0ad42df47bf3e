//! A node: its startup and shutdown, and the handlers of the admin APIs.
//!
//! [`run`] creates the components of a broker and opens its listeners. [`broker_data_plane`] serves the connections.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod features;
mod group_tasks;
mod handlers;
mod limits;
mod quorum_bootstrap;
pub mod run;
#[cfg(test)]
mod tests;
