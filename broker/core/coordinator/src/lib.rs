//! The group, transaction and share coordinators.
//!
//! Each coordinator is a pure state machine ([`group`], [`transaction`], [`share`]) that [`runtime`] hosts, one shard per
//! partition of its internal topic. [`lag`] finds the causes of consumer lag.
//!
//! This crate opens no sockets and no files.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod group;
pub mod lag;
pub mod runtime;
pub mod share;
pub mod transaction;
