//! Code shared by the KIP-848 style protocols: [`super::consumer`], [`super::streams`] and [`super::share`].
//!
//! The coordinator computes a target assignment, and each member converges on it through heartbeats, epoch by epoch.
//!
//! - [`group`]: the state of one group and the hooks that each protocol implements; [`state`]: its state names
//! - [`joining`]: identifying the sender of a heartbeat and replacing static members
//! - [`assigning`]: running the assignor and responding to heartbeats
//! - [`leaving`]: leaving and expiration
//! - [`committing`]: validation of offset commits and fetches
//! - [`record`]: building records; [`replay`]: applying them
//! - [`reconciliation`]: moving one member to its target assignment
//! - [`epochs`]: group and member epochs
//! - [`topics`]: subscribed topics and the hash that detects their changes
//! - [`errors`]: errors with messages for clients

pub(super) mod assigning;
pub(super) mod committing;
pub(super) mod epochs;
pub(super) mod errors;
pub(super) mod group;
pub(super) mod joining;
pub(super) mod leaving;
pub(super) mod reconciliation;
pub(super) mod record;
pub(super) mod replay;
pub(super) mod state;
pub(super) mod topics;
