//! The newer group protocols: the broker decides who gets what, and each member is led to its part by its heartbeats,
//! one epoch after the other. What a protocol adds to that is with it: [`super::consumer`], [`super::streams`],
//! [`super::share`].
//!
//! - [`group`]: one group; [`state`]: where it is
//! - [`protocol`]: what a protocol says for itself
//! - [`joining`]: whom a heartbeat is of; static members come back under a new member id
//! - [`assigning`]: asking the assignor, and leading members to what it has said
//! - [`leaving`]: going, and being given up on
//! - [`committing`]: who may commit and fetch offsets
//! - [`replay`]: what records change
//! - [`progress`]: one member on its way: it gives up what others get, then takes what is free
//! - [`epochs`]: the group's epochs, and which epoch a member may name
//! - [`topics`]: what a group reads, and by what its members notice that this has changed
//! - [`refusal`]: why a heartbeat is refused, in words that clients show

pub(super) mod assigning;
pub(super) mod committing;
pub(super) mod epochs;
pub(super) mod group;
pub(super) mod joining;
pub(super) mod leaving;
pub(super) mod progress;
pub(super) mod protocol;
pub(super) mod refusal;
pub(super) mod replay;
pub(super) mod state;
pub(super) mod topics;
