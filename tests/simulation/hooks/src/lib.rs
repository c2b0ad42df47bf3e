//! The hooks through which the simulation injects defects into the product and counts its rare branches.
//!
//! The product does not use this crate. The program `add-hooks` copies the sources, and adds the calls that the
//! [patches](patch) describe to the copy. The state is process-wide, because the simulation runs one seed per process.

pub mod patch;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// The names of the defects that this build can inject. It is empty unless `add-hooks` has patched the sources.
pub const DEFECTS: &[&str] = &[];

/// The names of the branches that this build counts. It is empty unless `add-hooks` has patched the sources.
pub const RARE_BRANCHES: &[&str] = &[];

static INJECTED: OnceLock<&str> = OnceLock::new();

/// The count of each of [`RARE_BRANCHES`]. A lock could change the schedule of a seed.
static COUNTS: [AtomicU64; RARE_BRANCHES.len()] =
    [const { AtomicU64::new(0) }; RARE_BRANCHES.len()];

/// Turns a defect on for all nodes, until the process exits.
///
/// # Panics
///
/// Panics if a defect is already injected.
pub fn inject(defect: &'static str) {
    assert!(INJECTED.set(defect).is_ok(), "a process can inject only one defect");
}

/// Returns whether [`inject`] has been called for this defect.
pub fn is_injected(defect: &str) -> bool {
    INJECTED.get() == Some(&defect)
}

/// Counts one execution of the branch that has this index in [`RARE_BRANCHES`].
pub fn reach(branch: usize) {
    COUNTS[branch].fetch_add(1, Ordering::Relaxed);
}

/// Returns the name and the count of each branch that the nodes of this process have reached.
pub fn reached() -> impl Iterator<Item = (&'static str, u64)> {
    let counts = COUNTS.iter().map(|count| count.load(Ordering::Relaxed));
    RARE_BRANCHES.iter().copied().zip(counts).filter(|(_, count)| *count > 0)
}
