//! Tracks the requests to set or lift a fence whose outcome is unknown.
//!
//! The source can apply such a request after a later one with the opposite effect, and its config APIs have no
//! conditional change. Until the source has given up on the request, a promotion therefore does not rely on a new
//! fence, and a lifted fence is not forgotten.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The longest time for which Kafka tries to forward a request to its controller (KIP-590).
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(60);

/// The effect of a request on a fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FenceRequest {
    Set,
    Lift,
}

/// The requests that the source may still apply to each topic, with the end of that period.
#[derive(Debug, Default)]
pub(crate) struct LateRequests(BTreeMap<(FenceRequest, String), Instant>);

impl LateRequests {
    /// Records that a `request` for `topic` may still be in flight at `now`.
    pub(crate) fn record(&mut self, request: FenceRequest, topic: &str, now: Instant) {
        self.0.retain(|_, until| *until > now);
        self.0.insert((request, topic.to_owned()), now + FORWARDING_TIMEOUT);
    }

    /// Returns whether an earlier request may still set the fence of `topic`.
    pub(crate) fn may_set(&self, topic: &str, now: Instant) -> bool {
        self.remaining(FenceRequest::Set, topic, now).is_some()
    }

    /// Checks that a new fence of `topic` would stay in place.
    ///
    /// # Errors
    /// The reason to wait, with the remaining time.
    pub(crate) fn check(&self, topic: &str, now: Instant) -> Result<(), String> {
        let Some(remaining) = self.remaining(FenceRequest::Lift, topic, now) else { return Ok(()) };
        Err(format!(
            "the source may still apply an unconfirmed request to lift the previous fence of topic {topic}; the \
             promotion continues in {} s",
            remaining.as_secs() + 1
        ))
    }

    fn remaining(&self, request: FenceRequest, topic: &str, now: Instant) -> Option<Duration> {
        let until = self.0.get(&(request, topic.to_owned()))?;
        (*until > now).then(|| *until - now)
    }
}

#[cfg(test)]
mod tests {
    use super::FenceRequest::{Lift, Set};
    use super::*;

    #[test]
    fn an_unconfirmed_request_delays_only_the_next_fence_of_its_topic() {
        let (mut late, start) = (LateRequests::default(), Instant::now());
        late.record(Lift, "orders", start);
        late.record(Lift, "refunds", start + FORWARDING_TIMEOUT / 2);
        assert!(late.check("orders", start + FORWARDING_TIMEOUT / 2).is_err());
        assert!(!late.may_set("orders", start));
        assert_eq!(late.check("logs", start), Ok(()));
        assert_eq!(late.check("orders", start + FORWARDING_TIMEOUT), Ok(()));
        assert!(late.check("refunds", start + FORWARDING_TIMEOUT).is_err());
    }

    #[test]
    fn an_unconfirmed_request_can_set_a_fence_until_its_timeout() {
        let (mut late, start) = (LateRequests::default(), Instant::now());
        late.record(Set, "orders", start);
        assert!(late.may_set("orders", start + FORWARDING_TIMEOUT / 2));
        assert!(!late.may_set("orders", start + FORWARDING_TIMEOUT));
        assert_eq!(late.check("orders", start), Ok(()));
    }
}
