//! Checks for local disks that are slow to fsync.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use broker_admin::doctor::{Check, Finding};
use node_common::sort::OrderBy as _;

/// Even a hard disk is faster than this.
const SYNC_TIME_MAX: Duration = Duration::from_millis(50);

/// The number of fsyncs to time, because a single one may be delayed by other I/O.
const SYNCS: usize = 5;

/// Measures the fsync latency of a local log directory. The error explains why it could not be measured.
pub(super) fn check_local(path: &Path) -> Result<Option<Finding>, String> {
    let time = sync_time(path).map_err(|error| {
        format!("cannot measure the fsync latency of {}: {error}", path.display())
    })?;
    Ok(evaluate_sync(path, time))
}

/// Returns the median fsync latency.
fn sync_time(path: &Path) -> io::Result<Duration> {
    const PAGE: [u8; 4096] = [0; 4096];
    // An unnamed temporary file is invisible in the directory and leaves nothing behind.
    let mut file = storage::platform::unnamed_file(path)?;
    let mut times = [Duration::ZERO; SYNCS];
    for time in &mut times {
        let started = Instant::now();
        file.write_all(&PAGE)?;
        file.sync_data()?;
        *time = started.elapsed();
    }
    times.order_by(Ord::cmp);
    Ok(times.get(SYNCS / 2).copied().unwrap_or_default())
}

fn evaluate_sync(path: &Path, time: Duration) -> Option<Finding> {
    (time > SYNC_TIME_MAX).then(|| {
        let message = format!(
            "fsync on the disk of {} takes {} ms, which slows everything that waits for it \
             (metadata changes, flush.messages); use a local SSD that is not shared with other \
             workloads",
            path.display(),
            time.as_millis()
        );
        Finding::advice(Check::Disks, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_slow_fsync_and_leaves_no_files() {
        let directory = tempfile::tempdir().unwrap();
        assert!(evaluate_sync(directory.path(), SYNC_TIME_MAX).is_none());
        assert!(evaluate_sync(directory.path(), 2 * SYNC_TIME_MAX).is_some());
        // This fails on file systems without `O_TMPFILE`.
        let _ = check_local(directory.path());
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }
}
