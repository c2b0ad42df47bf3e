//! Checks for disks that are nearly full, offline, hung or slow to fsync.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use broker_client::admin::disks::Disk;

use super::finding::{Check, Finding};
use crate::cli::output::size;

/// With less free space, one busy hour can fill the disk.
const FREE_PERCENT_MIN: i64 = 5;

/// Even a hard disk is faster than this.
const SYNC_TIME_MAX: Duration = Duration::from_millis(50);

/// The number of fsyncs to time, because a single one may be delayed by other I/O.
const SYNCS: usize = 5;

pub(super) fn evaluate(disks: &BTreeMap<i32, Vec<Disk>>) -> Vec<Finding> {
    let each = disks.iter().flat_map(|(broker, disks)| disks.iter().map(|disk| (*broker, disk)));
    each.filter_map(|(broker, disk)| evaluate_disk(broker, disk)).collect()
}

fn evaluate_disk(broker: i32, disk: &Disk) -> Option<Finding> {
    let Disk { directory: path, total_bytes, usable_bytes, is_offline, is_hung } = disk;
    if *is_hung {
        let message = format!(
            "log directory {path} on broker {broker} is hung: its disk does not respond. Check the disk and the kernel \
             log; the directory returns to service when the disk responds"
        );
        return Some(Finding::problem(Check::Disks, message));
    }
    if *is_offline {
        let message = format!(
            "log directory {path} on broker {broker} is offline after an I/O error; check the \
             broker's log, fix the disk and restart the broker"
        );
        return Some(Finding::problem(Check::Disks, message));
    }
    let (total, usable) = (*total_bytes.as_ref()?, *usable_bytes.as_ref()?);
    (usable < total / 100 * FREE_PERCENT_MIN).then(|| {
        let left = size(u64::try_from(usable).unwrap_or(0));
        let message = format!(
            "only {left} is free on the disk of {path} on broker {broker}; add space, or lower \
             retention.ms or retention.bytes of the largest topics"
        );
        Finding::problem(Check::Disks, message)
    })
}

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
    times.sort();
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
    fn reports_nearly_full_and_offline_disks() {
        let disk = |usable_bytes, is_offline| Disk {
            directory: "/srv".to_owned(),
            total_bytes: Some(100 << 30),
            usable_bytes,
            is_offline,
            is_hung: false,
        };
        let message_for =
            |disk| evaluate_disk(1, &disk).map(|found| found.message).unwrap_or_default();
        assert_eq!(message_for(disk(Some(5 << 30), false)), "");
        assert_eq!(message_for(disk(None, false)), "");
        assert!(message_for(disk(Some(4 << 30), false)).starts_with("only 4.0 GiB is free"));
        assert!(message_for(disk(None, true)).contains("/srv on broker 1 is offline"));
    }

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
