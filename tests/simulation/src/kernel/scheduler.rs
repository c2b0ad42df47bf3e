//! Selects the thread that runs next, and advances the time.

use std::time::Duration;

use super::descriptors::Fd;
use super::overrides::turn::Turn;
use super::{CLIENTS, Kernel, MachineId};

/// The time that passes with each scheduling decision, so that a busy loop cannot stop the clock.
const STEP: Duration = Duration::from_micros(2);

const PREEMPTION_MAX: Duration = Duration::from_millis(20);

/// Far more than the recovery of all logs of a run needs.
const CALLS_WITHOUT_WAIT_MAX: u32 = 100_000;

pub(super) type ThreadId = usize;

/// The deadline of a timer, and a unique number.
pub(super) type TimerKey = (Duration, u64);

/// The event for which a thread waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WaitReason {
    Sleep,
    Preempted,
    /// A futex of the standard library, by its address.
    Futex(usize),
    /// A futex of `parking_lot`, by its address.
    Parked(usize),
    Epoll(Fd),
    Exit(ThreadId),
}

pub(super) enum Event {
    Timeout(ThreadId),
    /// The pause of the thread's machine ends.
    Resume(ThreadId),
    /// The queued segments of a socket arrive.
    Transmit(Fd),
}

pub(super) struct Thread {
    pub(super) machine: MachineId,
    pub(super) turn: &'static Turn,
    pub(super) handle: libc::pthread_t,
    /// The result of its last wait.
    pub(super) has_timed_out: bool,
    pub(super) has_ended: bool,
    /// The futex that `parking_lot` uses for this thread, once it is known.
    parker: Option<usize>,
    wait: Option<(WaitReason, Option<TimerKey>)>,
}

impl Thread {
    pub(super) fn new(machine: MachineId) -> Self {
        let turn = Box::leak(Box::default());
        Self {
            machine,
            turn,
            handle: 0,
            has_timed_out: false,
            has_ended: false,
            parker: None,
            wait: None,
        }
    }
}

impl Kernel {
    pub(super) fn schedule(&mut self, delay: Duration, event: Event) -> TimerKey {
        self.timers_created += 1;
        let key = (self.now.saturating_add(delay), self.timers_created);
        self.timers.insert(key, event);
        key
    }

    pub(super) fn block(&mut self, id: ThreadId, reason: WaitReason, timeout: Option<Duration>) {
        let timer = timeout.map(|timeout| self.schedule(timeout, Event::Timeout(id)));
        if let WaitReason::Parked(address) = reason {
            self.threads[id].parker = Some(address);
        }
        self.waiting.insert((reason, id));
        self.threads[id].wait = Some((reason, timer));
    }

    fn unblock(&mut self, id: ThreadId, has_timed_out: bool) {
        let Some((reason, timer)) = self.threads[id].wait.take() else { return };
        self.waiting.remove(&(reason, id));
        if let Some(timer) = timer {
            self.timers.remove(&timer);
        }
        self.threads[id].has_timed_out = has_timed_out;
        self.ready.push(id);
    }

    fn first_waiter(&self, reason: WaitReason) -> Option<ThreadId> {
        self.waiting.range((reason, 0)..=(reason, ThreadId::MAX)).next().map(|(_, id)| *id)
    }

    /// Appends one thread that waits for `reason` to the runnable ones. Returns `false` if there is none.
    pub(super) fn wake(&mut self, reason: WaitReason) -> bool {
        self.first_waiter(reason).map(|id| self.unblock(id, false)).is_some()
    }

    /// Returns the thread that a futex of `parking_lot` belongs to, which the caller must run next. The thread may have
    /// just timed out, or be about to wait.
    pub(super) fn unpark(&mut self, address: usize) -> Option<ThreadId> {
        self.wake(WaitReason::Parked(address));
        let position =
            self.ready.iter().position(|id| self.threads[*id].parker == Some(address))?;
        Some(self.ready.remove(position))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.ready.is_empty() && self.first_waiter(WaitReason::Preempted).is_none()
    }

    /// Returns for how long the current thread is descheduled, if it is.
    pub(super) fn preemption(&mut self) -> Option<Duration> {
        self.calls_without_wait += 1;
        assert!(self.calls_without_wait < CALLS_WITHOUT_WAIT_MAX, "a thread is in a busy loop");
        let is_preempted =
            self.machine_id() != CLIENTS && self.rng.f64() < self.conditions.preemption_probability;
        is_preempted.then(|| PREEMPTION_MAX.mul_f64(self.rng.f64()))
    }

    /// Removes and returns a random runnable thread. Advances the time until there is one.
    pub(super) fn next_thread(&mut self) -> ThreadId {
        self.now += STEP;
        self.calls_without_wait = 0;
        loop {
            self.fire_timers();
            assert!(!self.ready.is_empty(), "all threads wait without a timeout");
            let id = self.ready.swap_remove(self.rng.usize(..self.ready.len()));
            let paused_until = self.hardware(self.threads[id].machine).paused_until;
            if self.threads[id].has_ended {
                continue;
            }
            if paused_until > self.now {
                self.schedule(paused_until - self.now, Event::Resume(id));
                continue;
            }
            self.trace(self.now.as_nanos() as u64 ^ (id as u64) << 48);
            return id;
        }
    }

    fn fire_timers(&mut self) {
        while let Some(timer) = self.timers.first_entry()
            && (self.ready.is_empty() || timer.key().0 <= self.now)
        {
            self.now = self.now.max(timer.key().0);
            match timer.remove() {
                Event::Timeout(id) => self.unblock(id, true),
                Event::Resume(id) => self.ready.push(id),
                Event::Transmit(fd) => self.transmit(fd),
            }
        }
    }

    pub(super) fn end_threads(&mut self, machine: MachineId) {
        for id in 0..self.threads.len() {
            if self.threads[id].machine == machine {
                self.threads[id].has_ended = true;
                self.unblock(id, false);
            }
        }
        self.ready.retain(|id| !self.threads[*id].has_ended);
    }
}
