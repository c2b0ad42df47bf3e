//! Limits the share partitions that clients can make this broker load.
//!
//! A loaded share partition can hold acquired records, so it cannot be evicted. It is charged to the principal whose
//! request loaded it, and a request beyond that principal's fair share is rejected.

use std::sync::Arc;

use controller::fair_share::FairShare;
use parking_lot::Mutex;
use protocol_codec::ErrorCode;

use super::key::ShareKey;
use crate::metrics::Exposition;
use crate::security::Principal;

/// An estimate for a share partition without acquired records: its state, its group's settings and its table entries.
const PARTITION_BYTES: usize = 1_024;

/// The memory of the loaded share partitions, by principal.
#[derive(Clone, Debug)]
pub struct LeaderMemory(Arc<Mutex<FairShare<Principal>>>);

/// The memory of one share partition. Dropping the charge releases it.
#[derive(Debug)]
pub struct Charge {
    memory: LeaderMemory,
    owner: Principal,
    bytes: usize,
}

impl LeaderMemory {
    /// Creates an empty account with a limit of `max_bytes` for all principals together.
    pub fn new(max_bytes: usize) -> Self {
        Self(Arc::new(Mutex::new(FairShare::new(max_bytes))))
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
    ) -> Result<Charge, ErrorCode> {
        let bytes = PARTITION_BYTES + key.group.len();
        let mut account = self.0.lock();
        if !replaces && let Err(error) = account.check(owner, bytes) {
            tracing::warn!(
                principal = %owner,
                "Cannot load a share partition: {error}. Raise barnabas.session.cache.max.bytes."
            );
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        account.charge(owner, bytes);
        Ok(Charge { memory: self.clone(), owner: owner.clone(), bytes })
    }

    /// Writes the memory in use as a metric.
    pub fn collect(&self, out: &mut Exposition) {
        let help = "Estimated memory of the share partitions that this broker has loaded.";
        out.gauge("barnabas_share_partitions_bytes", help, &[], self.0.lock().total() as f64);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.memory.0.lock().release(&self.owner, self.bytes);
    }
}
