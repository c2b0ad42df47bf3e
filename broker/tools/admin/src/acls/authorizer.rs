//! Fetches a broker's ACLs and authorizer configs.

use std::collections::HashMap;

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::configs::{self, ConfigTarget};
use broker_client::json_api;
use broker_client::json_api::registry::RegistryRequest;
use broker_config::listed_principals;
use node_common::internal_topics::{REGISTRY_GROUP, SCHEMAS_TOPIC};
use node_common::java_text;
use protocol_codec::ErrorCode;

use super::{AccessCheck, AuthorizerState, any, find};
use crate::schemas::is_disabled;

const KEYS: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

/// Returns the ACLs and the authorizer configs of any one broker.
///
/// # Errors
/// A request fails. The code is `ClusterAuthorizationFailed` if the user lacks the Describe permission on the cluster.
pub async fn authorizer_state(cluster: &Cluster) -> Result<AuthorizerState, ClusterError> {
    let acls = match find(cluster, &any()).await {
        Ok(acls) => acls,
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            return Ok(AuthorizerState::NoAuthorizer);
        }
        Err(error) => return Err(error),
    };
    let configs = authorizer_configs(cluster).await?;
    // An unset config is absent from the response. A set one may have a hidden value.
    let value = |key: &str| configs.as_ref()?.get(key).map_or(Some(""), Option::as_deref);
    let is_true = |text: &str| java_text::trim(text).eq_ignore_ascii_case("true");
    Ok(AuthorizerState::Acls {
        acls,
        super_users: value(KEYS[0]).map(|users| listed_principals(users).flatten().collect()),
        everyone_if_no_acl_found: value(KEYS[1]).map(is_true),
    })
}

/// Returns whether `check` names the topic or the group of the schema registry, and any broker enables the registry.
///
/// # Errors
/// The request fails.
pub async fn belongs_to_registry(
    cluster: &Cluster,
    check: &AccessCheck,
) -> Result<bool, ClusterError> {
    if ![SCHEMAS_TOPIC, REGISTRY_GROUP].contains(&check.name.as_str()) {
        return Ok(false);
    }
    let request = RegistryRequest::Problem;
    match json_api::call::<Option<String>, _>(cluster, SendTo::Any, &request).await {
        Err(error) if is_disabled(&error) => Ok(false),
        other => other.map(|_| true),
    }
}

/// Fetches the authorizer configs. A broker only describes itself and its ID is unknown here, so the request names all
/// brokers. Returns `None` if the user may not describe configs.
async fn authorizer_configs(
    cluster: &Cluster,
) -> Result<Option<HashMap<String, Option<String>>>, ClusterError> {
    let brokers: Vec<_> = cluster.brokers().into_iter().map(ConfigTarget::Broker).collect();
    let response = cluster.send(SendTo::Any, &configs::request(&brokers, Some(&KEYS[..]))).await?;
    let found = configs::read(response).into_values().find_map(Result::ok);
    Ok(found.map(|configs| configs.into_iter().map(|it| (it.name, it.value)).collect()))
}
