//! The extension points through which a feature plugs into a node.
//!
//! A feature implements [`Component`] to take part in startup, metadata updates, metrics and shutdown. If it
//! restricts the records of a topic or changes their compaction, it implements [`TopicExtension`]. If its state is in a topic that
//! must survive the loss of the cluster, it implements [`TopicBackup`]. Its own requests are a [`JsonApi`].
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod component;
mod json_api;
mod topic_backup;
mod topic_extension;

pub use component::{Component, Components};
pub use json_api::{BodyGuard, Caller, JsonApi};
pub use topic_backup::{TopicBackup, TopicContents};
pub use topic_extension::{
    ProduceCheck, ProduceChecks, ProducedBatch, Rejection, TopicExtension, apply_extensions,
    produce_checks,
};
