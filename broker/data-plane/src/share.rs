//! Share groups (KIP-932): queue semantics on topics. Members acquire and acknowledge individual records, and
//! unprocessed records are redelivered.
//!
//! - [`leader`]: a share partition at its leader, with the log and waiting fetches; [`leaders`]: all of them
//! - [`dead_letters`]: DLQ writes for archived records
//! - [`persister`]: the client of the share coordinator, which stores the state in `__share_group_state`
//! - [`failing`]: reports partitions whose records keep failing to the group coordinator
//! - [`deletion`]: deletes a group's state for a topic
//! - [`end_offsets`]: high watermarks for lag
//!
//! The delivery state machine, share sessions and the share coordinator are in [`broker_coordinator::share`].
//! Membership and assignment are in [`broker_coordinator::group`].

pub mod compaction;
pub mod context;
pub(crate) mod dead_letters;
pub mod deletion;
pub mod end_offsets;
pub(crate) mod failing;
pub(crate) mod leader;
pub(crate) mod leaders;
pub mod persister;

pub use leaders::ShareManager;
