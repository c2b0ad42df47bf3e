//! A process-wide switch that disables the store's fsyncs, for a node whose data is deleted when it exits.

use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_ENABLED: AtomicBool = AtomicBool::new(false);

/// Makes all stores of this process temporary: they never fsync, and **sled deletes its files when a store is dropped**.
/// Only `barnabas dev` calls this.
pub fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

pub(super) fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// Calls [`File::sync_all`], unless stores are temporary.
pub(super) fn sync_all(file: &File) -> io::Result<()> {
    if is_enabled() { Ok(()) } else { file.sync_all() }
}

/// Calls [`File::sync_data`], unless stores are temporary.
pub(super) fn sync_data(file: &File) -> io::Result<()> {
    if is_enabled() { Ok(()) } else { file.sync_data() }
}
