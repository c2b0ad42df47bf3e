//! The records of the metadata log. Each record is a fact that `apply` adds to the image.
//!
//! The encoding is derived, and the names of variants and fields are stored. To add a field to a record, or to a type
//! that a record contains, declare it as optional:
//!
//! ```text
//! #[serde(default, skip_serializing_if = "is_default")]
//! pub is_pinned: bool,
//! ```
//!
//! Existing records then decode with the default, and no stored byte changes until a decision sets the field. Readers
//! reject a field that they do not know, so only a new feature level may set it.

use std::sync::Arc;

use protocol_codec::{BrokerId, Uuid};
use serde::{Deserialize, Deserializer, Serialize};

use crate::features::balancer::image::BalancerRecord;
use crate::features::mirror::image::MirrorRecord;
use crate::features::tier::image::TierRecord;
use crate::image::brokers::BrokerRegistration;
use crate::image::client_quotas::QuotaEntity;
use crate::image::configs::ConfigResource;
use crate::image::controllers::ControllerRegistration;
use crate::image::is_default;
use crate::image::security::{AccessControlEntry, DelegationToken, ScramCredential};
use crate::image::topics::PartitionRegistration;
use crate::image::voters::VoterSet;

/// One record of the metadata log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum MetadataRecord {
    /// Sets the cluster ID. It is the first record of every log and never changes.
    ClusterId { cluster_id: Arc<str> },
    /// Sets the quorum members. It appears in snapshots, and as the only record of a membership change entry.
    Voters(Arc<VoterSet>),
    /// Creates or replaces the registration of a controller.
    RegisterController(ControllerRegistration),
    /// Finalizes a feature level. Level 0 removes the feature.
    FeatureLevel { name: Arc<str>, level: i16 },
    /// Creates or replaces the registration of a broker.
    RegisterBroker(BrokerRegistration),
    /// Removes the registration of a broker.
    UnregisterBroker { broker_id: BrokerId, broker_epoch: i64 },
    /// Changes parts of a broker's registration.
    BrokerRegistrationChange(BrokerRegistrationChange),
    /// Records whether all log directories of a broker are cordoned (KIP-1066).
    CordonBroker { broker_id: BrokerId, is_cordoned: bool },
    /// Starts or ends the maintenance mode of a broker.
    BrokerMaintenance { broker_id: BrokerId, is_enabled: bool },
    /// Creates a topic. Its partitions follow in the same entry.
    Topic { name: Arc<str>, topic_id: Uuid },
    /// Removes a topic with its partitions and configs.
    RemoveTopic { topic_id: Uuid },
    /// A topic with this ID was deleted earlier. Appears only in snapshots.
    DeletedTopic { topic_id: Uuid },
    /// Creates or replaces a partition.
    Partition { topic_id: Uuid, partition_id: i32, registration: PartitionRegistration },
    /// Changes parts of a partition and increments its partition epoch.
    PartitionChange(PartitionChange),
    /// Sets a config, or removes it if the value is `None`.
    Config { resource: ConfigResource, name: Arc<str>, value: Option<Arc<str>> },
    /// Creates an ACL.
    AccessControlEntry(AccessControlEntry),
    /// Removes an ACL.
    RemoveAccessControlEntry { id: Uuid },
    /// Creates or replaces a user's SCRAM credential for one mechanism.
    UserScramCredential(ScramCredential),
    /// Removes a user's SCRAM credential.
    RemoveUserScramCredential { user: Arc<str>, mechanism: i8 },
    /// Sets a client quota, or removes it if the value is `None`.
    ClientQuota { entity: QuotaEntity, key: Arc<str>, value: Option<f64> },
    /// Creates a delegation token or updates its expiry time.
    DelegationToken(DelegationToken),
    /// Removes a delegation token.
    RemoveDelegationToken { token_id: Arc<str> },
    /// Changes the state of the balancer.
    Balancer(BalancerRecord),
    /// Changes the state of tiered storage.
    Tier(TierRecord),
    /// Changes the state of cluster mirroring.
    Mirror(MirrorRecord),
}

/// A change to a broker's registration. `None` leaves a field unchanged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BrokerRegistrationChange {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub fenced: Option<bool>,
    pub in_controlled_shutdown: Option<bool>,
    pub log_dirs: Option<Vec<Uuid>>,
}

impl BrokerRegistrationChange {
    /// Creates a change that leaves all fields of this registration unchanged.
    pub fn new(broker_id: BrokerId, broker_epoch: i64) -> Self {
        Self { broker_id, broker_epoch, fenced: None, in_controlled_shutdown: None, log_dirs: None }
    }
}

/// A change to a partition. `None` leaves a field unchanged.
///
/// As in Kafka, setting a leader increments the leader epoch, even if it is the same leader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionChange {
    pub topic_id: Uuid,
    pub partition_id: i32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub isr: Option<Vec<BrokerId>>,
    /// `Some(None)` leaves the partition without a leader.
    #[serde(default, skip_serializing_if = "is_default", deserialize_with = "present")]
    pub leader: Option<Option<BrokerId>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub replicas: Option<Vec<BrokerId>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub removing_replicas: Option<Vec<BrokerId>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub adding_replicas: Option<Vec<BrokerId>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub leader_recovery_state: Option<i8>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub directories: Option<Vec<Uuid>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub eligible_leader_replicas: Option<Vec<BrokerId>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_known_elr: Option<Vec<BrokerId>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub incomplete_replicas: Option<Vec<BrokerId>>,
    /// Increments [`PartitionRegistration::possible_losses`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_possible_loss: bool,
    /// `Some(None)` clears [`PartitionRegistration::slow_replica`].
    #[serde(default, skip_serializing_if = "is_default", deserialize_with = "present")]
    pub slow_replica: Option<Option<BrokerId>>,
}

/// Decodes a field that is present as `Some`, even if its value is nil.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<BrokerId>>, D::Error> {
    Option::deserialize(from).map(Some)
}
