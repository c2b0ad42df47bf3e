//! Commands that update finalized feature levels (KIP-584).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// An UpdateFeatures request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateFeatures {
    pub updates: Vec<FeatureUpdate>,
    pub validate_only: bool,
}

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
