//! The served APIs that Kafka also has, with the permissions that each one checks.

use broker_data_plane::api::check::Action;
use broker_data_plane::api::{APIS, Api};
use broker_security::{Operation, ResourceType};
use protocol_codec::ApiKey;
use std::ops::RangeInclusive;

/// One served API.
#[derive(Debug)]
pub(super) struct ApiRow {
    pub(super) name: &'static str,
    pub(super) versions: RangeInclusive<i16>,
    pub(super) permissions: Vec<Action>,
}

/// Kafka serves these only with a telemetry plugin.
const BY_PLUGIN: [ApiKey; 2] = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];

/// Returns all APIs except the telemetry APIs and those that Kafka lacks.
pub(super) fn read() -> Vec<ApiRow> {
    let is_kafkas = |api: &&Api| !ApiKey::OWN.contains(&api.key) && !BY_PLUGIN.contains(&api.key);
    APIS.iter().filter(is_kafkas).map(row).collect()
}

fn row(api: &'static Api) -> ApiRow {
    let mut permissions = api.check.actions().to_vec();
    // Unauthenticated callers are rejected before these checks. `security/delegation_tokens.rs` covers them.
    permissions
        .retain(|(_, kind)| ![ResourceType::DelegationToken, ResourceType::User].contains(kind));
    if api.key == ApiKey::ExpireDelegationToken {
        permissions.clear();
    }
    // Kafka has no schedule topics, whose creation needs these permissions. `schedule/rules.rs` covers them.
    if [ApiKey::CreateTopics, ApiKey::StreamsGroupHeartbeat].contains(&api.key) {
        let for_schedules =
            [(Operation::Write, ResourceType::Topic), (Operation::Alter, ResourceType::Cluster)];
        permissions.retain(|action| !for_schedules.contains(action));
    }
    ApiRow { name: api.key.name(), versions: api.versions.clone(), permissions }
}
