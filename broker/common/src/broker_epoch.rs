//! The broker epoch (KIP-380), shared by the tasks that send it to the controller.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// The epoch of this broker's registration, or -1 before the first one. Clones share the value.
#[derive(Clone, Debug)]
pub struct BrokerEpoch(Arc<AtomicI64>);

impl BrokerEpoch {
    /// Returns the current epoch.
    pub fn get(&self) -> i64 {
        self.0.load(Ordering::Acquire)
    }

    /// Sets the epoch after a registration.
    pub fn set(&self, epoch: i64) {
        self.0.store(epoch, Ordering::Release);
    }
}

impl Default for BrokerEpoch {
    fn default() -> Self {
        Self(Arc::new(AtomicI64::new(-1)))
    }
}
