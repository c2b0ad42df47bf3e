//! Tracks the requests to lift a fence whose outcome is unknown.
//!
//! The source can apply such a request after a later one that sets the fence again, and its config APIs have no
//! conditional change. A promotion therefore waits until the source has given up on the request.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The longest time for which Kafka tries to forward a request to its controller (KIP-590).
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(60);

/// The topics whose fence an earlier request may still remove, each with the end of that period.
#[derive(Debug, Default)]
pub(crate) struct LateRequests(BTreeMap<String, Instant>);

impl LateRequests {
    /// Records that a request to lift the fence of `topic` may still be in flight at `now`.
    pub(crate) fn record(&mut self, topic: &str, now: Instant) {
        self.0.retain(|_, until| *until > now);
        self.0.insert(topic.to_owned(), now + FORWARDING_TIMEOUT);
    }

    /// Checks that a new fence of `topic` would stay in place.
    ///
    /// # Errors
    /// The reason to wait, with the remaining time.
    pub(crate) fn check(&self, topic: &str, now: Instant) -> Result<(), String> {
        let Some(until) = self.0.get(topic).filter(|until| **until > now) else { return Ok(()) };
        Err(format!(
            "the source may still apply an unconfirmed request to lift the previous fence of topic {topic}; the \
             promotion continues in {} s",
            (*until - now).as_secs() + 1
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unconfirmed_request_delays_only_the_next_fence_of_its_topic() {
        let (mut late, start) = (LateRequests::default(), Instant::now());
        late.record("orders", start);
        late.record("refunds", start + FORWARDING_TIMEOUT / 2);
        assert!(late.check("orders", start + FORWARDING_TIMEOUT / 2).is_err());
        assert_eq!(late.check("logs", start), Ok(()));
        assert_eq!(late.check("orders", start + FORWARDING_TIMEOUT), Ok(()));
        assert!(late.check("refunds", start + FORWARDING_TIMEOUT).is_err());
    }
}
