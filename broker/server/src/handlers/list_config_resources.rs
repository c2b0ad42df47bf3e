//! ListConfigResources: lists the resources whose configs can be described (KIP-1142).

use broker_security::context::RequestContext;
use controller::MetadataImage;
use controller::image::configs::ConfigResourceType;
use protocol_codec::messages::list_config_resources::{ConfigResource, Request, Response};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::describe_configs::BROKER_LOGGER;
use broker_data_plane::broker::Broker;

const TOPIC: i8 = ConfigResourceType::Topic as i8;
const BROKER: i8 = ConfigResourceType::Broker as i8;
const CLIENT_METRICS: i8 = ConfigResourceType::ClientMetrics as i8;
const GROUP: i8 = ConfigResourceType::Group as i8;

/// The resource types that can be listed, in response order.
const TYPES: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let requested = match (context.api_version, request.resource_types.is_empty()) {
        // Version 0 supports only client metrics.
        (0, _) => vec![CLIENT_METRICS],
        (_, true) => TYPES.to_vec(),
        (_, false) => request.resource_types,
    };
    if requested.iter().any(|kind| !TYPES.contains(kind)) {
        let error_code = ErrorCode::UnsupportedVersion.into();
        return Response { error_code, ..Default::default() };
    }
    let image = broker.image();
    let kinds = TYPES.into_iter().filter(|kind| requested.contains(kind));
    let config_resources = kinds.flat_map(|kind| resources(&image, kind)).collect();
    Response { config_resources, ..Default::default() }
}

fn resources(image: &MetadataImage, kind: i8) -> Vec<ConfigResource> {
    let names: Vec<StrBytes> = match kind {
        TOPIC => image.topics.iter().map(|topic| StrBytes::from(&*topic.name)).collect(),
        BROKER | BROKER_LOGGER => {
            image.brokers.iter().map(|broker| StrBytes::from(broker.id.to_string())).collect()
        }
        _ => configured(image, kind),
    };
    let resource = |name| ConfigResource { resource_name: name, resource_type: kind };
    names.into_iter().map(resource).collect()
}

/// Returns the resources of a type that exists only through its configs.
fn configured(image: &MetadataImage, kind: i8) -> Vec<StrBytes> {
    let Some(kind) = ConfigResourceType::from_code(kind) else { return Vec::new() };
    let all = image.configs.iter().filter(|(resource, _)| resource.kind == kind);
    all.map(|(resource, _)| StrBytes::from(&*resource.name)).collect()
}
