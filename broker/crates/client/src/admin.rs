//! What can be asked of a cluster and done to it, by Kafka's protocol: the admin client behind the commands and the
//! page, one file a noun.
//!
//! Each function is one operation on a [`Cluster`](crate::client::cluster::Cluster), whoever's it is. What it returns
//! can be written as JSON: names and shapes of the fields are an interface for programs, to which only is added.

pub mod acls;
mod asking;
pub mod configs;
pub mod dead_letters;
pub mod disks;
pub mod groups;
pub mod look;
pub mod offsets;
pub mod placement;
pub mod quorum;
pub mod quotas;
pub mod records;
pub mod replicas;
pub mod throttle;
pub mod topics;
pub mod transactions;
pub mod users;

/// For how long the cluster may work at a change before it answers that it is not through, in ms. Kafka's clients
/// give it as long.
const TIMEOUT_MS: i32 = 30_000;
