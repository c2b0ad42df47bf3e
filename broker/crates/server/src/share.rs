//! Share groups (KIP-932): queue semantics on topics. Members acquire and acknowledge individual records, and
//! unprocessed records are redelivered.
//!
//! - [`partition`]: the pure delivery state machine of one share partition
//! - [`leader`]: a share partition at its leader, with the log and waiting fetches; [`leaders`]: all of them
//! - [`leader_memory`]: the limit on the share partitions that clients can load
//! - [`dead_letters`]: DLQ writes for archived records; [`archive_metrics`]: their metrics
//! - [`session`]: share sessions, used by `handlers/share_fetch.rs` and `share_acknowledge.rs`
//! - [`coordinator`]: stores the state in `__share_group_state`; [`persister`]: its client
//! - [`deletion`]: deletes a group's state for a topic
//! - [`offset_ranges`], [`state`], [`key`]: shared types; [`end_offsets`]: high watermarks for lag
//!
//! The group coordinator manages membership and assignment; see [`crate::group`].

pub mod archive_metrics;
pub mod compaction;
pub mod context;
pub mod dead_letters;
pub mod deletion;
pub mod end_offsets;
pub mod leader;
pub mod leader_memory;
pub mod leaders;
pub mod persister;
pub mod produce;
pub mod session;
#[cfg(test)]
mod tests;

pub use leaders::ShareManager;
