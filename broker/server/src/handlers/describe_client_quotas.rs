//! DescribeClientQuotas: the quotas that match a filter (KIP-546).

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::image::client_quotas::{CLIENT_ID, IP, QuotaEntity, Quotas, USER};
use controller::{ApiError, MetadataImage};
use protocol_codec::messages::describe_client_quotas::{
    EntityData, EntryData, Request, Response, ValueData,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::submit::{code_and_message, denied};
use broker_data_plane::broker::Broker;

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const SPECIFIED: i8 = 2;

/// The condition on the entity name for one entity type.
#[derive(Debug)]
enum EntityMatch {
    /// Matches this name. `None` is the default entity.
    Exact(Option<StrBytes>),
    /// Matches any name, including the default entity.
    Any,
}

type QuotaFilter = BTreeMap<StrBytes, EntityMatch>;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let strict = request.strict;
    let allowed = if broker.allows(context, Operation::DescribeConfigs, Resource::Cluster) {
        filter(request)
    } else {
        Err(denied(Resource::Cluster))
    };
    match allowed {
        Ok(filter) => {
            let entries = Some(entries(&broker.image(), &filter, strict));
            Response { entries, ..Default::default() }
        }
        Err(error) => {
            let (error_code, error_message) = code_and_message(Err(error));
            Response { error_code, error_message, entries: None, ..Default::default() }
        }
    }
}

fn filter(request: Request) -> Result<QuotaFilter, ApiError> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let mut filter = QuotaFilter::new();
    for component in request.components {
        let kind = component.entity_type;
        if kind.is_empty() {
            return invalid("Invalid empty entity type.".to_owned());
        }
        if filter.contains_key(&kind) {
            return invalid(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            ));
        }
        if ![USER, CLIENT_ID, IP].contains(&&*kind) {
            let message = format!("Unsupported entity type {kind}");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        }
        let wanted = match (component.match_type, component.r#match) {
            (EXACT, Some(name)) => EntityMatch::Exact(Some(name)),
            (EXACT, None) => {
                return invalid(
                    "Request specified MATCH_TYPE_EXACT, but set match string to null.".to_owned(),
                );
            }
            (DEFAULT, None) => EntityMatch::Exact(None),
            (SPECIFIED, None) => EntityMatch::Any,
            (DEFAULT | SPECIFIED, Some(_)) => {
                let name = if component.match_type == DEFAULT { "DEFAULT" } else { "SPECIFIED" };
                return invalid(format!(
                    "Request specified MATCH_TYPE_{name}, but also specified a match string."
                ));
            }
            (other, _) => return invalid(format!("Unknown match type {other}")),
        };
        filter.insert(kind, wanted);
    }
    if filter.contains_key(IP) && filter.len() > 1 {
        return invalid(
            "Invalid entity filter component combination. IP filter component should not be used \
             with user or clientId filter component."
                .to_owned(),
        );
    }
    Ok(filter)
}

fn entries(image: &MetadataImage, filter: &QuotaFilter, strict: bool) -> Vec<EntryData> {
    let all = image.client_quotas.iter();
    let matching = all.filter(|(entity, _)| {
        (!strict || entity.len() == filter.len())
            && filter.iter().all(|(kind, wanted)| matches(entity, kind, wanted))
    });
    matching.map(|(entity, quotas)| entry(entity, quotas)).collect()
}

fn matches(entity: &QuotaEntity, kind: &str, wanted: &EntityMatch) -> bool {
    let part = entity.iter().find(|(of, _)| **of == *kind);
    part.is_some_and(|(_, name)| match wanted {
        EntityMatch::Exact(wanted) => name.as_deref() == wanted.as_deref(),
        EntityMatch::Any => true,
    })
}

fn entry(entity: &QuotaEntity, quotas: &Quotas) -> EntryData {
    let text = |text: &str| StrBytes::from(text);
    let part = |(kind, name): &(Arc<str>, Option<Arc<str>>)| EntityData {
        entity_type: text(kind),
        entity_name: name.as_deref().map(text),
    };
    let value = |(key, value): (&Arc<str>, &f64)| ValueData { key: text(key), value: *value };
    EntryData {
        entity: entity.iter().map(part).collect(),
        values: quotas.iter().map(value).collect(),
    }
}
