//! The raft node: consensus from the `raft` crate (`RawNode`, which does no I/O), its store, and the
//! thread that drives both.
//!
//! - [`store`]: what a node must keep, as a trait; [`sled_store`] on disk, [`mem_store`] in memory.
//! - [`node`]: proposals, replay, snapshots; everything but threads and time, so that tests drive
//!   several nodes in one thread.
//! - [`driver`]: the thread around a node, with its queue, clock and snapshot writer.
//! - `conf_change`: who takes part, in raft's words.
//! - [`message`]: what goes from node to node.
//! - [`look`]: what a stopped node knows, for commands that change nothing.
//! - `recovery`: how a voter rejoins after it was restored from a backup.
//! - [`survivor`]: how one voter goes on when most are gone for good.

mod conf_change;
mod contacts;
pub mod driver;
mod failover;
mod liveness;
pub mod look;
pub mod mem_store;
mod members;
pub mod message;
pub mod node;
mod node_error;
mod propose;
mod recovery;
pub mod sled_store;
pub mod snapshot;
mod spreading;
pub(crate) mod start;
mod status;
pub mod store;
pub mod survivor;

#[cfg(test)]
mod tests;
