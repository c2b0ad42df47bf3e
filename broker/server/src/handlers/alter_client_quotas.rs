//! AlterClientQuotas: sets and removes the quotas of users, client IDs and IP addresses (KIP-546).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::ApiError;
use controller::command::{AlterClientQuotas, QuotaAlteration, QuotaAlterationResult};
use controller::image::client_quotas::{IP, QuotaEntity};
use protocol_codec::messages::alter_client_quotas::{
    EntityData, Request, RequestEntryData, Response, ResponseEntryData,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::submit::{code_and_message, submit};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let requested: Vec<QuotaAlteration> = request.entries.iter().map(alteration).collect();
    if !broker.allows(context, Operation::AlterConfigs, Resource::Cluster) {
        return response(all(&requested, &ApiError::bare(Resource::Cluster.denied())));
    }
    let mut rejected = Vec::new();
    let mut alterations = Vec::with_capacity(requested.len());
    for alteration in requested {
        match check(&alteration).await {
            Ok(()) => alterations.push(alteration),
            Err(error) => rejected.extend(all(&[alteration], &error)),
        }
    }
    let command = AlterClientQuotas { alterations, validate_only: request.validate_only };
    let mut results = submit(broker, context, command.clone())
        .await
        .unwrap_or_else(|error| all(&command.alterations, &error));
    results.append(&mut rejected);
    response(results)
}

fn alteration(entry: &RequestEntryData) -> QuotaAlteration {
    let text = |text: &StrBytes| Arc::<str>::from(&**text);
    // As in Kafka, the last name wins if an entity type is repeated.
    let entity: BTreeMap<Arc<str>, Option<Arc<str>>> = entry
        .entity
        .iter()
        .map(|part| (text(&part.entity_type), part.entity_name.as_ref().map(text)))
        .collect();
    let ops = entry.ops.iter().map(|op| (text(&op.key), (!op.remove).then_some(op.value)));
    QuotaAlteration { entity: entity.into_iter().collect(), ops: ops.collect() }
}

/// Rejects non-finite values and unresolvable hosts, which the controller does not check.
async fn check(alteration: &QuotaAlteration) -> Result<(), ApiError> {
    let invalid = |message| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let not_finite = |(_, value): &&(_, Option<f64>)| value.is_some_and(|value| !value.is_finite());
    if let Some((key, _)) = alteration.ops.iter().find(not_finite) {
        return invalid(format!("Quota {key} must be a finite number"));
    }
    match &alteration.entity[..] {
        [(kind, Some(host))] if **kind == *IP && !host.is_empty() && !is_resolvable(host).await => {
            invalid(format!("{host} is not a valid IP or resolvable host."))
        }
        _ => Ok(()),
    }
}

async fn is_resolvable(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok() || tokio::net::lookup_host((host, 0)).await.is_ok()
}

fn all(alterations: &[QuotaAlteration], error: &ApiError) -> Vec<QuotaAlterationResult> {
    let failed = |alteration: &QuotaAlteration| QuotaAlterationResult {
        entity: alteration.entity.clone(),
        result: Err(error.clone()),
    };
    alterations.iter().map(failed).collect()
}

fn response(results: Vec<QuotaAlterationResult>) -> Response {
    let entry = |result: QuotaAlterationResult| {
        let (error_code, error_message) = code_and_message(result.result);
        ResponseEntryData { error_code, error_message, entity: entity(&result.entity) }
    };
    Response { entries: results.into_iter().map(entry).collect(), ..Default::default() }
}

fn entity(entity: &QuotaEntity) -> Vec<EntityData> {
    let part = |(kind, name): &(Arc<str>, Option<Arc<str>>)| EntityData {
        entity_type: StrBytes::from(&**kind),
        entity_name: name.as_deref().map(StrBytes::from),
    };
    entity.iter().map(part).collect()
}
