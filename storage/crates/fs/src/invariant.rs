//! Reports the violations of the invariants that release builds check.
//!
//! A violation is a bug. A condition that a request, a race or an operator's action can cause is an ordinary error
//! instead. A wrong check fails on all nodes at once, so the caller stops only the affected work of one partition.

use std::fmt::{Arguments, Display};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

static VIOLATIONS: AtomicU64 = AtomicU64::new(0);

/// A violated invariant that has been logged and counted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Violation(Arc<str>);

impl Violation {
    /// Logs and counts a violation. `details` has the form "expected ..., but ...".
    #[cold]
    pub fn report(partition: &dyn Display, details: Arguments<'_>) -> Self {
        VIOLATIONS.fetch_add(1, Ordering::Relaxed);
        let message = format!(
            "Invariant violated in partition {partition}: {details}. The operation was stopped. Report this \
             bug, and restart the node as described in docs/operate/recovery.md#an-invariant-is-violated"
        );
        tracing::error!("{message}");
        Self(message.into())
    }

    /// Returns the number of violations that this process has reported.
    pub fn count() -> u64 {
        VIOLATIONS.load(Ordering::Relaxed)
    }
}

/// Returns a [`Violation`] from the enclosing function unless the condition holds. The other arguments are those of
/// [`Violation::report`], and are evaluated only for a violation.
#[macro_export]
macro_rules! ensure_invariant {
    ($condition:expr, $partition:expr, $($details:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err($crate::invariant::Violation::report(&$partition, format_args!($($details)+)));
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(value: i32) -> Result<(), Violation> {
        ensure_invariant!(value == 1, "t-0", "expected 1, but found {value}");
        Ok(())
    }

    #[test]
    fn only_a_violation_is_counted() {
        assert_eq!((check(1), Violation::count()), (Ok(()), 0));
        let message = check(2).unwrap_err().to_string();
        assert!(
            message.starts_with("Invariant violated in partition t-0: expected 1, but found 2.")
        );
        assert_eq!(Violation::count(), 1);
    }
}
