//! The group coordinator: groups of all protocols and their committed offsets, stored in `__consumer_offsets`.
//!
//! A module uses only those on its own line and on the lines below it:
//!
//! - [`api`]: entry points for the request handlers; [`follow`]: reactions to metadata changes; [`view`]: group state for
//!   metrics; [`sample`]: for the causes of lag
//! - [`machine`]: the pure state machine of one partition
//! - [`offsets`]: committed offsets; [`describe`]: describing, listing and deleting groups; [`measure`]: their memory use
//! - [`subscribers`]: the KIP-848 style groups of each topic
//! - [`kind`]: the protocol-independent interface of a group
//! - [`consumer`] (KIP-848), [`streams`] (KIP-1071) and [`share`] (KIP-932) groups; [`modern`]: the code that they share
//! - [`classic`]: the classic group protocol, one file per operation
//! - [`context`]: what an operation may use besides its group; [`settings`]: the effective configs of a group
//! - [`event`], [`record`] and [`timer`]: the inputs and outputs of the state machine
//! - [`background_task`]: runs [`assignor`], [`task_assignor`] and the regex matching of [`pattern`] outside the state machine
//! - [`size`]: estimates of memory use; [`charges`]: the principal that it is charged to
//! - [`config`], [`metrics`], [`described`], [`subscription`], [`comparison`], [`share_states`] and [`topic_index`]:
//!   shared types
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
mod subscribers;
mod subscription;
mod task_assignor;
#[cfg(test)]
mod tests;
mod timer;
mod topic_index;
pub mod view;

pub use self::config::GroupConfig;
pub use self::machine::GroupCoordinator;
