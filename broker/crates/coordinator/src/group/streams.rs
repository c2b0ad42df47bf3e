//! The streams group protocol (KIP-1071): applications of Kafka Streams say what they are made of, the broker makes the
//! topics that they need and says who runs which tasks.
//!
//! What it has in common with the other newer protocols is in [`super::modern`]; this is its own:
//!
//! - [`protocol`]: what it adds to them
//! - [`group`]: a topology, and tasks in several roles; [`member`]: what a member says of itself
//! - [`heartbeat`]: joining, staying and leaving
//! - [`topology`]: what an application comes to in this cluster
//! - [`assigning`]: on what an assignment rests, and what members are answered; [`assignor`]: who runs what
//! - [`endpoints`]: who is to be asked for which state
//! - [`describe`]: what administrators see; [`api`]: what the handlers call
//! - [`record`]: what is written; [`replay`]: what that says

mod api;
pub mod assigning;
pub mod assignor;
pub(super) mod describe;
mod endpoints;
pub(super) mod group;
pub(super) mod heartbeat;
pub(super) mod member;
mod protocol;
pub(super) mod record;
mod replay;
pub(super) mod topology;
