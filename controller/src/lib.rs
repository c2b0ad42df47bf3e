//! The metadata quorum: a replicated log of metadata records, the image built by replaying them, and the controller
//! logic that produces new records.
//!
//! Only the leader executes a [`Command`]. [`decide`] is a pure function of an image, the command and its
//! [`DecisionContext`], and returns the records to append along with the outcome. The records of one command form one
//! raft entry, so they are atomic. Every node replays committed records with [`apply`], which is also pure. Readers
//! hold an immutable [`MetadataImage`] and learn about changes from a [`MetadataDelta`].

pub mod acl;
pub mod bootstrap;
pub mod broken_links;
pub mod command;
pub mod config;
pub mod config_rules;
pub mod delta;
pub mod encoding;
pub mod error;
pub mod features;
pub mod forward;
pub mod handle;
pub mod image;
pub mod import;
pub mod manual;
pub mod membership;
pub mod metrics;
pub mod mutation_quota;
pub mod observer;
pub mod peers;
pub mod publisher;
pub mod raft;
pub mod sessions;
pub mod shared;
pub mod startup;
pub mod state;
pub mod status;
#[cfg(test)]
mod testing;

pub use self::config::ControllerConfig;
pub use self::error::ApiError;
pub use self::error::ControllerError;
pub use self::image::record::MetadataRecord;
pub use self::status::{ControllerState, QuorumStatus, VoterStatus};
pub use command::Command;
pub use config_rules::ConfigRules;
pub use delta::MetadataDelta;
pub use handle::{ControllerHandle, ControllerNode, StartError};
pub use image::voters::{Voter, VoterSet};
pub use image::{LogPosition, MetadataImage, apply};
pub use peers::{BoxFuture, ForwardError, NoPeers, Peers};
pub use state::{CommandDecision, DecisionContext, LogReports, decide};
