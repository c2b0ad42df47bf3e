//! A panic ends the piece of work in which it happens, not the thread that has more to do.
//!
//! Invariant: none is silent. Who isolates gets the reason, and takes down what the work may have
//! left half done: a log, a log directory, or nothing.

use std::any::Any;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Does `work`. If it panics, the error is what the panic said.
///
/// What `work` shares with others is behind locks that a panic does not poison.
pub(crate) fn isolated<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| message(&*panic).to_owned())
}

/// Does `work` that leaves nothing half done for others. A panic is logged, with `what` it was, and
/// gives `None`.
pub fn attempt<T>(what: impl Display, work: impl FnOnce() -> T) -> Option<T> {
    let done = isolated(work);
    done.inspect_err(|reason| tracing::error!(reason, "Caught a panic in {what}; continuing")).ok()
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("unknown")
}
