//! The steps that restore a cluster from its bucket.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, ProducerId, Uuid};
use serde::{Deserialize, Serialize};

use crate::acl::AclBinding;
use crate::config_rules::ConfigMap;
use crate::image::mirrors::{Mirror, MirrorTopic};
use crate::image::tier::{BucketOwner, IncompleteTransaction, ManifestPointer, PartitionId};

/// One atomic step of a restore. Repeating a step has no effect and succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The marker that fences the previous cluster.
    pub owner: BucketOwner,
    pub step: RestoreStep,
}

/// The changes of a [`Restore`] command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStep {
    /// Makes the cluster the owner of the bucket, and suspends uploads, backups and garbage collection.
    Begin {
        /// The key of the metadata backup. All attempts of a restore must use the same one.
        backup: Arc<str>,
        next_producer_id: ProducerId,
        /// The deleted topics that may still have objects.
        deleted_topics: Vec<Uuid>,
    },
    /// Creates paused mirrors. It precedes their topics.
    Mirrors { mirrors: Vec<Arc<Mirror>>, shared_producer_ids_end: i64 },
    /// Creates topics with their previous IDs, on the current brokers.
    Topics(Vec<RestoredTopic>),
    /// Makes transactions in restored partitions count as aborted.
    Transactions(Vec<(PartitionId, IncompleteTransaction)>),
    /// Records the credentials of these users and mechanisms as deleted, whether or not they exist.
    DeletedUsers(Vec<(Arc<str>, i8)>),
    /// Creates the last ACLs and ends the restore. These ACLs can revoke the permission to send further steps.
    Finish { acls: Vec<AclBinding> },
}

/// A topic from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredTopic {
    pub name: Arc<str>,
    pub id: Uuid,
    pub configs: ConfigMap,
    pub replication_factor: i16,
    pub partitions: Vec<RestoredPartition>,
    /// `None` for an ordinary topic.
    pub mirror: Option<MirrorTopic>,
}

/// A partition of a [`RestoredTopic`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredPartition {
    /// Higher than any epoch of the previous cluster.
    pub leader_epoch: LeaderEpoch,
    pub pointer: Option<ManifestPointer>,
}
