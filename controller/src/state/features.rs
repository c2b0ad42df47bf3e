//! Feature levels: the supported ranges, the levels of a new cluster, and UpdateFeatures.

use std::sync::Arc;

use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use super::{Decide, Decision, DecisionContext, Flags};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::features::{
    BARNABAS_VERSION, GROUP_VERSION, METADATA_VERSION, SHARE_VERSION, STREAMS_VERSION,
    TRANSACTION_VERSION,
};
use crate::image::record::MetadataRecord;
use crate::image::security::ScramCredential;

/// Finalizes a feature at a level. Level 0 disables the feature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureUpdate {
    pub name: Arc<str>,
    pub level: i16,
    /// `None` if the request has an unknown upgrade type.
    pub upgrade_type: Option<UpgradeType>,
}

/// The direction in which a feature level may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

/// A feature and the range of levels that this release supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
}

/// 4.4-IV2, the latest production-ready `metadata.version` of Kafka 4.4.0.
pub const METADATA_VERSION_LATEST: i16 = 33;

/// 3.3-IV3, the oldest `metadata.version` that Kafka 4.x supports.
pub const METADATA_VERSION_MIN: i16 = 7;

/// The `metadata.version` levels that changed Kafka's metadata format, from `MetadataVersion` in Kafka 4.4.0. A
/// downgrade cannot cross any of them.
const METADATA_CHANGES: [i16; 10] = [8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

/// The latest level of [`BARNABAS_VERSION`]. A node writes a format that the previous release cannot read only if the
/// cluster has finalized the level that introduces it.
const BARNABAS_VERSION_LATEST: i16 = 2;

/// The features that a new cluster has and that UpdateFeatures can change.
pub const SUPPORTED: &[SupportedFeature] = &[
    SupportedFeature {
        name: METADATA_VERSION,
        min: METADATA_VERSION_MIN,
        max: METADATA_VERSION_LATEST,
    },
    // 1: the formats of the first release. 2: format 2 of log directories, and slow replicas.
    SupportedFeature { name: BARNABAS_VERSION, min: 1, max: BARNABAS_VERSION_LATEST },
    // 1: consumer groups with server-side assignment (KIP-848).
    SupportedFeature { name: GROUP_VERSION, min: 0, max: 1 },
    // 1: share groups (KIP-932). 2: their dead-letter topics (KIP-1191).
    SupportedFeature { name: SHARE_VERSION, min: 0, max: 2 },
    // 1: streams groups with server-side task assignment (KIP-1071).
    SupportedFeature { name: STREAMS_VERSION, min: 0, max: 1 },
    // 2: an epoch bump per transaction, and leaders add partitions to the transaction (KIP-890).
    SupportedFeature { name: TRANSACTION_VERSION, min: 0, max: 2 },
];

/// Kafka's features for a dynamic quorum (KIP-853) and for eligible leader replicas (KIP-966). Both are always enabled,
/// so they are reported at their highest level and are not stored in the metadata.
pub const ALWAYS_ENABLED: &[SupportedFeature] = &[
    SupportedFeature { name: "eligible.leader.replicas.version", min: 0, max: 1 },
    SupportedFeature { name: "kraft.version", min: 0, max: 1 },
];

/// Returns whether `name` is in [`ALWAYS_ENABLED`].
pub fn is_always_enabled(name: &str) -> bool {
    ALWAYS_ENABLED.iter().any(|feature| feature.name == name)
}

/// Returns the highest supported level of a feature, or 0 for an unknown feature.
pub fn supported_level(name: &str) -> i16 {
    SUPPORTED.iter().find(|feature| feature.name == name).map_or(0, |feature| feature.max)
}

/// Returns whether the cluster has its ID and initial feature levels.
pub(crate) fn is_bootstrapped(image: &MetadataImage) -> bool {
    image.cluster_id.is_some() && image.features.iter().next().is_some()
}

/// Sets the cluster ID, the initial finalized features and the initial users. Every new leader submits it first. It
/// has no effect on a cluster that is already bootstrapped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bootstrap {
    pub cluster_id: Arc<str>,
    /// The SCRAM credentials of the users in the submitting node's configuration.
    pub credentials: Vec<ScramCredential>,
}

impl Decide for Bootstrap {
    type Outcome = ();

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    /// Writes the initial records of a cluster, and the configured SCRAM credentials that it has never had. A changed
    /// password is not reset, and a deleted user is not recreated.
    fn decide(&self, Decision { image, out, .. }: Decision<'_>) {
        let Self { cluster_id, credentials } = self;
        if !is_bootstrapped(image) {
            out.push(MetadataRecord::ClusterId { cluster_id: cluster_id.clone() });
            for feature in SUPPORTED {
                let name = feature.name.into();
                let level = feature.max;
                out.push(MetadataRecord::FeatureLevel { name, level });
            }
        } else if image.features.level(BARNABAS_VERSION) == 0 {
            // The initial levels came from an import or from `kafka-storage format`, which know only Kafka's features.
            let name = BARNABAS_VERSION.into();
            out.push(MetadataRecord::FeatureLevel { name, level: BARNABAS_VERSION_LATEST });
        }
        let is_new = |credential: &&ScramCredential| {
            let scram = &image.scram;
            scram.get(&credential.user, credential.mechanism).is_none()
                && !scram.is_removed(&credential.user, credential.mechanism)
        };
        let new = credentials.iter().filter(is_new).cloned();
        out.extend(new.map(MetadataRecord::UserScramCredential));
    }
}

