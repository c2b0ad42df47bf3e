//! Passes control between real threads.

use std::sync::atomic::{AtomicU32, Ordering};

use libc::{FUTEX_PRIVATE_FLAG, FUTEX_WAIT, FUTEX_WAKE, SYS_futex, c_int, c_long};

use crate::kernel::IS_SIMULATED;

/// The permission of one thread to run.
#[derive(Default)]
pub(in crate::kernel) struct Turn(AtomicU32);

impl Turn {
    pub(in crate::kernel) fn give(&self) {
        self.0.store(1, Ordering::Release);
        self.futex(FUTEX_WAKE, 1);
    }

    /// Waits for [`Turn::give`].
    pub(in crate::kernel) fn take(&self) {
        while self.0.swap(0, Ordering::Acquire) == 0 {
            self.futex(FUTEX_WAIT, 0);
        }
    }

    fn futex(&self, operation: c_int, value: u32) {
        // SAFETY: The word outlives the call, and there is no timeout.
        unsafe {
            call_libc!(syscall(
                SYS_futex => c_long,
                self.0.as_ptr() => *mut u32,
                operation | FUTEX_PRIVATE_FLAG => c_int,
                value => u32,
                0 => usize
            ) -> c_long);
        }
    }
}

/// Sets the options of the real process for a run. No other thread may exist.
pub(crate) fn prepare_process(core: usize) {
    /// A loop that never calls an override ends with SIGXCPU after this time.
    const CPU_SECONDS_MAX: u64 = 120;
    const HEAP_STEP_BYTES: c_int = 32 << 20;
    pin_to_core(core);
    // SAFETY: The process has one thread, and the pointer refers to a temporary value.
    unsafe {
        // Variables such as TOKIO_WORKER_THREADS and NOTIFY_SOCKET would change the run.
        libc::clearenv();
        libc::setrlimit(
            libc::RLIMIT_CPU,
            &libc::rlimit { rlim_cur: CPU_SECONDS_MAX, rlim_max: CPU_SECONDS_MAX + 1 },
        );
        // Threads never allocate concurrently, and returning memory would only cause page faults.
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_TOP_PAD, HEAP_STEP_BYTES);
        libc::mallopt(libc::M_MMAP_THRESHOLD, HEAP_STEP_BYTES);
    }
}

/// Keeps the calling thread and its future threads on one core, where a switch is several times cheaper. The nodes then
/// also see the same number of cores on every machine. `index` selects among the permitted cores.
fn pin_to_core(index: usize) {
    // SAFETY: A zeroed set is valid, and all pointers refer to local variables.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        assert_eq!(libc::sched_getaffinity(0, size_of_val(&set), &mut set), 0);
        let mut permitted =
            (0..libc::CPU_SETSIZE as usize).filter(|core| libc::CPU_ISSET(*core, &set));
        let core =
            permitted.nth(index % libc::CPU_COUNT(&set) as usize).expect("a core is permitted");
        libc::CPU_ZERO(&mut set);
        libc::CPU_SET(core, &mut set);
        assert_eq!(libc::sched_setaffinity(0, size_of_val(&set), &set), 0);
        // With this policy, a woken thread does not preempt the one that is about to wait.
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &libc::sched_param { sched_priority: 0 });
    }
}

/// Ends the real process without running another simulated thread.
pub(crate) fn exit(code: i32) -> ! {
    IS_SIMULATED.set(false);
    std::process::exit(code)
}
