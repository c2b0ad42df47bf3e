//! Decides how long responses go directly after the store has failed.
//!
//! The backoff starts short and doubles with each failure. One slow request therefore costs little traffic, and an outage
//! delays the producers only rarely.

use std::time::Duration;

use broker_client::json_api::tier::TransportFallback;
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use tokio::time::Instant;

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// Failures that are this old no longer count, because the topics have become idle or direct.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// The recent failures of the uploads or of the downloads.
#[derive(Debug)]
pub(crate) struct Fallback {
    /// `upload` or `download`.
    direction: &'static str,
    outage: Mutex<Option<Outage>>,
}

/// A series of failures without a success.
#[derive(Debug)]
struct Outage {
    since: Instant,
    failed_at: Instant,
    backoff: Duration,
    cause: String,
}

impl Outage {
    fn is_backing_off(&self) -> bool {
        self.failed_at.elapsed() < self.backoff
    }

    fn is_current(&self) -> bool {
        self.failed_at.elapsed() < FORGET_AFTER
    }
}

impl Fallback {
    pub(crate) fn new(direction: &'static str) -> Self {
        Self { direction, outage: Mutex::default() }
    }

    /// Returns whether the store is currently avoided.
    pub(crate) fn is_active(&self) -> bool {
        self.outage.lock().as_ref().is_some_and(Outage::is_backing_off)
    }

    /// Starts a backoff. The requests that were in flight together count as one failure.
    pub(crate) fn on_failure(&self, cause: String) {
        let now = Instant::now();
        let mut outage = self.outage.lock();
        match outage.as_mut().filter(|outage| outage.is_current()) {
            Some(outage) if outage.is_backing_off() => {}
            Some(outage) => {
                if outage.backoff == BACKOFF_MIN {
                    tracing::warn!(
                        "Replicating directly, because each {} fails: {cause}",
                        self.direction
                    );
                }
                outage.failed_at = now;
                outage.backoff = BACKOFF_MAX.min(2 * outage.backoff);
                outage.cause = cause;
            }
            None => {
                *outage = Some(Outage { since: now, failed_at: now, backoff: BACKOFF_MIN, cause })
            }
        }
    }

    /// Ends the outage, unless the request was in flight when it began.
    pub(crate) fn on_success(&self) {
        let ended = self.outage.lock().take_if(|outage| !outage.is_backing_off());
        if ended.is_some_and(|outage| outage.backoff > BACKOFF_MIN) {
            tracing::info!(
                "Replicating through the bucket again: the last {} has succeeded",
                self.direction
            );
        }
    }

    /// Returns the outage, unless it consists of a single failure.
    pub(crate) fn status(&self) -> Option<TransportFallback> {
        let outage = self.outage.lock();
        let outage = outage.as_ref().filter(|it| it.is_current() && it.backoff > BACKOFF_MIN)?;
        let seconds = (outage.failed_at - outage.since).as_secs();
        Some(TransportFallback { seconds, cause: outage.cause.clone() })
    }

    pub(crate) fn collect(&self, out: &mut Exposition) {
        let help =
            "Time for which the replication through the bucket has been failing, in seconds.";
        let seconds = self.status().map_or(0, |status| status.seconds);
        let labels = [("direction", self.direction)];
        out.gauge("barnabas_transit_fallback_seconds", help, &labels, seconds as f64);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Fails twice at once, and returns the length of the backoff in seconds.
    async fn fail(fallback: &Fallback) -> u64 {
        (0..2).for_each(|_| fallback.on_failure("timeout".to_owned()));
        let start = Instant::now();
        while fallback.is_active() {
            advance(Duration::from_secs(1)).await;
        }
        start.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn the_backoff_doubles_until_a_request_succeeds() {
        let fallback = Fallback::new("upload");
        assert_eq!((fail(&fallback).await, fallback.status()), (1, None));
        for expected in [2, 4, 8, 16, 30, 30] {
            assert_eq!(fail(&fallback).await, expected);
        }
        assert_eq!(fallback.status().unwrap().seconds, 61);
        fallback.on_success();
        assert_eq!((fail(&fallback).await, fallback.status()), (1, None));
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_is_forgotten_without_requests() {
        let fallback = Fallback::new("upload");
        assert_eq!([fail(&fallback).await, fail(&fallback).await], [1, 2]);
        advance(FORGET_AFTER).await;
        assert_eq!((fallback.status(), fail(&fallback).await), (None, 1));
    }
}
