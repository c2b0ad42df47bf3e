//! UpdateFeatures: updates are atomic, and each version reports errors in its own format.

use crate::differential::compare_responses;
use protocol_codec::messages::update_features::{FeatureUpdateKey, Request};

const METADATA: &str = "metadata.version";
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

#[test]
fn invalid_and_unchanged_feature_levels() {
    let update = |feature: &str, max_version_level, upgrade_type| FeatureUpdateKey {
        feature: feature.into(),
        max_version_level,
        upgrade_type,
        ..Default::default()
    };
    let cases = [
        vec![],
        vec![update(METADATA, 33, UPGRADE)],
        vec![update(METADATA, 33, SAFE_DOWNGRADE)],
        vec![update(METADATA, 32, UPGRADE)],
        vec![update(METADATA, 32, SAFE_DOWNGRADE)],
        vec![update(METADATA, 20, 3)],
        vec![update(METADATA, 33, 0)],
        vec![update(METADATA, 33, 9)],
        vec![update(METADATA, 99, UPGRADE)],
        vec![update(METADATA, 0, SAFE_DOWNGRADE)],
        vec![update(METADATA, -1, UPGRADE)],
        vec![update("update.nonsense", 1, UPGRADE)],
        vec![update("update.nonsense", 0, SAFE_DOWNGRADE)],
        vec![update(METADATA, 33, UPGRADE), update("update.nonsense", 1, UPGRADE)],
        vec![update(METADATA, 33, UPGRADE), update(METADATA, 33, UPGRADE)],
    ];
    compare_responses(|session| {
        for feature_updates in cases.clone() {
            // Version 0 has no upgrade types.
            let has_types = feature_updates.iter().any(|update| update.upgrade_type != UPGRADE);
            for version in i16::from(has_types)..=2 {
                let feature_updates = feature_updates.clone();
                let _ = session.call(version, &Request { feature_updates, ..Default::default() });
            }
        }
        let mut lower = update(METADATA, 32, UPGRADE);
        lower.allow_downgrade = true;
        let request = Request { feature_updates: vec![lower], ..Default::default() };
        let _ = session.call(0, &request);
    });
}
