//! An in-flight request. Its connection polls it inside its tracing span, and its panics are caught.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};
use std::time::Instant;

use broker_metrics::Metrics;
use broker_security::context::RequestContext;
use node_common::blocking;
use tracing::Span;

use crate::api::{Api, Waits};
use crate::response::{CompletedRequest, Fault, RequestFuture};

/// A request in progress.
pub struct InFlightRequest<'a> {
    api: &'static Api,
    is_long: bool,
    metrics: &'a Metrics,
    trace: RequestTrace,
    future: RequestFuture<'a>,
}

/// The header fields that are needed for tracing and metrics while the handler runs.
#[derive(Debug)]
pub struct RequestTrace {
    version: i16,
    received: Instant,
    span: Span,
}

impl RequestTrace {
    /// Opens the tracing span for a request.
    pub fn new(context: &RequestContext) -> Self {
        let span = tracing::debug_span!(
            "request",
            api = %context.api_key,
            version = context.api_version,
            correlation_id = context.correlation_id,
            peer = %context.connection.peer,
        );
        Self { version: context.api_version, received: context.received, span }
    }
}

impl<'a> InFlightRequest<'a> {
    /// Wraps the future of a started request.
    pub fn new(
        api: &'static Api,
        request_bytes: usize,
        metrics: &'a Metrics,
        trace: RequestTrace,
        future: RequestFuture<'a>,
    ) -> Self {
        Self { api, is_long: api.runs.is_long(request_bytes), metrics, trace, future }
    }

    /// Returns how this request affects its connection while it waits.
    pub fn waits(&self) -> Waits {
        self.api.waits
    }

    /// Polls the request. Must not be called again after it has returned `Ready`.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<CompletedRequest, Fault>> {
        let _entered = self.trace.span.enter();
        // A handler that panicked is never polled again, and shared state is behind locks that do not poison.
        let future = &mut self.future;
        let polled = catch_unwind(AssertUnwindSafe(|| {
            blocking::allow_if(self.is_long, || future.as_mut().poll(cx))
        }));
        let result = match polled {
            Ok(Poll::Pending) => return Poll::Pending,
            Ok(Poll::Ready(result)) => result,
            Err(_) => Err(Fault::Panic { api: self.api.key, version: self.trace.version }),
        };
        let elapsed = self.trace.received.elapsed();
        tracing::debug!(?elapsed, ok = result.is_ok(), "Completed request");
        self.metrics.requests.record(self.api.key, self.trace.version, elapsed);
        Poll::Ready(result)
    }
}

impl std::fmt::Debug for InFlightRequest<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InFlightRequest").field("api", &self.api.key).finish_non_exhaustive()
    }
}
