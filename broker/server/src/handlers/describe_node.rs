//! DescribeNode: returns a node's version, configs, metrics and last log lines. Kafka has no such API.
//!
//! The log names topics, groups and users regardless of their ACLs, so Describe on the cluster is enough only for the version.

use std::time::Instant;

use broker_client::{Client, ClientConfig};
use broker_config::describe::{self, ConfigSource};
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use node_common::address::Address;
use node_common::blocking;
use protocol_codec::messages::describe_node::{Request, Response};
use protocol_codec::{BrokerId, ErrorCode};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let operation = if request.version_only { Operation::Describe } else { Operation::Alter };
    if !broker.would_allow(context, Operation::ClusterAction, Resource::Cluster)
        && !broker.allows(context, operation, Resource::Cluster)
    {
        return error(
            ErrorCode::ClusterAuthorizationFailed,
            format!("DescribeNode requires the {operation:?} permission on the cluster"),
        );
    }
    match BrokerId::from_wire(request.controller_id) {
        Some(id) => from_controller(broker, id, request).await,
        None if request.version_only => version(broker),
        None => blocking::allow(|| describe_self(broker)),
    }
}

fn version(broker: &Broker) -> Response {
    Response {
        node_id: broker.node_id().0,
        version: env!("CARGO_PKG_VERSION").into(),
        ..Response::default()
    }
}

fn describe_self(broker: &Broker) -> Response {
    let entries = describe::broker(&broker.config()).into_iter();
    let configs = entries
        .filter(|entry| entry.source != ConfigSource::Default)
        .map(|entry| format!("{}={}\n", entry.name, entry.value.as_deref().unwrap_or("[hidden]")));
    let log = broker.log_levels().recent_lines().into_iter().map(|line| line + "\n");
    Response {
        configs: configs.collect::<String>().into(),
        metrics: broker
            .metrics()
            .scrape(Instant::now(), broker.config().http.metrics_max_bytes)
            .into(),
        log: log.collect::<String>().into(),
        ..version(broker)
    }
}

/// Clients usually cannot reach the listener of a dedicated controller.
async fn from_controller(broker: &Broker, id: BrokerId, request: Request) -> Response {
    let Some(address) = address_of(broker, id).await else {
        return error(ErrorCode::UnknownControllerId, format!("no controller has the ID {id}"));
    };
    let config =
        ClientConfig::for_peer(&broker.config().peers, broker.peer_security().controllers.clone());
    let response =
        Client::connect(address, config).call(0, &Request { controller_id: -1, ..request }).await;
    response.unwrap_or_else(|cause| error(ErrorCode::BrokerNotAvailable, cause.to_string()))
}

/// A sole controller does not register its address, but it reports it as the leader of the quorum.
async fn address_of(broker: &Broker, id: BrokerId) -> Option<Address> {
    if let Some(address) = broker.controller_address(&broker.image(), id) {
        return Some(address);
    }
    let status = broker.controller().describe_quorum().await;
    let endpoint = status.leader_endpoint.filter(|_| status.leader == Some(id))?;
    Some(Address { host: endpoint.host, port: endpoint.port })
}

fn error(code: ErrorCode, message: String) -> Response {
    Response { error_code: code.into(), error_message: Some(message.into()), ..Response::default() }
}
