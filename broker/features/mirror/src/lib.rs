//! Cluster mirroring: copies topics with their offsets from a source cluster, and makes them writable at the cutover.
//!
//! docs/internals/mirroring.md explains the protocol.
//!
//! | file | contents |
//! |---|---|
//! | `source.rs` | the connections to the source clusters |
//! | `context.rs` | access to this broker and to the other brokers |
//! | `selection.rs` | the patterns for topics and groups |
//! | `definition.rs` | the settings of a mirror |
//! | `configs.rs` | the topic configs that are copied |
//! | `delete_retention.rs` | observing how long the source keeps tombstones |
//! | `fetcher.rs` | copying the partitions that this broker leads |
//! | `topics.rs`, `offsets.rs`, `acls.rs` | the sync of topics, committed offsets and ACLs |
//! | `checkpoint.rs` | recording when each topic was last complete |
//! | `preflight.rs` | deciding whether a promotion can begin |
//! | `fence.rs` | making the source reject its producers |
//! | `promotion.rs` | deciding when a draining topic can stop |
//! | `cutover.rs` | beginning a promotion, a failover or a failback |
//! | `rewind.rs` | preparing groups and transactions for a failback |
//! | `transfer.rs` | the brokers' part of a repair or a return |
//! | `producers.rs` | the state of the source's producers |
//! | `writes.rs` | observing the producers of both clusters |
//! | `check.rs` | the dry run |
//! | `sync.rs` | the tasks that one broker runs for each mirror |
//! | `api.rs` | the permissions of the Mirror API |
//! | `service.rs` | the component, and the requests of the Mirror API |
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
mod fence;
mod fetcher;
mod offsets;
mod preflight;
mod producers;
mod promotion;
mod rewind;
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
