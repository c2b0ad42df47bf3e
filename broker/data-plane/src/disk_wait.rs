//! Lets the clients of a saturated log directory wait without a thread. Reads of cached records do not wait.
//!
//! Neither do the requests of brokers. They are few, and the fetches of followers carry the acknowledgements that producers
//! wait for.

use std::sync::Arc;

use protocol_codec::Offset;
use storage::fs::watch::Gate;
use storage::{Log, LogDir, page_cache};

use crate::broker::Broker;

/// The way in which a request uses its logs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Access {
    Read,
    Append,
}

impl Access {
    #[inline]
    pub(crate) fn gate(self, dir: &LogDir) -> Gate<'_> {
        match self {
            Self::Read => dir.io().readers(),
            Self::Append => dir.io().writers(),
        }
    }

    /// Returns whether any log directory is saturated.
    #[inline]
    pub(crate) fn may_have_to_wait(self, broker: &Broker) -> bool {
        broker.log_manager().log_dirs().any(|dir| self.gate(dir).is_saturated())
    }
}

/// The log directory for which a request must wait before it uses its partitions.
///
/// A request waits only once, because two directories may never have room at the same time. It waits for the busiest one,
/// so that requests cannot pile up there by way of another.
#[derive(Debug, Default)]
pub(crate) struct Bottleneck(Option<(Arc<LogDir>, Access)>);

impl Bottleneck {
    /// Considers a read of `max_bytes` from `offset`.
    pub(crate) fn add_read(&mut self, log: &Log, offset: Offset, max_bytes: usize) {
        if self.is_exceeded_by(log, Access::Read) && !page_cache::is_cached(log, offset, max_bytes)
        {
            self.0 = Some((Arc::clone(log.dir()), Access::Read));
        }
    }

    /// Considers an append.
    pub(crate) fn add_append(&mut self, log: &Log) {
        if self.is_exceeded_by(log, Access::Append) {
            self.0 = Some((Arc::clone(log.dir()), Access::Append));
        }
    }

    fn is_exceeded_by(&self, log: &Log, access: Access) -> bool {
        let gate = access.gate(log.dir());
        gate.is_saturated()
            && self.0.as_ref().is_none_or(|(dir, access)| gate.active() > access.gate(dir).active())
    }

    /// Waits until the request may start. Returns `false` if it has no bottleneck.
    pub(crate) async fn wait(self) -> bool {
        let Some((dir, access)) = self.0 else { return false };
        access.gate(&dir).wait().await;
        true
    }
}
