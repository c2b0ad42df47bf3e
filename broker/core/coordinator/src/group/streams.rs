//! The streams group protocol (KIP-1071). Builds on [`super::modern`].
//!
//! A Kafka Streams application sends its topology, and the broker creates the internal topics and assigns the tasks.
//!
//! - [`protocol`]: the hooks for the shared code
//! - [`group`]: the topology and task ownership; [`member`]: member metadata
//! - [`heartbeat`]: the StreamsGroupHeartbeat request
//! - [`topology`]: task counts and internal topics
//! - [`assigning`]: assignor input and heartbeat responses
//! - [`endpoints`]: partitions by endpoint, for interactive queries
//! - [`describe`]: the describe APIs
//! - [`record`], [`replay`]: writing and replaying records

pub mod assigning;
pub(super) mod describe;
mod endpoints;
pub(super) mod group;
pub(super) mod heartbeat;
pub(super) mod member;
mod protocol;
pub(super) mod record;
mod replay;
pub(super) mod topology;
