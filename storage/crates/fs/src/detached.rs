//! Short-lived threads that are never joined.

use std::io;
use std::sync::mpsc::sync_channel;
use std::thread::Builder;

/// Runs `work` on a new thread, which is detached before it can exit.
///
/// Dropping a `JoinHandle` calls `pthread_detach`. If the thread exits during that call, glibc reads its freed descriptor,
/// and can free the descriptor of an unrelated thread (glibc bug 19951).
///
/// # Errors
/// The operating system cannot create a thread.
pub fn spawn_detached(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (detaching, detached) = sync_channel::<()>(0);
    let thread = Builder::new().name(name.to_owned()).spawn(move || {
        let _disconnected = detached.recv();
        work();
    })?;
    drop(thread);
    drop(detaching);
    Ok(())
}
