//! Membership and assignment of share groups (KIP-932). Builds on [`super::modern`].
//!
//! Members may share partitions, so an assignment needs no revocation. Partition leaders manage record delivery; see
//! [`crate::share`].
//!
//! - [`protocol`]: the hooks for the shared code
//! - [`group`]: the group's share partitions; [`states`]: their initialization before the first fetch
//! - [`heartbeat`]: the ShareGroupHeartbeat request
//! - [`assigning`]: assignor input and heartbeat responses
//! - [`failing`]: more members for a partition whose records keep failing
//! - [`describe`]: the describe APIs
//! - [`record`], [`replay`]: writing and replaying records

pub(super) mod assigning;
pub(super) mod describe;
pub(super) mod failing;
pub(super) mod group;
pub(super) mod heartbeat;
mod protocol;
pub(super) mod record;
mod replay;
pub(super) mod states;
#[cfg(test)]
mod tests;
