//! The requests of one connection that have started and whose answers have not left, in order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use broker_security::context::ConnectionInfo;
use broker_transport::budget::MemoryBudget;
use broker_transport::output::Output;
use broker_transport::processing::Demand;

use super::End;
use crate::api::Waits;
use crate::broker::Broker;
use crate::dispatch::{Running, overlaps};
use crate::response::{Answered, Fault, Reply};

/// Requests that one connection may have under way.
const PENDING_MAX: usize = 256;

/// The requests under way on one connection.
#[derive(Debug)]
pub struct Pending<'a> {
    slots: VecDeque<Slot<'a>>,
    /// How many slots have not finished.
    running: usize,
    /// How many of those are not to be overlapped.
    exclusive: usize,
    /// How many requests of the whole broker wait for something.
    waiting: &'a AtomicUsize,
    connection: &'a Arc<ConnectionInfo>,
    broker: &'a Broker,
}

#[derive(Debug)]
enum Slot<'a> {
    Running(Running<'a>),
    Finished(Result<Answered, Fault>),
}

impl<'a> Pending<'a> {
    pub fn new(
        waiting: &'a AtomicUsize,
        connection: &'a Arc<ConnectionInfo>,
        broker: &'a Broker,
    ) -> Self {
        let slots = VecDeque::new();
        Self { slots, running: 0, exclusive: 0, waiting, connection, broker }
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// A single request waits, and nothing may start beside it.
    pub fn waits_alone(&self) -> bool {
        self.slots.len() == 1 && self.exclusive == 1
    }

    /// A single request is under way, and its answer is for nobody once the client has gone.
    pub fn ends_with_client(&self) -> bool {
        let waits = |slot: &Slot<'_>| matches!(slot, Slot::Running(one) if one.waits() == Waits::WhileConnected);
        self.slots.len() == 1 && self.slots.front().is_some_and(waits)
    }

    /// The client has gone: what waits is for nobody. What he has sent behind it still counts.
    pub fn abandon(&mut self) {
        self.waiting.fetch_sub(self.running, Ordering::Relaxed);
        (self.running, self.exclusive) = (0, 0);
        self.slots.clear();
    }

    pub fn has_room(&self) -> bool {
        self.slots.len() < PENDING_MAX
    }

    /// Whether this request may start while those before it are still under way.
    pub fn may_start(&self, frame: &[u8]) -> bool {
        let may_overlap = self.exclusive == 0 && !self.connection.is_held();
        self.running == 0 || (may_overlap && overlaps(frame) && self.has_room())
    }

    /// Starts a request: most have finished when this returns.
    pub fn start(&mut self, mut request: Running<'a>, cx: &mut Context<'_>) {
        match request.poll(cx) {
            Poll::Ready(result) => self.slots.push_back(Slot::Finished(result)),
            Poll::Pending => {
                self.running += 1;
                self.exclusive += usize::from(request.waits() != Waits::Overlapping);
                self.waiting.fetch_add(1, Ordering::Relaxed);
                self.slots.push_back(Slot::Running(request));
            }
        }
    }

    /// Polls what is under way. True: the first answer is there, or another request may start.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        let was_held = self.connection.is_held();
        if self.running > 0 {
            for slot in &mut self.slots {
                let Slot::Running(request) = slot else { continue };
                let Poll::Ready(result) = request.poll(cx) else { continue };
                self.running -= 1;
                self.exclusive -= usize::from(request.waits() != Waits::Overlapping);
                self.waiting.fetch_sub(1, Ordering::Relaxed);
                let result = judge_again(self.broker, self.connection, request.waits()).and(result);
                *slot = Slot::Finished(result);
            }
        }
        let goes_on = was_held && !self.connection.is_held();
        goes_on || matches!(self.slots.front(), Some(Slot::Finished(_)))
    }

    /// Moves the answers whose turn it is to the output. Returns for how long the client is to be
    /// silent then.
    pub fn take_finished(
        &mut self,
        output: &mut Output,
        answers: &MemoryBudget,
    ) -> Result<Duration, End> {
        let mut throttle = Duration::ZERO;
        while let Some(Slot::Finished(_)) = self.slots.front() {
            let Some(Slot::Finished(result)) = self.slots.pop_front() else { break };
            let answered = match result {
                Err(Fault::Refused(Some(last))) => {
                    last.write_to(output)?;
                    return Err(Fault::Refused(None).into());
                }
                result => result?,
            };
            throttle = throttle.max(answered.throttle);
            if let Reply::Response(response) = answered.reply {
                let bytes = response.memory_bytes();
                if !output.charge(bytes, answers) {
                    return Err(End::NoMemory { bytes });
                }
                if output.exceeds_budget(bytes) && !answered.is_for_node {
                    // Otherwise every connection could leave one large response unread.
                    let budget = &self.broker.net().processing;
                    let demand = Demand { bytes, is_listing: false };
                    let charge =
                        answered.charge.or_else(|| budget.try_charge(self.connection, demand));
                    let Some(charge) = charge else {
                        budget.count_rejection();
                        return Err(End::NoMemory { bytes });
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

/// Whether what has waited may still be answered: what has come meanwhile is not for who was removed. Others hear the
/// end of what they have begun, as who removes himself does.
fn judge_again(broker: &Broker, client: &ConnectionInfo, waits: Waits) -> Result<(), Fault> {
    if waits == Waits::WhileConnected {
        broker.authenticator().confirm(client, || broker.clock().wall_ms())?;
    }
    Ok(())
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.waiting.fetch_sub(self.running, Ordering::Relaxed);
    }
}
