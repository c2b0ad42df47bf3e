//! The runtime shared by the group, transaction and share coordinators. State is stored as records in the partitions of
//! an internal topic, and the leader of a partition serves its IDs.
//!
//! - [`machine`]: the I/O-free state machine that each coordinator implements
//! - [`shard`]: one state machine with its partition, write batching and commit tracking
//! - [`write_queue`]: the pending writes of a shard
//! - [`coordinator`]: all shards of this broker and the timer task; [`shared`] is its state
//! - [`loading`]: schedules partition loads; [`load`] replays one partition
//! - [`leadership`]: reacts to metadata changes
//! - [`timer`]: timers as data; [`partition`]: maps an ID to its partition
//! - [`budget`]: the memory limit for coordinator and producer state
//! - [`log`]: the log interface that shards use
//!
//! Invariants: no response is sent before the records that it depends on are committed. Persistent state changes only
//! by replaying a record. There is one timer task, and no task per ID.

pub mod budget;
pub(crate) mod coordinator;
mod leadership;
mod load;
mod loading;
pub mod log;
pub(crate) mod machine;
pub mod owned;
pub(crate) mod partition;
mod shard;
mod shared;
pub mod timer;
mod write_queue;

pub use self::coordinator::await_reply;
pub use self::coordinator::{CoordinatorRuntime, ShardTask};
pub use self::shared::CoordinatorClock;
pub use machine::{EventOutcome, Now, StateMachine, Token};
pub use partition::partition_for;
pub use shard::Reply;
pub use shard::ShardNumber;
