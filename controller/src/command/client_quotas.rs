//! Commands that alter client quotas (KIP-546).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::client_quotas::QuotaEntity;

/// An AlterClientQuotas request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AlterClientQuotas {
    pub alterations: Vec<QuotaAlteration>,
    pub validate_only: bool,
}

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
