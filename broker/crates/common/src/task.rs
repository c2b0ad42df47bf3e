//! Background tasks.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Runs `task` in the background, like [`tokio::spawn`].
///
/// Tokio's task code is compiled twice for each type of future. This function boxes the future, so that all callers
/// share one copy.
///
/// # Panics
/// Panics outside a Tokio runtime.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

fn spawn_boxed(task: Pin<Box<dyn Future<Output = ()> + Send>>) -> JoinHandle<()> {
    tokio::spawn(task)
}
