//! Conditions that stop consuming early: a closed stdout, an idle timeout, and SIGINT or SIGTERM for group members,
//! which must leave the group before exiting.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::pin::Pin;

use broker_records::print::IdleTimer;
use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};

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

/// Waits until the reader closes the pipe. Otherwise `consume --follow | head -1` would run until the next record.
async fn stdout_closed() {
    if let Some(stdout) = stdout_pipe() {
        while let Ok(ready) = stdout.ready(Interest::WRITABLE).await {
            if ready.is_write_closed() {
                return;
            }
            // This clears the readiness, so that the loop waits for the next event.
            let _ = stdout.try_io(|| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
        }
    }
    std::future::pending().await
}

/// Registers stdout for readiness events if it is a pipe. Writes to it still block.
fn stdout_pipe() -> Option<pipe::Sender> {
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned().ok()?);
    let is_pipe = stdout.metadata().ok()?.file_type().is_fifo();
    is_pipe.then(|| pipe::Sender::from_file_unchecked(stdout).ok())?
}
