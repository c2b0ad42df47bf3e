//! Backups of the metadata and the committed offsets, and the restore of a cluster from its bucket.
//!
//! | file | contents |
//! |---|---|
//! | `api.rs` | the Tier API |
//! | `component.rs` | starts the tasks |
//! | `backup.rs` | the task that uploads backups |
//! | `format.rs` | the format of a backup; `broker_tier::backup` defines the keys |
//! | `restore.rs` | the steps of a restore |
//! | `restore/reclaim.rs` | gives the bucket back to a cluster that was fenced or rolled back |
//! | `gate.rs` | keeps applications out until the restore is complete |
//! | `source.rs` | reads the backups and finds the newest manifests |
//! | `plan.rs` | decides on the topics and offsets, and builds the report |
//! | `access.rs` | restores configs, quotas, users and ACLs |
//! | `offsets.rs` | restores committed offsets |
//! | `schedule_backup.rs`, `schedules.rs` | back up and restore schedule topics |
//! | `feature_topics.rs` | restores the topics for which features supply a backup |
//! | `shares.rs` | copies and restores the start offsets of share groups |
//! | `transactions.rs` | finds the transactions that were not uploaded completely |
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod access;
mod api;
mod backup;
mod component;
mod error;
mod feature_topics;
mod format;
mod gate;
mod node;
mod offsets;
mod plan;
mod restore;
mod schedule_backup;
mod schedules;
mod shares;
mod source;
mod transactions;

pub use self::api::TierApi;
pub use self::component::Backups;
pub use self::error::RestoreError;
pub use self::gate::{RestoreGate, RestorePending, waits_for_restore};
pub use self::node::Node;
pub use self::schedules::restore_schedules;
