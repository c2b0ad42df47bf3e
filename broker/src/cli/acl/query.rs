//! Fetches a broker's ACLs and authorizer configs.

use std::collections::HashMap;
use std::time::Duration;

use broker_client::admin::acls;
use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_common::java_text;
use broker_config::listed_principals;
use controller::image::configs::ConfigResourceType;
use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_configs::{self, DescribeConfigsResource};

use super::explain::AuthorizerState;
use crate::cli::failure::Failure;
use crate::cli::session::ConnectArgs;

const KEYS: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

/// Queries the first node that responds. Also returns the arguments with which Kafka's tools can reach that node.
pub(super) async fn fetch(
    reach: &ConnectArgs,
    timeout: Duration,
) -> Result<(AuthorizerState, String), Failure> {
    let targets = reach.nodes().find().map_err(Failure::new)?;
    let cluster = reach.connect(&targets, timeout).await?;
    let state = authorizer_state(&cluster).await?;
    let responder =
        targets.iter().find(|entry| entry.address.parse().as_ref() == Ok(cluster.seed()));
    Ok((state, responder.map(|entry| entry.tool_args.clone()).unwrap_or_default()))
}

async fn authorizer_state(cluster: &Cluster) -> Result<AuthorizerState, Failure> {
    let acls = match acls::find(cluster, &acls::any()).await {
        Ok(acls) => acls,
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            return Ok(AuthorizerState::NoAuthorizer);
        }
        // Explaining this denial would itself require the missing permission.
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            return Err(Failure::new(
                "not authorized to list ACLs: you need an ACL with --operation Describe --cluster",
            ));
        }
        Err(error) => return Err(error.into()),
    };
    let settings = settings(cluster).await?;
    // An unset config is absent from the response. A set one may have a hidden value.
    let value = |key: &str| settings.get(key).map_or(Some(""), Option::as_deref);
    let is_true = |text: &str| java_text::trim(text).eq_ignore_ascii_case("true");
    Ok(AuthorizerState::Acls {
        acls,
        super_users: value(KEYS[0]).map(|users| listed_principals(users).flatten().collect()),
        everyone_if_no_acl_found: value(KEYS[1]).map(is_true),
    })
}

/// Fetches the authorizer configs. A broker only describes itself and its ID is unknown here, so the request names all
/// brokers.
async fn settings(cluster: &Cluster) -> Result<HashMap<String, Option<String>>, ClusterError> {
    let resource = |id: i32| DescribeConfigsResource {
        resource_type: ConfigResourceType::Broker.code(),
        resource_name: id.to_string().into(),
        configuration_keys: Some(KEYS.iter().map(|key| (*key).into()).collect()),
    };
    let resources = cluster.brokers().into_iter().map(resource).collect();
    let request = describe_configs::Request { resources, ..Default::default() };
    let response = cluster.send(SendTo::Any, &request).await?;
    let text = |config: describe_configs::DescribeConfigsResourceResult| {
        (config.name.to_string(), config.value.map(|value| value.to_string()))
    };
    Ok(response.results.into_iter().flat_map(|entry| entry.configs).map(text).collect())
}
