//! UpdateFeatures: changes the cluster's finalized feature levels (KIP-584).

use std::sync::Arc;

use broker_security::context::RequestContext;
use controller::ApiError;
use controller::command::{FeatureUpdate, UpdateFeatures, UpgradeType};
use protocol_codec::StrBytes;
use protocol_codec::messages::update_features::{
    FeatureUpdateKey, Request, Response, UpdatableFeatureResult,
};

use crate::handlers::submit::{code_and_message, submit};
use broker_data_plane::broker::Broker;

/// The last version whose response has per-feature results.
const RESULTS_UNTIL: i16 = 1;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let updates = request.feature_updates.iter().map(update).collect();
    let validate_only = request.validate_only;
    let command = UpdateFeatures { updates, validate_only };
    let updated = match submit(broker, context, command).await {
        Ok(result) => result.map_err(top_level_error),
        Err(error) => Err(error),
    };
    let mut response = Response::default();
    if updated.is_ok() && context.api_version <= RESULTS_UNTIL {
        let result = |update: FeatureUpdateKey| UpdatableFeatureResult {
            feature: update.feature,
            error_message: Some(StrBytes::from_static("NONE")),
            ..Default::default()
        };
        response.results = request.feature_updates.into_iter().map(result).collect();
    }
    (response.error_code, response.error_message) = code_and_message(updated);
    response
}

fn update(update: &FeatureUpdateKey) -> FeatureUpdate {
    let upgrade_type = match update.upgrade_type {
        1 => Some(UpgradeType::Upgrade),
        2 => Some(UpgradeType::SafeDowngrade),
        3 => Some(UpgradeType::UnsafeDowngrade),
        _ => None,
    };
    FeatureUpdate {
        name: Arc::from(&*update.feature),
        level: update.max_version_level,
        upgrade_type,
    }
}

/// Wraps the error for one feature in Kafka's top-level message.
fn top_level_error(error: ApiError) -> ApiError {
    let reason = error.message.unwrap_or_default();
    let message = format!(
        "The update failed for all features since the following feature had an error: {reason}"
    );
    ApiError::new(error.code, message)
}
