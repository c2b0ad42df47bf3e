//! Detects transactional producers that have died, which close their connection soon after a write.
//!
//! A producer that is alive also closes a connection, but only after it has been idle. Only a change of the transactional
//! ID on a connection takes the shared lock.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use broker_security::context::RequestContext;
use parking_lot::Mutex;

/// No client closes an idle connection sooner by default. franz-go's `ConnIdleTimeout` is the shortest, with 20 s or more.
const IDLE_MIN: Duration = Duration::from_secs(15);

/// The table is cleared when it reaches this size.
const PRODUCERS_MAX: usize = 10_000;

/// Whether each producer has died, by the hash of its transactional ID.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    has_died: Mutex<HashMap<u64, Arc<AtomicBool>>>,
    hasher: RandomState,
}

/// The last transactional write on a connection. It is dropped when the connection closes.
#[derive(Debug, Default)]
struct LastWrite(Mutex<Option<Write>>);

#[derive(Debug)]
struct Write {
    producer: u64,
    at: Instant,
    has_died: Arc<AtomicBool>,
}

impl Producers {
    /// Records a write of the producer with this transactional ID.
    pub(crate) fn on_write(&self, transactional_id: &str, context: &RequestContext) {
        let producer = self.hasher.hash_one(transactional_id);
        let mut last = context.connection.extensions.get::<LastWrite>().0.lock();
        if let Some(write) = last.as_mut().filter(|write| write.producer == producer) {
            write.at = context.received;
            return;
        }
        let mut table = self.has_died.lock();
        if table.len() >= PRODUCERS_MAX {
            table.clear();
        }
        let has_died = Arc::default();
        table.insert(producer, Arc::clone(&has_died));
        *last = Some(Write { producer, at: context.received, has_died });
    }

    /// Returns whether the producer's newest connection has closed before it was idle.
    pub(super) fn has_died(&self, transactional_id: &str) -> bool {
        let producer = self.hasher.hash_one(transactional_id);
        self.has_died.lock().get(&producer).is_some_and(|it| it.load(Ordering::Relaxed))
    }
}

impl Drop for LastWrite {
    fn drop(&mut self) {
        if let Some(write) = self.0.get_mut() {
            write.has_died.store(write.at.elapsed() < IDLE_MIN, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol_codec::ApiKey;

    use super::*;

    #[test]
    fn producer_has_died_unless_it_was_idle_or_has_reconnected() {
        let producers = Producers::default();
        let write = |idle: Duration| {
            let mut context = RequestContext::internal(ApiKey::Produce, 12);
            context.received -= idle;
            producers.on_write("writer", &context);
            context
        };
        drop(write(IDLE_MIN));
        assert!(!producers.has_died("writer"));
        let old = write(Duration::ZERO);
        let new = write(Duration::ZERO);
        drop(old);
        assert!(!producers.has_died("writer"));
        drop(new);
        assert!(producers.has_died("writer") && !producers.has_died("other"));
    }
}
