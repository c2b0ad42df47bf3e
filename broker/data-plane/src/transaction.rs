//! The broker side of transactions: writing markers, verifying transactional writes (KIP-890), rejecting late requests
//! and reporting blocked readers. The state machine is in [`broker_coordinator::transaction`].

pub mod blocked_readers;
pub mod connections;
pub mod context;
pub(crate) mod markers;
pub(crate) mod verification;
