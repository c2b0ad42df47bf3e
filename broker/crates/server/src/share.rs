//! Share groups (KIP-932): queues over topics. Members of a group get single records, say what became of each, and
//! what one has not done another gets.
//!
//! - [`partition`]: a partition as one group uses it, pure: all that is decided about records
//! - [`leader`]: the same at the partition's leader, with its log and those who wait; [`leaders`]: all of them
//! - [`leader_memory`]: the limit on the share partitions that clients can load
//! - [`dead_letters`]: what becomes of records that a group has given up; [`lost`]: how many these are
//! - [`session`]: who fetches what; the requests are in `handlers/share_fetch.rs` and `share_acknowledge.rs`
//! - [`coordinator`]: where groups are, kept in `__share_group_state`; [`persister`]: the way there
//! - [`deletion`]: deletes a group's state for a topic
//! - [`runs`], [`state`], [`key`]: what all of them speak of; [`ends`]: where partitions end
//!
//! Who is a member, and of which partitions, is the group coordinator's: [`crate::group`].

pub mod compaction;
pub mod context;
pub mod dead_letters;
pub mod deletion;
pub mod ends;
pub mod leader;
pub mod leader_memory;
pub mod leaders;
pub mod lost;
pub mod persister;
pub mod produce;
pub mod session;
#[cfg(test)]
mod tests;

pub use leaders::Shares;
