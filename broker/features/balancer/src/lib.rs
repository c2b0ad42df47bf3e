//! The balancer: it plans partition reassignments and carries them out a few at a time.
//!
//! It runs beside the active controller. Drains, plans that operators submit, and healing (`barnabas.balance=heal`)
//! share one planner and one queue. The queue is part of the metadata, so a new active controller continues the work.
//!
//! - `planner` chooses the target replicas of partitions.
//! - `machine` decides when to plan, and which moves to start or cancel. Like the planner, it performs no I/O.
//! - `runner` connects the machine to the controller, and `reporter` sends it the disk usage of each broker.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod api;
mod call;
mod component;
mod machine;
mod metrics;
mod planner;
mod reporter;
mod runner;
#[cfg(test)]
mod tests;
mod usage;

pub use self::api::BalancerApi;
pub use self::component::BalancerComponent;
