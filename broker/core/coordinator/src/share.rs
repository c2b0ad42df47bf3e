//! The state of share partitions (KIP-932).
//!
//! [`partition`] is the state machine that a partition leader runs, and [`coordinator`] persists its state in
//! `__share_group_state`. Group membership is in [`crate::group`].
//!
//! A partition leader also keeps share sessions ([`session`]) with the speed ([`pace`]) and the failures
//! ([`standing`]) of their members, a limit on the loaded share partitions ([`leader_memory`]) and counters of archived
//! records ([`archive_metrics`]).

pub mod archive_metrics;
pub mod coordinator;
pub mod key;
pub mod leader_memory;
pub mod metrics;
pub mod offset_ranges;
pub mod pace;
pub mod partition;
pub mod session;
pub mod standing;
pub mod state;
