//! Conditions that stop consuming early: a closed stdout, an idle timeout, and SIGINT or SIGTERM for group members,
//! which must leave the group before exiting.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

pub(in crate::cli) struct StopSignal(Pin<Box<dyn Future<Output = ()>>>);

impl StopSignal {
    /// Must be called within the runtime.
    pub(in crate::cli) fn new(by_signals: bool) -> io::Result<Self> {
        if !by_signals {
            return Ok(Self(Box::pin(stdout_closed())));
        }
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        Ok(Self(Box::pin(async move {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                () = stdout_closed() => {}
            }
        })))
    }

    /// Also stops when the idle timer expires.
    pub(in crate::cli) fn or_idle(self, timer: IdleTimer) -> Self {
        let Self(other) = self;
        Self(Box::pin(async move {
            tokio::select! {
                () = other => {}
                () = timer.expired() => {}
            }
        }))
    }

    /// Waits for the stop condition.
    pub(in crate::cli) async fn reached(&mut self) {
        (&mut self.0).await;
    }
}

/// Tracks how long no record has arrived. Clones share the timer.
#[derive(Clone, Debug)]
pub(in crate::cli) struct IdleTimer {
    /// `None` while a record is being written, so that a slow reader does not count as idle time.
    since: Arc<Mutex<Option<Instant>>>,
    limit: Duration,
}

impl IdleTimer {
    pub(in crate::cli) fn new(limit: Duration) -> Self {
        Self { since: Arc::new(Mutex::new(Some(Instant::now()))), limit }
    }

    pub(super) fn pause(&self) {
        *self.since.lock() = None;
    }

    /// Restarts the timer once all received records are written.
    pub(super) fn resume(&self) {
        self.since.lock().get_or_insert_with(Instant::now);
    }

    async fn expired(self) {
        loop {
            let since = *self.since.lock();
            let idle = since.map_or(Duration::ZERO, |since| since.elapsed());
            let left = self.limit.saturating_sub(idle);
            if left.is_zero() {
                return;
            }
            sleep(left).await;
        }
    }
}

/// Waits until the reader closes the pipe. Otherwise `consume --follow | head -1` would run until the next record.
async fn stdout_closed() {
    // Reopen the pipe, so that only this descriptor is non-blocking.
    match pipe::OpenOptions::new().open_sender("/proc/self/fd/1") {
        Ok(stdout) if stdout.ready(Interest::ERROR).await.is_ok() => {}
        Err(error) if error.raw_os_error() == Some(Errno::NXIO.raw_os_error()) && is_pipe() => {}
        // Stdout is not a pipe.
        _ => std::future::pending().await,
    }
}

/// Distinguishes a closed pipe from a socket, which cannot be reopened either.
fn is_pipe() -> bool {
    use std::os::unix::fs::FileTypeExt as _;
    std::fs::metadata("/proc/self/fd/1").is_ok_and(|stdout| stdout.file_type().is_fifo())
}
