//! The consumer group protocol of KIP-848: members say what they read, the broker assigns.
//!
//! What it has in common with the other newer protocols is in [`super::modern`]; this is its own:
//!
//! - [`protocol`]: what it adds to them
//! - [`group`]: patterns, and partitions that have one owner; [`member`]: what a member says of itself
//! - [`heartbeat`]: joining and staying
//! - [`assigning`]: on what an assignment rests, and what members are answered
//! - [`classic`]: members that still speak the classic protocol; [`conversion`]: groups that change theirs
//! - [`describe`]: what administrators see; [`api`]: what the handlers call
//! - [`record`]: what is written; [`replay`]: what that says

mod api;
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
