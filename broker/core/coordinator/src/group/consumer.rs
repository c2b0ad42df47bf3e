//! The consumer group protocol (KIP-848), in which the coordinator assigns partitions. Builds on [`super::modern`].
//!
//! - [`protocol`]: the hooks for the shared code
//! - [`group`]: regex subscriptions and partition ownership; [`member`]: member metadata
//! - [`heartbeat`]: the ConsumerGroupHeartbeat request
//! - [`assigning`]: assignor input and heartbeat responses
//! - [`classic`]: members that still use the classic protocol; [`conversion`]: online upgrade and downgrade
//! - [`describe`]: the describe APIs
//! - [`record`], [`replay`]: writing and replaying records

pub(super) mod assigning;
pub(super) mod classic;
pub(super) mod conversion;
pub(super) mod describe;
pub(super) mod group;
pub(super) mod heartbeat;
pub(super) mod member;
mod protocol;
pub(super) mod record;
mod replay;
