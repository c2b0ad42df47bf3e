//! The state of share partitions (KIP-932).
//!
//! [`partition`] is the state machine that a partition leader runs, and [`coordinator`] persists its state in
//! `__share_group_state`. Group membership is in [`crate::group`].

pub mod coordinator;
pub mod key;
pub mod offset_ranges;
pub mod partition;
pub mod state;
