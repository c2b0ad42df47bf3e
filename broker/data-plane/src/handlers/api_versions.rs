//! ApiVersions: lists the APIs and features that this broker supports, based on the dispatch table.

use broker_replication::partition::ReplicaContext;
use broker_replication::repair::RepairKind;
use broker_security::authenticator::responses::SaslReply;
use broker_security::context::RequestContext;
use controller::state::features;
use protocol_codec::messages::api_versions::{
    ApiVersion, FinalizedFeatureKey, Request, Response, SupportedFeatureKey,
};
use protocol_codec::{ApiKey, ErrorCode, StrBytes};
use storage::Violation;

use crate::api::{APIS, Api, Serves};
use crate::broker::{Broker, is_own_tool};
use crate::response::{Fault, MaybeLast, Reply};

/// The node ID in a request that does not expect a particular node.
const ANY_NODE: i32 = -1;

/// Older clients cannot parse a feature whose minimum level is 0.
const VERSION_FEATURES_FROM_0: i16 = 4;

/// Returns the APIs available on this connection, excluding the internal quorum APIs. The other APIs that Kafka lacks
/// are listed only for Barnabas's own tools, mirrors and lag sampler, so that Kafka clients see no unknown keys.
fn api_keys(context: &RequestContext) -> Vec<ApiVersion> {
    let client_id = context.client_id.as_deref().unwrap_or_default();
    let is_lag_sampler = client_id.starts_with("broker-") && client_id.ends_with("-lag");
    let is_mirror = client_id.starts_with("barnabas-mirror-");
    let is_own_tool = is_own_tool(context) || is_lag_sampler || is_mirror;
    let is_named = |api: &&Api| {
        api.serves != Serves::Quorum
            && api.serves.is_reachable_by(&context.connection)
            && (is_own_tool || !ApiKey::OWN.contains(&api.key))
    };
    APIS.iter().filter(is_named).map(row).collect()
}

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> MaybeLast<Response> {
    let response = respond(broker, context, &request);
    // When Java 4.4 bootstraps again, it can leave the rejected connection open and wait for it to become ready.
    // `barnabas health` names no cluster, and tries several node IDs on one connection.
    let is_last = request.cluster_id.is_some()
        && response.error_code == ErrorCode::RebootstrapRequired.code();
    MaybeLast(if is_last { SaslReply::Close(response) } else { SaslReply::KeepOpen(response) })
}

fn respond(broker: &Broker, context: &RequestContext, request: &Request) -> Response {
    if context.api_version >= 3 {
        let name = &request.client_software_name;
        let version = &request.client_software_version;
        if !is_software_name(name) || !is_software_name(version) {
            return error(ErrorCode::InvalidRequest);
        }
        context.connection.set_client_software(name, version);
    }
    let image = broker.image();
    // A client with a stale address learns that it has reached another cluster or node (KIP-1242).
    let is_other_cluster = request
        .cluster_id
        .as_deref()
        .is_some_and(|id| image.cluster_id.as_deref().is_some_and(|own| own != id));
    let is_other_node = request.node_id != ANY_NODE && request.node_id != broker.node_id().0;
    if is_other_cluster || is_other_node {
        return error(ErrorCode::RebootstrapRequired);
    }
    if let Some(exchange) = context.connection.exchange() {
        exchange.lock().on_api_versions();
    }
    let may_name = |feature: &&features::SupportedFeature| {
        feature.min > 0 || context.api_version >= VERSION_FEATURES_FROM_0
    };
    let not_ready = request.barnabas_check_ready.then(|| broker.check_ready().err()).flatten();
    // Only the readiness is available before authentication, because a health check can lack credentials.
    let is_admitted = !context.connection.is_unauthenticated();
    let clock = (is_admitted && request.barnabas_check_clock).then(|| broker.clock());
    let now = clock.map(|it| it.read());
    let replicas =
        (is_admitted && request.barnabas_check_state).then(|| broker.replicas().context());
    let state =
        |count: fn(&ReplicaContext) -> u64| replicas.map_or(-1, |it| count(it).cast_signed());
    let known = features::SUPPORTED.iter().chain(features::ALWAYS_ENABLED);
    let stored = image.features.iter().map(|(name, level)| finalized(name, level));
    let fixed = features::ALWAYS_ENABLED.iter().map(|feature| finalized(feature.name, feature.max));
    Response {
        barnabas_system_time_ms: now.map_or(-1, |it| it.wall_ms),
        barnabas_trusted_time_ms: now.map_or(-1, |it| it.earliest_ms),
        barnabas_clock_problem: clock.and_then(|it| it.problem()).map(StrBytes::from),
        barnabas_not_ready: not_ready.map(|reason| StrBytes::from(reason.to_string())),
        barnabas_violations: state(|_| Violation::count()),
        barnabas_repairs: state(|it| {
            RepairKind::ALL.iter().map(|kind| it.repairs.count(*kind)).sum()
        }),
        barnabas_damaged_replicas: state(|it| it.repairs.damaged_replicas() as u64),
        barnabas_unreachable_brokers: replicas
            .map_or(-1, |_| (broker.connectivity().unreachable_count() as u64).cast_signed()),
        barnabas_slow_replicas: replicas
            .map_or(-1, |_| (broker.replicas().slow_replicas() as u64).cast_signed()),
        api_keys: api_keys(context),
        supported_features: known.filter(may_name).map(supported).collect(),
        finalized_features_epoch: i64::try_from(image.last_applied.index).unwrap_or(i64::MAX),
        finalized_features: stored.chain(fixed).collect(),
        ..Default::default()
    }
}

fn supported(feature: &features::SupportedFeature) -> SupportedFeatureKey {
    SupportedFeatureKey {
        name: StrBytes::from(feature.name),
        min_version: feature.min,
        max_version: feature.max,
    }
}

fn finalized(name: &str, level: i16) -> FinalizedFeatureKey {
    FinalizedFeatureKey {
        name: StrBytes::from(name),
        max_version_level: level,
        min_version_level: level,
    }
}

/// Responds to an unsupported ApiVersions version with `UNSUPPORTED_VERSION` and the supported range, encoded as
/// version 0 so that every client can read it (KIP-511).
///
/// # Errors
/// The response cannot be encoded.
pub(crate) fn unsupported_version(context: &RequestContext) -> Result<Reply, Fault> {
    let mut response = error(ErrorCode::UnsupportedVersion);
    response.api_keys.extend(crate::api::find(ApiKey::ApiVersions).map(row));
    crate::response::Response::encode_as(context, 0, &response, Vec::new()).map(Reply::Response)
}

fn row(api: &Api) -> ApiVersion {
    ApiVersion {
        api_key: api.key.code(),
        min_version: api.key.advertised_min_version(),
        max_version: *api.versions.end(),
    }
}

fn error(code: ErrorCode) -> Response {
    Response { error_code: code.into(), ..Default::default() }
}

/// Kafka's pattern `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`.
fn is_software_name(text: &str) -> bool {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'.';
    let bytes = text.as_bytes();
    let ends = bytes.first().into_iter().chain(bytes.last());
    !bytes.is_empty()
        && ends.into_iter().all(u8::is_ascii_alphanumeric)
        && bytes.iter().copied().all(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names() {
        for good in ["a", "librdkafka", "apache-kafka-java", "4.4.0", "a--..b"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "ä", "a_b"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }
}
