//! What every coordinator is made of: the state of many ids, kept as records in the partitions of an
//! internal topic, served by whoever leads the partition.
//!
//! - [`machine`]: what a kind of coordinator brings along: a state machine without I/O
//! - [`shard`]: one machine with its partition: batching, waiting for durability
//! - [`queue`]: what a shard has yet to write
//! - [`runtime`]: all shards of this broker and the one timer task; [`shared`] is its state
//! - [`loading`]: which partitions are loaded when; [`load`]: how
//! - [`follow`]: what the metadata's changes mean here
//! - [`timer`]: timers as data; [`partition`]: which partition keeps an id
//! - [`budget`]: the memory limit for the state of all coordinators
//! - [`log`]: what the shards need of the partition's log
//!
//! Invariants: no reply leaves before the records that it rests on are committed. Only replaying a
//! record changes what a restart would find. No task for an id; one timer.

pub mod budget;
pub mod coordinator;
mod follow;
mod load;
mod loading;
pub mod log;
pub mod machine;
pub mod owned;
pub mod partition;
pub mod producer_budget;
mod queue;
mod shard;
mod shared;
pub mod timer;

pub use self::coordinator::parked;
pub use self::coordinator::{CoordinatorClock, CoordinatorRuntime, Limits, Ordered};
pub use machine::{Now, Outcome, StateMachine, Token};
pub use partition::partition_for;
pub use shard::Reply;
pub use shard::ShardNumber;
