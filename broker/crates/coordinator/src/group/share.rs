//! Share groups (KIP-932): who is a member, and whose turn it is with which partitions. Members may have the same
//! ones, so nobody has to give anything up before another gets it. What happens to records is with the partitions'
//! leaders: [`crate::share`].
//!
//! What they have in common with the other newer protocols is in [`super::modern`]; this is their own:
//!
//! - [`protocol`]: what they add to them
//! - [`group`]: the partitions in which they have state; [`states`]: that begins before anybody fetches from them
//! - [`heartbeat`]: a member joins, stays or leaves
//! - [`assigning`]: on what an assignment rests, and what members are answered
//! - [`describe`]: what administrators see; [`api`]: what the handlers call
//! - [`record`]: what is written; [`replay`]: what that says

mod api;
pub(super) mod assigning;
pub(super) mod describe;
pub mod group;
pub(super) mod heartbeat;
mod protocol;
pub(super) mod record;
mod replay;
pub mod states;
#[cfg(test)]
mod tests;
