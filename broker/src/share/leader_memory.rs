//! Limits the share partitions that clients can make this broker load.
//!
//! A loaded share partition can hold acquired records, so it cannot be evicted. It is charged to the principal whose
//! request loaded it, and a request beyond that principal's fair share is rejected.

use protocol_codec::ErrorCode;

use super::key::ShareKey;
use crate::fair_pool::{Charge, FairPool};
use crate::metrics::Exposition;
use crate::security::Principal;

/// An estimate for a share partition without acquired records: its state, its group's settings and its table entries.
const PARTITION_BYTES: usize = 1_024;

/// The memory of the loaded share partitions, by principal.
#[derive(Clone, Debug)]
pub struct LeaderMemory(FairPool<Principal>);

impl LeaderMemory {
    /// Creates an empty account with a limit of `max_bytes` for all principals together.
    pub fn new(max_bytes: usize) -> Self {
        Self(FairPool::new(max_bytes))
    }

    /// Charges a share partition to `owner`. One that `replaces` an earlier instance of itself always fits.
    ///
    /// # Errors
    /// `REPLICA_NOT_AVAILABLE`, which clients retry, if the partition exceeds the principal's share.
    pub fn charge(
        &self,
        owner: &Principal,
        key: &ShareKey,
        replaces: bool,
    ) -> Result<Charge<Principal>, ErrorCode> {
        let bytes = PARTITION_BYTES + key.group.len();
        if replaces {
            return Ok(self.0.charge(owner.clone(), bytes));
        }
        self.0.try_charge(owner.clone(), bytes).map_err(|error| {
            tracing::warn!(
                principal = %owner,
                "Cannot load a share partition: {error}. Raise barnabas.session.cache.max.bytes."
            );
            ErrorCode::ReplicaNotAvailable
        })
    }

    /// Writes the memory in use as a metric.
    pub fn collect(&self, out: &mut Exposition) {
        let help = "Estimated memory of the share partitions that this broker has loaded.";
        out.gauge("barnabas_share_partitions_bytes", help, &[], self.0.total() as f64);
    }
}
