//! Reads a response from the bucket for a follower.

use std::sync::Arc;

use broker_tier::Tier;
use bytes::Bytes;
use node_common::blocking;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::REQUEST_TIMEOUT;
use crate::fallback::Fallback;
use crate::memory::Memory;
use crate::pointer::Pointer;

#[derive(Debug)]
pub(crate) struct Downloads {
    tier: Arc<Tier>,
    memory: Memory,
    pub(crate) fallback: Fallback,
}

/// A response that counts against the memory until its records have been appended.
struct Charged {
    bytes: Vec<u8>,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Downloads {
    pub(crate) fn new(tier: Arc<Tier>, memory: Memory) -> Self {
        Self { tier, memory, fallback: Fallback::new("download") }
    }

    /// Returns the decrypted response, or `None` after a failure.
    pub(crate) async fn download(self: Arc<Self>, pointer: Bytes) -> Option<Bytes> {
        let result = self.read(&pointer).await;
        result
            .inspect(|_| self.fallback.on_success())
            .map_err(|cause| self.fallback.on_failure(cause))
            .ok()
    }

    async fn read(&self, pointer: &[u8]) -> Result<Bytes, String> {
        let Pointer { object, position, len, key } = Pointer::decode(pointer)
            .ok_or("the leader has sent an unknown type of pointer; upgrade this broker")?;
        let memory = self.memory.charge(len)?;
        let bucket = self.tier.bucket();
        let path = object.path();
        let range = u64::from(position)..u64::from(position) + u64::from(len);
        let sealed = timeout(REQUEST_TIMEOUT, bucket.get_range(&path, range)).await.map_err(|_| {
            format!(
                "a read from {} took more than {REQUEST_TIMEOUT:?}; check that the store is running and in this region",
                bucket.url()
            )
        })?;
        let sealed = sealed.map_err(|error| error.to_string())?;
        blocking::allow(|| {
            let mut bytes = Vec::from(sealed);
            if !key.open(&mut bytes) {
                return Err(format!(
                    "{}/{path} differs from the leader's upload; check who else writes to the bucket",
                    bucket.url()
                ));
            }
            Ok(Bytes::from_owner(Charged { bytes, _memory: memory }))
        })
    }
}
