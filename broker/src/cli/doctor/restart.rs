//! Detects a config file that has changed since its node has read it, and so may not describe that node.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The unit of the times in `/proc` (`USER_HZ`).
const TICK_MS: u64 = 10;

/// Covers the resolution of the times, and the delay between reading them.
const TOLERANCE: Duration = Duration::from_secs(1);

/// Returns whether `file` was modified after the start of the node with the `/proc` directory `process`.
pub(super) fn is_needed(process: &Path, file: &Path) -> bool {
    let modified = file.metadata().and_then(|metadata| metadata.modified()).ok();
    modified.zip(started_at(process)).is_some_and(|(modified, start)| modified > start + TOLERANCE)
}

/// Returns the start of the second thread, because the first may have run a script that wrote the file.
fn started_at(process: &Path) -> Option<SystemTime> {
    let threads = fs::read_dir(process.join("task")).ok()?.flatten();
    let spawned = threads.filter(|thread| Some(&*thread.file_name()) != process.file_name());
    let start = spawned.filter_map(|thread| uptime_at_start(&thread.path())).min()?;
    let uptime = fs::read_to_string(process.with_file_name("uptime")).ok()?;
    let uptime = Duration::try_from_secs_f64(uptime.split(' ').next()?.parse().ok()?).ok()?;
    SystemTime::now().checked_sub(uptime.saturating_sub(start))
}

fn uptime_at_start(thread: &Path) -> Option<Duration> {
    let stat = fs::read_to_string(thread.join("stat")).ok()?;
    // `starttime` is the 20th field after the name, which can contain spaces.
    let ticks: u64 = stat.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
    Some(Duration::from_millis(ticks.saturating_mul(TICK_MS)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_after_the_start_script_needs_a_restart() {
        let proc = tempfile::tempdir().unwrap();
        let process = proc.path().join("7");
        let path = proc.path().join("server.properties");
        fs::write(proc.path().join("uptime"), "9000.25 17000.00\n").unwrap();
        for (thread, start_s) in [("7", 1000), ("8", 3000), ("9", 8000)] {
            let thread = process.join("task").join(thread);
            fs::create_dir_all(&thread).unwrap();
            let stat = format!("7 (a) b) S {}{start_s}00 0\n", "0 ".repeat(18));
            fs::write(thread.join("stat"), stat).unwrap();
        }
        let file = fs::File::create(&path).unwrap();
        for (modified_s, expected) in [(500, false), (2000, false), (5000, true)] {
            file.set_modified(SystemTime::now() - Duration::from_secs(9000 - modified_s)).unwrap();
            assert_eq!(is_needed(&process, &path), expected, "{modified_s}");
        }
    }
}
