//! What clients may use of the cluster: quotas that operators set (KIP-546).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::client_quotas::QuotaEntity;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AlterClientQuotas {
    pub alterations: Vec<QuotaAlteration>,
    pub validate_only: bool,
}

/// What changes for one entity: all of it, or nothing if any of it is wrong.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaAlteration {
    pub entity: QuotaEntity,
    /// Keys such as `producer_byte_rate` with their finite new values; `None` removes the quota.
    pub ops: Vec<(Arc<str>, Option<f64>)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaAlterationResult {
    pub entity: QuotaEntity,
    pub result: Result<(), ApiError>,
}
