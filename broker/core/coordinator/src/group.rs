//! The group coordinator: groups of all protocols and their committed offsets, stored in `__consumer_offsets`.
//!
//! - [`machine`]: the pure state machine of one partition, with its [`event`] and [`record`] types
//! - [`kind`]: the protocol-independent interface of a group
//! - [`classic`]: the classic group protocol, one file per operation
//! - [`modern`]: code shared by KIP-848 style groups: [`consumer`], [`streams`] (KIP-1071) and [`share`] (KIP-932)
//! - [`offsets`]: committed offsets
//! - [`assignor`]: server-side partition assignors
//! - [`pattern`]: regex subscriptions
//! - [`background_task`]: runs assignors and regex matching outside the state machine
//! - [`describe`]: describing, listing and deleting groups; [`described`]: code shared by the describe APIs
//! - [`api`]: entry points for the request handlers; [`follow`]: reactions to metadata changes
//! - [`size`]: the memory use of a group; [`charges`]: the principal that it is charged to
//! - [`view`]: group state for metrics; [`sample`]: for the causes of lag
//!
//! The state machine runs in the coordinator [runtime](crate::runtime).

mod api;
pub mod assignor;
pub mod background_task;
mod charges;
pub(crate) mod classic;
pub mod comparison;
mod config;
mod consumer;
mod context;
mod describe;
pub mod described;
pub mod event;
mod follow;
mod kind;
pub(crate) mod machine;
mod measure;
pub mod metrics;
mod modern;
pub mod offsets;
pub(crate) mod pattern;
pub(crate) mod record;
mod sample;
mod settings;
mod share;
pub mod share_states;
mod size;
pub mod streams;
mod subscription;
mod task_assignor;
#[cfg(test)]
mod tests;
mod timer;
pub mod view;

pub use self::config::GroupConfig;
pub use self::machine::GroupCoordinator;
