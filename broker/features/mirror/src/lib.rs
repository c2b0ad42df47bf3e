//! Cluster mirroring: copies topics with their offsets from a source cluster, and makes them writable at the cutover.
//!
//! docs/internals/mirroring.md explains the protocol.
//!
//! | file | contents |
//! |---|---|
//! | `service.rs`, `api.rs` | the component, and the requests and permissions of the Mirror API |
//! | `fetcher.rs` | copying the partitions that this broker leads |
//! | `sync.rs` | the task that one broker runs for each mirror |
//! | `reader.rs` | how that task reads the source into a snapshot |
//! | `rules.rs` | the status and the decisions of a cutover, as pure functions of the snapshot and the metadata |
//! | `topics.rs`, `configs.rs`, `offsets.rs`, `acls.rs` | the sync of topics, their configs, committed offsets and ACLs |
//! | `ends.rs`, `producers.rs`, `writes.rs` | the end offsets and the producers of the source |
//! | `delete_retention.rs`, `checkpoint.rs` | how long the source keeps tombstones, and when each topic was last complete |
//! | `fence.rs` | making the source reject its producers |
//! | `check.rs` | the dry run of a new mirror |
//! | `cutover.rs` | beginning and cancelling a promotion or a failover |
//! | `rehearsals.rs` | rewinding the groups that have consumed in this cluster before a failover |
//! | `resync.rs`, `rewind.rs` | mirroring a writable topic again, and preparing its groups and transactions |
//! | `transfer.rs` | the brokers' part of a repair or a return |
//! | `source.rs`, `context.rs` | access to the source clusters, and to the brokers of this one |
//! | `local.rs` | the mirror topics of this cluster in the metadata |
//! | `definition.rs`, `selection.rs` | the settings of a mirror, and its patterns |
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod acls;
mod api;
mod check;
mod checkpoint;
mod configs;
mod context;
mod cutover;
mod definition;
mod delete_retention;
mod ends;
mod fence;
mod fetcher;
mod local;
mod offsets;
mod producers;
mod reader;
mod rehearsals;
mod resync;
mod rewind;
mod rules;
mod selection;
mod service;
mod source;
mod submit;
mod sync;
mod topics;
mod transfer;
mod writes;

pub use api::MirrorApi;
pub use context::{CreateTopic, ShareStore};
pub use service::Mirroring;
