//! Lets the consumers of a saturated log directory wait without a thread, unless their records are in the page cache.
//!
//! Followers do not wait. They are few, and their fetches carry the acknowledgements that producers wait for.

use std::sync::Arc;

use protocol_codec::Offset;
use storage::{Log, LogDir, LogManager, page_cache};

/// Returns whether any read may have to wait.
#[inline]
pub(crate) fn is_any_dir_saturated(logs: &LogManager) -> bool {
    logs.log_dirs().any(|dir| dir.io().is_saturated())
}

/// The log directory for which a request must wait before it reads its partitions.
///
/// A request waits only once, because two directories may never have room at the same time. It waits for the busiest one,
/// so that readers cannot pile up there by way of another.
#[derive(Debug, Default)]
pub(crate) struct Bottleneck(Option<Arc<LogDir>>);

impl Bottleneck {
    /// Considers a read of `max_bytes` from `offset`.
    pub(crate) fn add(&mut self, log: &Log, offset: Offset, max_bytes: usize) {
        let dir = log.dir();
        let is_busier = |other: &Arc<LogDir>| dir.io().active_reads() > other.io().active_reads();
        if dir.io().is_saturated()
            && self.0.as_ref().is_none_or(is_busier)
            && !page_cache::is_cached(log, offset, max_bytes)
        {
            self.0 = Some(Arc::clone(dir));
        }
    }

    /// Waits until the reads may start. Returns `false` if none of them had to wait.
    pub(crate) async fn wait(self) -> bool {
        let Some(dir) = self.0 else { return false };
        dir.io().wait_for_turn().await;
        true
    }
}
