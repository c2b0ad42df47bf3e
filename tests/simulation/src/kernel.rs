//! A deterministic replacement for the parts of the operating system that a node uses: the scheduler, the clocks, random
//! numbers and TCP.
//!
//! The threads are real, but only one runs at a time. It runs until it calls one of the [`overrides`] of libc, where the
//! seed selects the next thread. When all threads wait, the time jumps to the next timer. A simulated process is a set of
//! threads and descriptors. Killing it means that its threads never run again, so no destructor runs.
//!
//! Invariant: no decision depends on a memory address, the real time or the real scheduler.

mod descriptors;
mod overrides;
mod scheduler;
mod tcp;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::time::Duration;

use fastrand::Rng;

use self::descriptors::{Descriptor, Fd};
use self::scheduler::{Event, Thread, ThreadId, TimerKey, WaitReason};

pub(crate) use self::overrides::turn::{exit, prepare_process};

/// The true time at the start of every run, in milliseconds since the Unix epoch.
pub(crate) const START_MS: i64 = 1_800_000_000_000;

/// A node's ID, or [`CLIENTS`].
pub(crate) type MachineId = i32;

/// The machine of the clients and the operator. Its clock shows the true time.
pub(crate) const CLIENTS: MachineId = 0;

static KERNEL: Mutex<Option<Kernel>> = Mutex::new(None);

thread_local! {
    /// The overrides pass the calls of other threads on to libc.
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

/// The behaviour of the scheduler and the network. The default has no faults.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Conditions {
    /// The longest ordinary delay of a TCP segment.
    pub(crate) latency: Duration,
    /// The probability that a segment is delayed for seconds.
    pub(crate) delay_probability: f64,
    /// The probability that a segment resets its connection.
    pub(crate) reset_probability: f64,
    /// Some requests between nodes arrive seconds after their sender has seen a reset, as they can behind a proxy.
    pub(crate) has_late_requests: bool,
    /// The probability that a thread is descheduled for milliseconds at a [`preemption_point`].
    pub(crate) preemption_probability: f64,
}

/// The state of a machine that outlives its process.
#[derive(Debug, Default)]
pub(crate) struct Hardware {
    /// The difference between its system clock and the true time.
    pub(crate) clock_error_ms: i64,
    /// Its threads do not run before this time.
    pub(crate) paused_until: Duration,
    /// The times until which its segments to other machines are dropped, on all connections or those to one port.
    pub(crate) blocked_until: BTreeMap<(MachineId, Option<u16>), Duration>,
    is_off: bool,
    booted_at: Duration,
}

struct Kernel {
    now: Duration,
    rng: Rng,
    conditions: Conditions,
    /// A hash of all scheduling decisions and all bytes that were sent.
    trace: u64,
    machines: BTreeMap<MachineId, Hardware>,
    threads: Vec<Thread>,
    current: ThreadId,
    /// The preemption points since the last scheduling decision.
    calls_without_wait: u32,
    ready: Vec<ThreadId>,
    waiting: BTreeSet<(WaitReason, ThreadId)>,
    timers: BTreeMap<TimerKey, Event>,
    timers_created: u64,
    descriptors: Vec<Descriptor>,
    listeners: BTreeMap<(MachineId, u16), Fd>,
    /// For each API key, the time after which the next request is late.
    next_late_request: BTreeMap<[u8; 2], Duration>,
    /// The time by which all segments that were sent so far are due.
    delayed_until: Duration,
}

impl Kernel {
    fn machine_id(&self) -> MachineId {
        self.threads[self.current].machine
    }

    fn hardware(&mut self, machine: MachineId) -> &mut Hardware {
        self.machines.entry(machine).or_default()
    }

    fn trace(&mut self, value: u64) {
        // The multiplier is the prime of FNV-1a.
        self.trace = (self.trace.rotate_left(5) ^ value).wrapping_mul(0x100_0000_01b3);
    }
}

/// Runs `access`, which must not call an override. The lock is always free, because only one thread runs.
fn with<T>(access: impl FnOnce(&mut Kernel) -> T) -> T {
    // A panic must be able to print its message.
    let was_simulated = IS_SIMULATED.replace(false);
    let mut kernel = KERNEL.try_lock().expect("only one thread uses the kernel");
    let result = access(kernel.as_mut().expect("the kernel has started"));
    IS_SIMULATED.set(was_simulated);
    result
}