/// An UpdateFeatures request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateFeatures {
    pub updates: Vec<FeatureUpdate>,
    pub validate_only: bool,
}

impl Decide for UpdateFeatures {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        Flags::CLIENT
    }

    /// Finalizes all requested levels, or none if any is invalid.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        // `kafka-features.sh --release-version` lists every feature, with level 0 for those that the release lacks.
        let selects_release = self.updates.iter().any(|update| *update.name == *METADATA_VERSION);
        for update in &self.updates {
            if !(selects_release && update.level == 0 && is_always_enabled(&update.name)) {
                check(image, update, context)?;
            }
        }
        if !self.validate_only {
            let changed = self
                .updates
                .iter()
                .filter(|update| !is_always_enabled(&update.name))
                .filter(|update| image.features.level(&update.name) != update.level);
            out.extend(changed.map(|update| MetadataRecord::FeatureLevel {
                name: update.name.clone(),
                level: update.level,
            }));
        }
        Ok(())
    }
}

fn check(
    image: &MetadataImage,
    update: &FeatureUpdate,
    context: &DecisionContext<'_>,
) -> Result<(), ApiError> {
    let FeatureUpdate { ref name, level, upgrade_type } = *update;
    let reject = |reason: String| {
        let message = format!("Invalid update version {level} for feature {name}. {reason}");
        Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message))
    };
    let Some(upgrade_type) = upgrade_type else {
        return reject("The controller does not support the given upgrade type.".to_owned());
    };
    if level < 0 {
        return reject("A feature version cannot be less than 0.".to_owned());
    }
    if **name == *BARNABAS_VERSION && level < image.features.level(name) {
        let reason = "It cannot be lowered, because nodes may have written its formats.";
        return reject(reason.to_owned());
    }
    if is_always_enabled(name) {
        return match level {
            0 => {
                reject("This feature is always enabled in Barnabas. Keep it at level 1.".to_owned())
            }
            1 => Ok(()),
            _ => reject(format!("Local controller {} only supports versions 0-1", context.node_id)),
        };
    }
    if let Some(reason) = reason_not_supported(image, name, level, context.node_id) {
        return reject(reason);
    }
    if !SUPPORTED.iter().any(|feature| *feature.name == **name) {
        return reject(format!("Feature {name} not found."));
    }
    let current = image.features.level(name);
    if level < current && upgrade_type == UpgradeType::Upgrade {
        return reject(
            "Can't downgrade the version of this feature without setting the upgrade type to either \
             safe or unsafe downgrade."
                .to_owned(),
        );
    }
    if level > current && upgrade_type != UpgradeType::Upgrade {
        return reject("Can't downgrade to a newer version.".to_owned());
    }
    if **name == *METADATA_VERSION { check_metadata_version(current, update) } else { Ok(()) }
}

/// Returns a message if the controller or any registered broker, even a fenced one, does not support this level.
fn reason_not_supported(
    image: &MetadataImage,
    name: &str,
    level: i16,
    controller_id: BrokerId,
) -> Option<String> {
    let own = SUPPORTED.iter().find(|feature| feature.name == name);
    let own = own.map_or((0, 0), |feature| (feature.min, feature.max));
    let brokers = image.brokers.iter().map(|broker| {
        let feature = broker.features.iter().find(|feature| *feature.name == *name);
        let range =
            feature.map_or((0, 0), |feature| (feature.min_supported, feature.max_supported));
        (format!("Broker {}", broker.id), range)
    });
    std::iter::once((format!("Local controller {controller_id}"), own))
        .chain(brokers)
        .find(|(_, (min, max))| !(*min..=*max).contains(&level))
        .map(|(node, range)| match range {
            (_, 0) => format!("{node} does not support this feature."),
            (min, max) => format!("{node} only supports versions {min}-{max}"),
        })
}

fn check_metadata_version(current: i16, update: &FeatureUpdate) -> Result<(), ApiError> {
    let is_crossed = |change: &i16| update.level < *change && *change <= current;
    if !METADATA_CHANGES.iter().any(is_crossed) {
        return Ok(());
    }
    let reason = if update.upgrade_type == Some(UpgradeType::UnsafeDowngrade) {
        "Unsafe metadata downgrade is not supported in this version."
    } else {
        "Refusing to perform the requested downgrade because it might delete metadata information."
    };
    let message = format!(
        "Unsupported metadata.version downgrade from {current} to {}. {reason}",
        update.level
    );
    Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message))
}
