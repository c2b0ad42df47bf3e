//! The ordered queue of a connection's in-flight requests.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use broker_security::context::ConnectionInfo;
use broker_transport::budget::MemoryBudget;
use broker_transport::cpu;
use broker_transport::output::Output;
use broker_transport::processing::Demand;
use protocol_codec::ApiKey;

use super::CloseReason;
use crate::api::Waits;
use crate::broker::Broker;
use crate::dispatch::{InFlightRequest, overlaps};
use crate::handlers::fetch::pipeline::FetchPipeline;
use crate::response::{CompletedRequest, Fault, Reply};

/// The maximum number of in-flight requests per connection.
const PENDING_MAX: usize = 256;

/// The in-flight requests of one connection.
#[derive(Debug)]
pub struct InFlightRequests<'a> {
    slots: VecDeque<Slot<'a>>,
    /// The number of unfinished requests.
    running: usize,
    /// The number of unfinished requests that no other request may overlap.
    exclusive: usize,
    /// Whether a request has failed. The connection closes after the earlier responses, and no later request may start.
    has_failed: bool,
    /// The broker-wide count of waiting requests.
    waiting: &'a AtomicUsize,
    connection: &'a Arc<ConnectionInfo>,
    broker: &'a Broker,
}

#[derive(Debug)]
enum Slot<'a> {
    Running(InFlightRequest<'a>),
    Finished(Result<CompletedRequest, Fault>),
}

impl<'a> InFlightRequests<'a> {
    /// Creates an empty queue for `connection`.
    pub fn new(
        waiting: &'a AtomicUsize,
        connection: &'a Arc<ConnectionInfo>,
        broker: &'a Broker,
    ) -> Self {
        let slots = VecDeque::new();
        Self { slots, running: 0, exclusive: 0, has_failed: false, waiting, connection, broker }
    }

    /// Returns whether no request is in flight.
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns whether the only in-flight request is waiting and cannot be overlapped.
    pub(crate) fn waits_alone(&self) -> bool {
        self.slots.len() == 1 && self.exclusive == 1
    }

    /// Returns whether the running requests are the fetches of a follower, which further fetches may overlap.
    pub(crate) fn is_fetch_pipeline(&self) -> bool {
        self.running > 0 && FetchPipeline::of(self.connection).fetches() == self.running
    }

    /// Returns whether the only in-flight request is a long poll that can be cancelled if the client disconnects.
    pub(crate) fn ends_with_client(&self) -> bool {
        let waits = |slot: &Slot<'_>| matches!(slot, Slot::Running(running) if running.waits() == Waits::WhileConnected);
        self.slots.len() == 1 && self.slots.front().is_some_and(waits)
    }

    /// Cancels the in-flight requests when their responses cannot be sent. Requests that a disconnected client sent
    /// later are still processed.
    pub(crate) fn abandon(&mut self) {
        self.waiting.fetch_sub(self.running, Ordering::Relaxed);
        self.running = 0;
        self.exclusive = 0;
        self.slots.clear();
    }

    /// Returns whether another request fits into the queue.
    pub(crate) fn has_capacity(&self) -> bool {
        self.slots.len() < PENDING_MAX
    }

    /// Returns whether this request may start, given the requests in flight.
    pub fn may_start(&self, frame: &[u8]) -> bool {
        let may_overlap = || {
            self.exclusive == 0 && overlaps(frame)
                || frame.starts_with(&ApiKey::Fetch.code().to_be_bytes())
                    && self.is_fetch_pipeline()
        };
        self.running == 0
            || !self.has_failed
                && !self.connection.is_held()
                && self.has_capacity()
                && may_overlap()
    }

    /// Starts a request. Most requests finish in this first poll.
    pub fn start(&mut self, mut request: InFlightRequest<'a>, cx: &mut Context<'_>) {
        match request.poll(cx) {
            Poll::Ready(result) => {
                self.has_failed |= result.is_err();
                self.slots.push_back(Slot::Finished(result));
            }
            Poll::Pending => {
                self.running += 1;
                self.exclusive += usize::from(request.waits() != Waits::Overlapping);
                self.waiting.fetch_add(1, Ordering::Relaxed);
                self.slots.push_back(Slot::Running(request));
            }
        }
    }