/// Puts the calling thread and all threads that it starts under the control of the seed.
pub(crate) fn start(seed: u64) {
    *KERNEL.lock().expect("the kernel starts once") = Some(Kernel {
        now: Duration::ZERO,
        rng: Rng::with_seed(seed),
        conditions: Conditions::default(),
        trace: 0,
        machines: BTreeMap::new(),
        threads: vec![Thread::new(CLIENTS)],
        current: 0,
        calls_without_wait: 0,
        ready: Vec::new(),
        waiting: BTreeSet::new(),
        timers: BTreeMap::new(),
        timers_created: 0,
        descriptors: Vec::new(),
        listeners: BTreeMap::new(),
        next_late_request: BTreeMap::new(),
        delayed_until: Duration::ZERO,
    });
    IS_SIMULATED.set(true);
}

/// Returns whether the functions of this module may be called.
pub(crate) fn is_simulated() -> bool {
    IS_SIMULATED.get()
}

/// Returns the simulated time since the start of the run.
pub(crate) fn now() -> Duration {
    with(|kernel| kernel.now)
}

/// Returns the time until which a delayed segment can stall its connection.
pub(crate) fn delayed_until() -> Duration {
    with(|kernel| kernel.delayed_until)
}

/// Returns the true time in milliseconds since the Unix epoch.
pub(crate) fn true_time_ms() -> i64 {
    START_MS + now().as_millis() as i64
}

/// Draws from the generator of the seed.
pub(crate) fn random<T>(draw: impl FnOnce(&mut Rng) -> T) -> T {
    with(|kernel| draw(&mut kernel.rng))
}

/// Returns a hash of everything that has happened.
pub(crate) fn trace() -> u64 {
    with(|kernel| kernel.trace)
}

/// Returns the machine of the calling thread.
pub(crate) fn current_machine() -> MachineId {
    with(|kernel| kernel.machine_id())
}

pub(crate) fn address(machine: MachineId) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, machine as u8)
}

pub(crate) fn set_conditions(conditions: Conditions) {
    with(|kernel| kernel.conditions = conditions);
}

/// Reads or changes the state of a machine. `access` must not call this module.
pub(crate) fn hardware<T>(machine: MachineId, access: impl FnOnce(&mut Hardware) -> T) -> T {
    with(|kernel| access(kernel.hardware(machine)))
}

/// Starts the process of a machine, and boots the machine first if it is off.
pub(crate) fn spawn_process(machine: MachineId, main: impl FnOnce() + Send + 'static) {
    let first_thread = with(|kernel| kernel.threads.len());
    std::thread::spawn(main);
    with(|kernel| {
        kernel.threads[first_thread].machine = machine;
        let now = kernel.now;
        let hardware = kernel.hardware(machine);
        if std::mem::take(&mut hardware.is_off) {
            hardware.booted_at = now;
        }
    });
}

/// Waits until no other thread is runnable or preempted. Only such a thread can hold a lock that all nodes share, so call
/// this before pausing a machine.
pub(crate) fn wait_until_idle() {
    while !with(|kernel| kernel.is_idle()) {
        wait(WaitReason::Sleep, Some(Duration::from_micros(200)));
    }
}

/// Kills the process of a machine, which closes its connections.
pub(crate) fn kill(machine: MachineId) {
    wait_until_idle();
    with(|kernel| {
        kernel.end_threads(machine);
        kernel.close_sockets(machine);
    });
}

/// Cuts the power of a machine. Its peers are not notified.
pub(crate) fn power_off(machine: MachineId) {
    wait_until_idle();
    with(|kernel| kernel.hardware(machine).is_off = true);
    kill(machine);
}

/// Sometimes lets other threads overtake the calling one.
pub(crate) fn preemption_point() {
    if let Some(delay) = with(Kernel::preemption) {
        wait(WaitReason::Preempted, Some(delay));
    }
}

/// Blocks the calling thread. Returns `false` if the timeout has expired.
fn wait(reason: WaitReason, timeout: Option<Duration>) -> bool {
    switch(|kernel| {
        kernel.block(kernel.current, reason, timeout);
        kernel.next_thread()
    });
    with(|kernel| !kernel.threads[kernel.current].has_timed_out)
}

/// Runs the thread that `select` returns, and returns when the calling thread is selected again.
fn switch(select: impl FnOnce(&mut Kernel) -> ThreadId) {
    let (own, next) = with(|kernel| {
        let own = kernel.threads[kernel.current].turn;
        kernel.current = select(kernel);
        (own, kernel.threads[kernel.current].turn)
    });
    if !std::ptr::eq(own, next) {
        next.give();
        own.take();
    }
}
