//! The broker side of transactions: writing markers, verifying transactional writes (KIP-890) and reporting blocked
//! readers. The state machine is in [`broker_coordinator::transaction`].

pub mod context;
pub mod holding;
pub mod markers;
#[cfg(test)]
mod tests;
pub mod verification;
