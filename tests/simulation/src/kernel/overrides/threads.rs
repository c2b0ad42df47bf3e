//! The overrides for threads, futexes, clocks and random numbers.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use libc::{c_int, c_long, c_uint, c_void, clockid_t, pthread_attr_t, pthread_t, timespec};

use super::to_c;
use super::turn::Turn;
use crate::kernel::scheduler::{Thread, WaitReason};
use crate::kernel::tcp::SysResult;
use crate::kernel::{IS_SIMULATED, START_MS, preemption_point, switch, wait, with};

/// The monotonic clocks start at this value, so that code can subtract from them.
const UPTIME: Duration = Duration::from_secs(1_000);

/// A thread yields while it spins, often until a deadline. Time must therefore pass.
const YIELD_TIME: Duration = Duration::from_micros(200);

type Routine = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

struct Start {
    turn: &'static Turn,
    routine: Routine,
    argument: *mut c_void,
}

overrides! {
    fn pthread_create(
        handle: *mut pthread_t, attributes: *const pthread_attr_t, routine: Routine, argument: *mut c_void
    ) -> c_int {
        let mut thread = with(|kernel| Thread::new(kernel.machine_id()));
        let start = Box::into_raw(Box::new(Start { turn: thread.turn, routine, argument }));
        let error = call_libc!(pthread_create(
            handle => *mut pthread_t,
            attributes => *const pthread_attr_t,
            run_thread => Routine,
            start.cast() => *mut c_void
        ) -> c_int);
        assert_eq!(error, 0, "cannot start a thread; raise `ulimit -u`");
        thread.handle = *handle;
        with(|kernel| {
            kernel.ready.push(kernel.threads.len());
            kernel.threads.push(thread);
        });
        0
    }

    fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
        let is_running = |thread: &Thread| thread.handle == handle && !thread.has_ended;
        if let Some(id) = with(|kernel| kernel.threads.iter().rposition(is_running)) {
            wait(WaitReason::Exit(id), None);
        }
        call_libc!(pthread_join(handle => pthread_t, result => *mut *mut c_void) -> c_int)
    }

    fn sched_yield() -> c_int {
        wait(WaitReason::Sleep, Some(YIELD_TIME));
        0
    }

    fn nanosleep(time: *const timespec, remaining: *mut timespec) -> c_int {
        wait(WaitReason::Sleep, Some(duration(&*time)));
        0
    }

    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, remaining: *mut timespec) -> c_int {
        let start = if flags == libc::TIMER_ABSTIME { read_clock(clock) } else { Duration::ZERO };
        wait(WaitReason::Sleep, Some(duration(&*time).saturating_sub(start)));
        0
    }

    fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        let now = read_clock(clock);
        time.write(timespec { tv_sec: now.as_secs() as i64, tv_nsec: now.subsec_nanos().into() });
        0
    }

    fn getrandom(buffer: *mut u8, len: usize, flags: c_uint) -> isize {
        with(|kernel| (0..len).for_each(|index| buffer.add(index).write(kernel.rng.u8(..))));
        len as isize
    }

    fn syscall(number: c_long, a: *mut u8, b: usize, c: usize, d: *const timespec, e: usize, f: usize) -> c_long
    where (matches!(number, libc::SYS_futex | libc::SYS_getrandom)) {
        let operation = b as c_int & !libc::FUTEX_PRIVATE_FLAG;
        if number == libc::SYS_getrandom {
            getrandom(a, b, 0) as c_long
        } else if operation == libc::FUTEX_WAKE {
            futex_wake(a.addr(), c as u32)
        } else {
            to_c(futex_wait(AtomicU32::from_ptr(a.cast()), operation, c as u32, d.as_ref().map(duration)))
        }
    }
}

/// Passes control to the next thread when it is dropped.
struct ExitGuard;

impl Drop for ExitGuard {
    fn drop(&mut self) {
        if IS_SIMULATED.replace(false) {
            let next = with(|kernel| {
                kernel.threads[kernel.current].has_ended = true;
                kernel.wake(WaitReason::Exit(kernel.current));
                kernel.current = kernel.next_thread();
                kernel.threads[kernel.current].turn
            });
            next.give();
        }
    }
}

unsafe extern "C" fn run_thread(start: *mut c_void) -> *mut c_void {
    thread_local!(static EXIT: ExitGuard = const { ExitGuard });
    // SAFETY: `pthread_create` has passed its box to this thread.
    let Start { turn, routine, argument } = *unsafe { Box::from_raw(start.cast::<Start>()) };
    turn.take();
    IS_SIMULATED.set(true);
    // Thread-local values are dropped in reverse order, so the other destructors are simulated too.
    EXIT.with(|_| ());
    // SAFETY: These are the arguments of `pthread_create`.
    unsafe { routine(argument) }
}

fn duration(time: &timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn read_clock(clock: clockid_t) -> Duration {
    with(|kernel| match clock {
        libc::CLOCK_REALTIME => {
            let start_ms = START_MS + kernel.hardware(kernel.machine_id()).clock_error_ms;
            Duration::from_millis(start_ms as u64) + kernel.now
        }
        libc::CLOCK_BOOTTIME => {
            UPTIME + kernel.now - kernel.hardware(kernel.machine_id()).booted_at
        }
        _ => UPTIME + kernel.now,
    })
}

fn futex_wait(
    word: &AtomicU32,
    operation: c_int,
    expected: u32,
    time: Option<Duration>,
) -> SysResult<c_long> {
    if word.load(Ordering::Relaxed) != expected {
        return Err(libc::EAGAIN);
    }
    let address = word.as_ptr().addr();
    let is_woken = match operation {
        libc::FUTEX_WAIT => wait(WaitReason::Parked(address), time),
        libc::FUTEX_WAIT_BITSET => {
            let now = read_clock(libc::CLOCK_MONOTONIC);
            wait(WaitReason::Futex(address), time.map(|deadline| deadline.saturating_sub(now)))
        }
        _ => panic!("futex operation {operation} is not simulated"),
    };
    if is_woken { Ok(0) } else { Err(libc::ETIMEDOUT) }
}

fn futex_wake(address: usize, count_max: u32) -> c_long {
    if let Some(woken) = with(|kernel| kernel.unpark(address)) {
        // Whether `parking_lot` hands a lock over or only releases it depends on the lock's address. Both have the same
        // result if the woken thread runs first.
        switch(|kernel| {
            kernel.ready.push(kernel.current);
            woken
        });
        return 1;
    }
    let wake = |_: &u32| with(|kernel| kernel.wake(WaitReason::Futex(address)));
    let woken = (0..count_max).take_while(wake).count();
    preemption_point();
    woken as c_long
}
