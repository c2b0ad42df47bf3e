//! The async runtime of a command.

use std::io;
use std::pin::{Pin, pin};

use tokio::runtime::Builder;

/// A Tokio runtime whose scheduler loop is compiled once, instead of once for each command.
#[derive(Debug)]
pub(super) struct Runtime(tokio::runtime::Runtime);

impl Runtime {
    pub(super) fn current_thread() -> io::Result<Self> {
        Builder::new_current_thread().enable_all().build().map(Self)
    }

    /// Creates a runtime with worker threads, so that connections stay alive while stdin or stdout blocks.
    pub(super) fn threaded() -> io::Result<Self> {
        Builder::new_multi_thread().worker_threads(2).enable_all().build().map(Self)
    }

    /// Runs `work` to completion on the calling thread.
    pub(super) fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        let work = pin!(work);
        let mut output = None;
        self.block_on_dyn(pin!(async { output = Some(work.await) }));
        output.unwrap_or_else(|| unreachable!("the future has completed"))
    }

    /// Shuts down without waiting for blocking tasks, such as DNS lookups.
    pub(super) fn shutdown_background(self) {
        self.0.shutdown_background();
    }

    fn block_on_dyn(&self, work: Pin<&mut dyn Future<Output = ()>>) {
        self.0.block_on(work);
    }
}
