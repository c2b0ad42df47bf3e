//! Repeats the step of each workload on its own thread, and checks that it makes progress.
//!
//! A step returns an error if a fault can explain it, such as a lost group membership. It panics if the cluster has
//! broken a guarantee. The first panic ends the run.

use std::sync::{Condvar, Mutex};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use tests::process::TEST_TIMEOUT;

use crate::options::Options;

/// The time between an error and the next attempt.
pub(crate) const BACKOFF: Duration = Duration::from_millis(200);

/// The result of a step, or of a part of one.
pub(crate) type Outcome<T = ()> = Result<T, String>;

/// The clock of a run.
pub(crate) struct Run<'a> {
    pub(crate) options: &'a Options,
    started: Instant,
    has_failed: Mutex<bool>,
    failure: Condvar,
}

impl<'a> Run<'a> {
    pub(crate) fn start(options: &'a Options) -> Self {
        let has_failed = Mutex::new(false);
        let failure = Condvar::new();
        Self { options, started: Instant::now(), has_failed, failure }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Sleeps until `time` after the start. Returns `false` if the run ends first.
    pub(crate) fn sleep_until(&self, time: Duration) -> bool {
        let timeout = time.min(self.options.duration).saturating_sub(self.elapsed());
        let has_failed = self.has_failed.lock().expect("no holder panics");
        let woken = self.failure.wait_timeout_while(has_failed, timeout, |has_failed| !*has_failed);
        !*woken.expect("no holder panics").0 && self.elapsed() < self.options.duration
    }

    /// Starts a thread whose panic ends the run.
    pub(crate) fn spawn<'scope>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        name: &str,
        body: impl FnOnce() + Send + 'scope,
    ) -> ScopedJoinHandle<'scope, ()> {
        let thread = thread::Builder::new().name(name.to_owned()).spawn_scoped(scope, move || {
            let _guard = EndOnPanic(self);
            body();
        });
        thread.expect("a thread can be started")
    }
}

struct EndOnPanic<'a>(&'a Run<'a>);

impl Drop for EndOnPanic<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            *self.0.has_failed.lock().expect("no holder panics") = true;
            self.0.failure.notify_all();
        }
    }
}

/// The client of a workload.
pub(crate) trait Steps: Send {
    /// Runs a step. Steps are numbered from 0, so the number can make names unique.
    fn step(&mut self, number: u64) -> Outcome;

    /// Runs the last checks, after all workloads and faults have stopped.
    fn finish(&mut self) {}
}

impl<F: FnMut(u64) -> Outcome + Send> Steps for F {
    fn step(&mut self, number: u64) -> Outcome {
        self(number)
    }
}

pub(crate) struct Workload<'a> {
    pub(crate) name: String,
    /// The time from the start of a step to the start of the next.
    interval: Duration,
    steps: Box<dyn Steps + 'a>,
    succeeded: u64,
    failed: u64,
}

impl<'a> Workload<'a> {
    pub(crate) fn new(name: &str, interval_ms: u64, steps: impl Steps + 'a) -> Self {
        let name = name.to_owned();
        let interval = Duration::from_millis(interval_ms);
        Self { name, interval, steps: Box::new(steps), succeeded: 0, failed: 0 }
    }

    /// Runs steps until the run ends and at least one has succeeded.
    pub(crate) fn repeat(&mut self, run: &Run<'_>) {
        let mut next = Duration::ZERO;
        let mut last_success = Instant::now();
        while run.sleep_until(next) || self.succeeded == 0 {
            next = run.elapsed() + self.interval.div_f64(run.options.speed);
            match self.steps.step(self.succeeded + self.failed) {
                Ok(()) => {
                    self.succeeded += 1;
                    last_success = Instant::now();
                }
                Err(error) => {
                    self.failed += 1;
                    println!("{:>5} s  {}: {error}", run.elapsed().as_secs(), self.name);
                    let stall = last_success.elapsed();
                    assert!(stall < TEST_TIMEOUT, "no step has succeeded for {stall:.0?}");
                    thread::sleep(BACKOFF);
                }
            }
        }
    }

    /// Runs the last checks, and prints a row of the summary.
    pub(crate) fn finish(&mut self) {
        let Self { name, succeeded, failed, .. } = self;
        self.steps.finish();
        println!("| {name} | {} | {failed} |", *succeeded + *failed);
        // The constant allows for a short run that consists mostly of faults.
        assert!(*failed <= 20 + *succeeded / 10, "faults cannot explain so many errors of {name}");
    }
}