    /// Polls the running requests. Returns `true` if the next response is ready or another request may start.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        let was_held = self.connection.is_held();
        if self.running > 0 {
            for slot in &mut self.slots {
                let Slot::Running(request) = slot else { continue };
                let Poll::Ready(result) = request.poll(cx) else { continue };
                self.running -= 1;
                self.exclusive -= usize::from(request.waits() != Waits::Overlapping);
                self.waiting.fetch_sub(1, Ordering::Relaxed);
                let result = revalidate(self.broker, self.connection, request.waits()).and(result);
                self.has_failed |= result.is_err();
                *slot = Slot::Finished(result);
            }
        }
        let is_released = was_held && !self.connection.is_held();
        is_released || matches!(self.slots.front(), Some(Slot::Finished(_)))
    }

    /// Polls the requests if one waits for a turn at the CPU or at a disk, and always returns `Pending`. A client that
    /// does not read its responses could otherwise keep the turn from other connections.
    pub(crate) fn poll_queued(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.running > 0 && cpu::is_queued(self.connection) {
            self.poll(cx);
        }
        Poll::Pending
    }

    /// Moves the finished responses at the front to `output`, and returns how long to throttle the client.
    ///
    /// # Errors
    /// A request failed fatally, or there is no memory for its response.
    pub fn take_finished(
        &mut self,
        output: &mut Output,
        response_budget: &MemoryBudget,
    ) -> Result<Duration, CloseReason> {
        // After an error, the client would take a later response for the missing one.
        self.write_finished(output, response_budget).inspect_err(|_| self.abandon())
    }

    fn write_finished(
        &mut self,
        output: &mut Output,
        response_budget: &MemoryBudget,
    ) -> Result<Duration, CloseReason> {
        let mut throttle = Duration::ZERO;
        while let Some(Slot::Finished(_)) = self.slots.front() {
            let Some(Slot::Finished(result)) = self.slots.pop_front() else { break };
            let completed = match result {
                Err(Fault::Rejected(Some(last))) => {
                    last.write_to(output)?;
                    return Err(Fault::Rejected(None).into());
                }
                result => result?,
            };
            throttle = throttle.max(completed.throttle);
            if let Reply::Response(response) = completed.reply {
                output.is_for_node = completed.is_for_node;
                let bytes = response.memory_bytes();
                if !output.charge(bytes, response_budget) {
                    return Err(CloseReason::NoMemory { bytes });
                }
                if output.exceeds_budget(bytes) && !completed.is_for_node {
                    // Otherwise every connection could leave one large response unread.
                    let budget = &self.broker.net().processing;
                    let demand = Demand { bytes, is_listing: false };
                    let charge =
                        completed.charge.or_else(|| budget.try_charge(self.connection, demand));
                    let Some(charge) = charge else {
                        budget.count_rejection();
                        return Err(CloseReason::NoMemory { bytes });
                    };
                    output.keep_charge(charge);
                }
                response.write_to(output)?;
            }
        }
        if self.slots.is_empty() && self.slots.capacity() > 16 {
            self.slots = VecDeque::new();
        }
        Ok(throttle)
    }
}

/// Revalidates the credential after a long poll, so that a revoked client gets no data that arrived later. Other
/// requests always get their response, for example when a user deletes itself.
fn revalidate(broker: &Broker, client: &ConnectionInfo, waits: Waits) -> Result<(), Fault> {
    if waits == Waits::WhileConnected {
        broker.authenticator().confirm(client, || broker.clock().wall_ms())?;
    }
    Ok(())
}

impl Drop for InFlightRequests<'_> {
    fn drop(&mut self) {
        self.waiting.fetch_sub(self.running, Ordering::Relaxed);
    }
}
