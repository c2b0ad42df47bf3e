//! DescribeCluster: returns the cluster id, the controller id and the brokers (on a controller listener, the
//! controllers).

use std::collections::BTreeSet;

use broker_security::context::{ListenerKind, RequestContext};
use broker_security::{Decision, Operation, Purpose, Resource};
use controller::MetadataImage;
use controller::image::brokers::BrokerRegistration;
use node_common::address::Address;
use protocol_codec::codes::endpoint;
use protocol_codec::messages::describe_cluster::{DescribeClusterBroker, Request, Response};
use protocol_codec::{BrokerId, ErrorCode, StrBytes};

use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::authorized_operations;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let kind = context.connection.kind;
    if let Some(rejection) = endpoint_type_error(kind, request.endpoint_type) {
        return rejection;
    }
    // Kafka requires `Alter` here (KIP-919). The API table declares only the checks that broker listeners perform.
    if kind == ListenerKind::Controller
        && broker.authorizer().authorize(context, Operation::Alter, Resource::Cluster, Purpose::Act)
            != Decision::Allowed
    {
        let error_code = ErrorCode::ClusterAuthorizationFailed.into();
        return Response { error_code, ..Default::default() };
    }
    let image = broker.image();
    let (brokers, controller_id) = match kind {
        ListenerKind::Broker => {
            let brokers = brokers(&image, context, request.include_fenced_brokers);
            (brokers, broker.controller_id(&image))
        }
        ListenerKind::Controller => (controllers(broker, &image), broker.controller().leader()),
    };
    // `i32::MIN` means that authorized operations were not requested.
    let cluster_authorized_operations = if request.include_cluster_authorized_operations {
        authorized_operations::for_cluster(broker, context)
    } else {
        i32::MIN
    };
    Response {
        endpoint_type: endpoint_type(kind),
        cluster_id: StrBytes::from(image.cluster_id.as_deref().unwrap_or_default()),
        controller_id: BrokerId::to_wire(controller_id),
        brokers,
        cluster_authorized_operations,
        ..Default::default()
    }
}

fn endpoint_type(kind: ListenerKind) -> i8 {
    match kind {
        ListenerKind::Broker => endpoint::BROKER,
        ListenerKind::Controller => endpoint::CONTROLLER,
    }
}

/// Returns an error response if the requested endpoint type is not the listener's.
fn endpoint_type_error(kind: ListenerKind, requested: i8) -> Option<Response> {
    let actual = endpoint_type(kind);
    let name =
        |endpoint_type| if endpoint_type == endpoint::BROKER { "BROKER" } else { "CONTROLLER" };
    let (code, message) = match requested {
        _ if requested == actual => return None,
        endpoint::BROKER | endpoint::CONTROLLER => {
            let message = format!(
                "The request was sent to an endpoint of type {}, but we wanted an endpoint of type {}",
                name(actual),
                name(requested)
            );
            (ErrorCode::MismatchedEndpointType, message)
        }
        other => (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {other}")),
    };
    Some(Response {
        error_code: code.into(),
        error_message: Some(StrBytes::from(message)),
        ..Default::default()
    })
}

fn brokers(
    image: &MetadataImage,
    context: &RequestContext,
    with_fenced: bool,
) -> Vec<DescribeClusterBroker> {
    let listener = &context.connection.listener;
    let shown = image.brokers.iter().filter(|broker| !broker.fenced || with_fenced);
    shown.filter_map(|broker| describe(image, broker, listener)).collect()
}

fn describe(
    image: &MetadataImage,
    broker: &BrokerRegistration,
    listener: &str,
) -> Option<DescribeClusterBroker> {
    let endpoint = broker.endpoint(listener)?;
    Some(DescribeClusterBroker {
        broker_id: broker.id.0,
        host: StrBytes::from(&*endpoint.host),
        port: i32::from(endpoint.port),
        rack: broker.rack.as_deref().map(StrBytes::from),
        is_fenced: broker.fenced,
        barnabas_maintenance: image.brokers.is_in_maintenance(broker.id),
    })
}

/// Returns the advertised address of each quorum member.
fn controllers(broker: &Broker, image: &MetadataImage) -> Vec<DescribeClusterBroker> {
    let members: BTreeSet<BrokerId> = image.voters.members().map(|member| member.node_id).collect();
    let described = members.into_iter().filter_map(|node_id| {
        let Address { host, port } = broker.controller_address(image, node_id)?;
        Some(DescribeClusterBroker {
            broker_id: node_id.0,
            host: StrBytes::from(&*host),
            port: i32::from(port),
            ..Default::default()
        })
    });
    described.collect()
}
