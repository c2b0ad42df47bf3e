//! The partitions of this broker: who leads them, what was appended, who waits for more.
//!
//! | module | is |
//! |---|---|
//! | [`partition`] | one replica: its log, its leadership, its waiters |
//! | [`replica_manager`] | all replicas of this broker, kept by the metadata's deltas |
//! | [`leader`], [`follower`] | what each side of replication decides, without I/O |
//! | [`isr_reason`] | why the ISR is to change, in words |
//! | `changes` | says why a leader or an ISR has changed |
//! | [`isr_changes`] | asks the controller for another ISR |
//! | [`log_reports`] | reports the logs of leaderless partitions for unclean recovery |
//! | [`fetcher`] | fetches from the leaders of other partitions |
//! | [`handover`] | gives away what this broker leads, before it stops |
//! | [`deletion`] | a DeleteRecords that waits until followers have deleted too |
//! | [`directory_assignments`] | tells the controller where each replica lies |
//! | [`throttle`] | replication quotas |
//! | [`waiters`] | fetches that wait for data |
//! | [`produce_wait`] | a produce that waits until its records are committed |
//! | [`fetch_session`] | incremental fetch sessions (KIP-227) |
//! | [`coordinator_log`] | the partitions of an internal topic, for its coordinator |
//!
//! With one replica the high watermark is the log's end, except that it stops at the first `acks=all`
//! batch that is not synced yet.

mod changes;
pub mod coordinator_log;
pub mod deletion;
pub mod directory_assignments;
pub mod fetch_session;
pub mod fetcher;
pub mod follower;
pub mod handover;
pub mod isr_changes;
pub mod isr_reason;
pub mod leader;
pub mod log_reports;
pub mod partition;
pub mod produce_wait;
pub mod replica_manager;
#[cfg(test)]
mod tests;
pub mod throttle;
pub mod waiters;

pub use partition::{Leadership, Partition};
pub use replica_manager::{Lookup, ReplicaManager};
