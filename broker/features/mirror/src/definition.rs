//! Converts between the settings of the Mirror API and a mirror in the metadata.

use broker_client::json_api::mirror::Settings;
use broker_config::BrokerConfig;
use broker_config::alter::Configs;
use controller::features::mirror::image::Mirror;
use controller::{ApiError, MetadataImage};
use protocol_codec::ErrorCode;

use crate::selection::Matcher;

/// Validates `settings`, and returns `base` with them.
pub(crate) fn apply(
    base: Mirror,
    settings: Settings,
    broker: &BrokerConfig,
) -> Result<Mirror, ApiError> {
    if settings.bytes_per_second == Some(0) {
        return Err(ApiError::invalid(
            "the rate limit must be above 0; to stop copying, pause the mirror",
        ));
    }
    if let Some(factor @ ..1) = settings.replication_factor {
        let message = format!("the replication factor is {factor}, but it must be at least 1");
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    Matcher::of(&settings.topics)?;
    Matcher::of(&settings.groups)?;
    let configs = settings.configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let mut validated: Configs<'_> = configs.clone().collect();
    // The local retention is checked against the total one, which each topic gets from the source.
    for name in ["retention.bytes", "retention.ms"] {
        validated.entry(name).or_insert("-1");
    }
    broker
        .validate_topic_configs(&base.name, &validated, false)
        .map_err(|error| ApiError::new(ErrorCode::InvalidConfig, error.to_string()))?;
    Ok(Mirror {
        config_overrides: configs.map(|(name, value)| (name.into(), value.into())).collect(),
        topics: settings.topics,
        groups: settings.groups,
        syncs_acls: settings.sync_acls,
        rate_limit: settings.bytes_per_second,
        replication_factor: settings.replication_factor,
        is_paused: settings.is_paused,
        ..base
    })
}

/// Rejects a source that has the ID of this cluster.
pub(crate) fn check_source(image: &MetadataImage, cluster_id: &str) -> Result<(), ApiError> {
    if image.cluster_id.as_deref() != Some(cluster_id) {
        return Ok(());
    }
    Err(ApiError::invalid(format!(
        "the source has this cluster's own ID {cluster_id}; correct bootstrap.servers in the mirror's config file, \
         or use a destination with another cluster ID"
    )))
}

pub(crate) fn settings(mirror: &Mirror) -> Settings {
    let configs = mirror.config_overrides.iter();
    Settings {
        topics: mirror.topics.clone(),
        groups: mirror.groups.clone(),
        sync_acls: mirror.syncs_acls,
        bytes_per_second: mirror.rate_limit,
        configs: configs.map(|(name, value)| (name.to_string(), value.to_string())).collect(),
        replication_factor: mirror.replication_factor,
        is_paused: mirror.is_paused,
    }
}
