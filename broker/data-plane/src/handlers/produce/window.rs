//! Detects the producers whose requests in flight limit their throughput to a topic that is replicated through the bucket.
//!
//! Such a producer has a backlog: its batches are large and old when they arrive. It also sends only right after a response,
//! which distinguishes it from one that copies old records or has a slow clock.

use std::time::Duration;

use broker_security::context::RequestContext;
use parking_lot::Mutex;
use protocol_codec::records::ValidatedBatch;
use tokio::time::Instant;

use crate::broker::Broker;

/// A batch of a backlog has at least half of Java's default `batch.size`, and a newest record of this age.
const BACKLOG_BYTES_MIN: usize = 8 << 10;
const BACKLOG_AGE_MS: i64 = 2_000;

/// A request that arrives this soon after a response has probably waited for it. This is a fifth of the default tick.
const RESPONSE_DELAY_MAX: Duration = Duration::from_millis(50);

/// A producer is limited at this score. A request that has waited adds one, and any other subtracts [`SCORE_PENALTY`].
const SCORE_LIMITED: u32 = 20;
const SCORE_PENALTY: u32 = 4;

#[derive(Debug, Default)]
struct Window {
    last_response: Option<Instant>,
    score: u32,
}

/// A request in the producer's window. Dropping it records the time of the response.
#[derive(Debug)]
pub(super) struct WindowSlot<'a>(&'a Mutex<Window>);

/// Records a request with `acks=all`, given its first batch for such a `topic`.
#[cold]
pub(super) fn occupy<'a>(
    broker: &Broker,
    context: &'a RequestContext,
    topic: &str,
    batch: &ValidatedBatch,
) -> WindowSlot<'a> {
    let slot = WindowSlot(context.connection.extensions.get());
    let header = batch.header();
    let age_ms = broker.clock().wall_ms().saturating_sub(header.max_timestamp);
    let mut window = slot.0.lock();
    let has_waited = window.last_response.is_some_and(|at| at.elapsed() <= RESPONSE_DELAY_MAX);
    window.score = if has_waited && age_ms >= BACKLOG_AGE_MS && header.size() >= BACKLOG_BYTES_MIN {
        SCORE_LIMITED.min(window.score + 1)
    } else {
        window.score.saturating_sub(SCORE_PENALTY)
    };
    if window.score == SCORE_LIMITED
        && let Some(transport) = &broker.node().transport
    {
        transport.report_limited_producer(context.client_id.as_deref().unwrap_or_default(), topic);
    }
    drop(window);
    slot
}

impl Drop for WindowSlot<'_> {
    fn drop(&mut self) {
        self.0.lock().last_response = Some(Instant::now());
    }
}
