//! Tracks the time of a follower's last fetch for a partition without new records.
//!
//! A fetch session skips its idle partitions, so the leader state does not receive their fetches. It needs their time
//! nevertheless: without it, the first append after a long pause would remove a healthy follower from the ISR. An
//! [`IdleFetch`] links the follower to the time of its session's last request, which is stored once per request.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use protocol_codec::{BrokerId, Offset};

use super::LeaderState;

/// The time of a fetch session's last request, in monotonic milliseconds.
#[derive(Clone, Debug)]
pub struct LastFetch(Arc<AtomicI64>);

/// Counts each request of a session as a fetch of one partition at its log end offset. Drop it when the partition
/// changes or leaves the session.
#[derive(Debug)]
pub struct IdleFetch(Arc<Link>);

#[derive(Debug)]
pub(super) struct Link {
    broker_id: BrokerId,
    session: LastFetch,
    /// The time of the last request that counts, or `i64::MAX` while the [`IdleFetch`] exists.
    ended_ms: AtomicI64,
}

impl Default for LastFetch {
    fn default() -> Self {
        Self(Arc::new(AtomicI64::new(i64::MIN)))
    }
}

impl LastFetch {
    /// Records a request. The [`IdleFetch`] of each changed partition must have been dropped before.
    #[inline]
    pub fn set(&self, now_ms: i64) {
        self.0.store(now_ms, SeqCst);
    }
}

impl Drop for IdleFetch {
    fn drop(&mut self) {
        self.0.ended_ms.store(self.0.session.0.load(SeqCst), SeqCst);
    }
}

impl LeaderState {
    /// Starts to count the requests of `session` as fetches of a follower. Returns `None` unless the follower has all
    /// records up to `log_end` and is in the ISR or a pending proposal, because other fetches can change the ISR.
    pub(crate) fn start_idle_fetch(
        &mut self,
        broker_id: BrokerId,
        log_end: Offset,
        session: &LastFetch,
    ) -> Option<IdleFetch> {
        let follower = self.followers.iter().find(|follower| follower.id == broker_id)?;
        if follower.end != Some(log_end) || !self.is_in_maximal_isr(broker_id) {
            return None;
        }
        let ended_ms = AtomicI64::new(i64::MAX);
        let link = Arc::new(Link { broker_id, session: session.clone(), ended_ms });
        self.idle_fetches.push(link.clone());
        Some(IdleFetch(link))
    }

    /// Updates the fetch times of the followers from their sessions. Call it before any method that uses these times.
    pub(crate) fn apply_idle_fetches(&mut self) {
        self.idle_fetches.retain(|link| {
            // The session's time is loaded first, so a request after the end of the link is never counted.
            let session_ms = link.session.0.load(SeqCst);
            let ended_ms = link.ended_ms.load(SeqCst);
            let fetched_ms = if ended_ms == i64::MAX { session_ms } else { ended_ms };
            for follower in self.followers.iter_mut().filter(|item| item.id == link.broker_id) {
                follower.fetched_ms = follower.fetched_ms.max(fetched_ms);
                follower.caught_up_ms = follower.caught_up_ms.max(fetched_ms);
            }
            ended_ms == i64::MAX
        });
    }
}
