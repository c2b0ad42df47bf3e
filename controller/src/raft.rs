//! The raft node: consensus from the `raft` crate (`RawNode`, which does no I/O), its store, and the thread that drives
//! both.
//!
//! - [`store`]: the trait for a node's durable state, implemented by [`sled_store`] and [`mem_store`].
//! - [`node`]: proposals, replay and snapshots. It has no threads or clock, so tests can run several nodes at once.
//! - `replay`: applies committed entries to an image.
//! - [`driver`]: the thread around a node, with its queue, clock and snapshot writer.
//! - `conf_change`: converts the membership to raft's configuration types.
//! - [`message`]: the messages between nodes.
//! - [`inspect`]: reads the metadata of a stopped node, for read-only commands.
//! - `recovery`: rejoins the quorum after a restore from a backup.
//! - [`unsafe_recovery`]: continues with one voter after the majority is permanently lost.

mod access_propagation;
mod assertions;
mod barriers;
mod conf_change;
mod contacts;
pub mod driver;
mod failover;
pub mod inspect;
mod keepalive;
mod liveness;
pub mod mem_store;
mod members;
pub mod message;
pub mod node;
mod node_error;
mod propose;
mod recovery;
pub(crate) mod replay;
pub mod sled_store;
pub mod snapshot;
pub(crate) mod start;
mod status;
pub mod store;
pub mod unsafe_recovery;

#[cfg(test)]
mod tests;
