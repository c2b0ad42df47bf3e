//! AlterClientQuotas. The changes to each entity are atomic.
//!
//! The caller checks that the name of an `ip` entity resolves, because this code does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::ErrorCode;
use serde::{Deserialize, Serialize};

use super::{Decide, Decision, Flags, RECORDS_PER_USER_OP_MAX};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::client_quotas::{CLIENT_ID, IP, QuotaEntity, QuotaKey, USER};
use crate::image::record::MetadataRecord;

/// The quota changes for one entity. If any of them is invalid, none is applied.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaAlteration {
    pub entity: QuotaEntity,
    /// Keys such as `producer_byte_rate` with their finite new values; `None` removes the quota.
    pub ops: Vec<(Arc<str>, Option<f64>)>,
}

/// The result of altering the quotas of one entity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaAlterationResult {
    pub entity: QuotaEntity,
    pub result: Result<(), ApiError>,
}

/// An AlterClientQuotas request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AlterClientQuotas {
    pub alterations: Vec<QuotaAlteration>,
    pub validate_only: bool,
}

impl Decide for AlterClientQuotas {
    type Outcome = Vec<QuotaAlterationResult>;

    fn flags(&self) -> Flags {
        Flags::CLIENT
    }

    /// Returns one result per entity, in request order.
    fn decide(&self, Decision { image, out, .. }: Decision<'_>) -> Self::Outcome {
        let mut results: Vec<QuotaAlterationResult> = Vec::with_capacity(self.alterations.len());
        let mut result_indexes: BTreeMap<&QuotaEntity, usize> = BTreeMap::new();
        for alteration in &self.alterations {
            let entity = &alteration.entity;
            if let Some(index) = result_indexes.get(entity).copied() {
                let message = format!("Ignoring duplicate entity {}", display(entity));
                if let Some(first) = results.get_mut(index) {
                    // As in Kafka, the changes of the first occurrence still apply.
                    first.result = Err(invalid(message));
                }
                continue;
            }
            result_indexes.insert(entity, results.len());
            let result = alter(image, alteration, out);
            results.push(QuotaAlterationResult { entity: entity.clone(), result });
        }
        if out.len() > RECORDS_PER_USER_OP_MAX {
            out.clear();
            let message = "Unable to perform excessively large batch operation.";
            let error = ApiError::new(ErrorCode::PolicyViolation, message);
            results.iter_mut().for_each(|entry| entry.result = Err(error.clone()));
        }
        if self.validate_only {
            out.clear();
        }
        results
    }
}

fn alter(
    image: &MetadataImage,
    alteration: &QuotaAlteration,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let QuotaAlteration { entity, ops } = alteration;
    let mut changes: BTreeMap<&Arc<str>, Option<f64>> = BTreeMap::new();
    for (key, value) in ops {
        if changes.insert(key, *value).is_some() {
            // In Kafka this error replaces the entity's first error, so the client sees only this one.
            return Err(invalid(format!("Ignoring duplicate entity {}", display(entity))));
        }
    }
    check_entity(entity)?;
    let current = image.client_quotas.get(entity);
    let mut records = Vec::new();
    for (key, value) in changes {
        if let Some(value) = value {
            check_value(entity, key, value)?;
        }
        if current.and_then(|quotas| quotas.get(key)).copied() != value {
            let entity = entity.clone();
            let key = key.clone();
            records.push(MetadataRecord::ClientQuota { entity, key, value });
        }
    }
    out.append(&mut records);
    Ok(())
}

/// Checks that the entity is a user, a client ID, both, or an IP address.
fn check_entity(entity: &QuotaEntity) -> Result<(), ApiError> {
    if entity.is_empty() {
        return Err(invalid("Invalid empty client quota entity"));
    }
    for (kind, name) in entity {
        if ![USER, CLIENT_ID, IP].contains(&&**kind) {
            return Err(invalid(format!("Unhandled client quota entity type: {kind}")));
        }
        if name.as_ref().is_some_and(|name| name.is_empty()) {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
    }
    if is_ip_entity(entity) && entity.len() > 1 {
        return Err(invalid(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or \
             ClientId",
        ));
    }
    Ok(())
}

fn check_value(entity: &QuotaEntity, key: &str, value: f64) -> Result<(), ApiError> {
    let quota =
        QuotaKey::from_name(key).filter(|quota| quota.is_ip_quota() == is_ip_entity(entity));
    let Some(quota) = quota else {
        return Err(invalid(format!("Invalid configuration key {key}")));
    };
    if value <= 0.0 {
        return Err(invalid(format!("Quota {key} must be greater than 0")));
    }
    let Some((kind, max)) = quota.integer() else { return Ok(()) };
    if value > max {
        return Err(invalid(format!("Proposed value for {key} is too large for {kind}.")));
    }
    if (value % 1.0).abs() > 1e-6 {
        return Err(invalid(format!("{key} cannot be a fractional value.")));
    }
    Ok(())
}

fn is_ip_entity(entity: &QuotaEntity) -> bool {
    entity.iter().any(|(kind, _)| **kind == *IP)
}

/// Formats an entity as in Kafka's error messages.
fn display(entity: &QuotaEntity) -> String {
    let part = |(kind, name): &(Arc<str>, Option<Arc<str>>)| {
        format!("{kind}={}", name.as_deref().unwrap_or("null"))
    };
    let parts: Vec<String> = entity.iter().map(part).collect();
    format!("ClientQuotaEntity(entries={{{}}})", parts.join(", "))
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
