//! The memory for the responses that are being uploaded or downloaded.

use std::sync::Arc;

use node_common::memory::defaults;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A budget with one permit per byte. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Memory {
    permits: Arc<Semaphore>,
    limit: usize,
}

impl Memory {
    pub(crate) fn new() -> Self {
        let limit = defaults::TRANSIT.bytes().min(Semaphore::MAX_PERMITS);
        Self { permits: Arc::new(Semaphore::new(limit)), limit }
    }

    /// Charges `bytes` until the permit is dropped, or returns the cause of a fallback.
    pub(crate) fn charge(&self, bytes: u32) -> Result<OwnedSemaphorePermit, String> {
        self.permits.clone().try_acquire_many_owned(bytes).map_err(|_| {
            format!(
                "a response needs {bytes} bytes, but only {} of the {} bytes for the bucket are free; give this \
                 broker more memory",
                self.permits.available_permits(),
                self.limit
            )
        })
    }
}
