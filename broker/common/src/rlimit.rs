//! Raises the open file limit and divides it between connections and files. Also reads the limit on threads.
//!
//! The default soft limit is often 1,024, far below the hard limit. Connections get three quarters of the descriptors.
//! The last of those are reserved for other nodes, because the cluster fails without them, whereas clients only wait.
//! Files get the remaining quarter: up to [`segment_files_max`] for segments, and the rest for short-lived files.

use std::os::fd::RawFd;

use rustix::process::{Resource, getrlimit, setrlimit};

use crate::cgroup;

/// The descriptors reserved for short-lived files: directory fsyncs, index and checkpoint writes. They grow with
/// the limit, because the storage engine flushes more logs at once if it may open more segments.
const TRANSIENT_FILES_MIN: u64 = 32;
const TRANSIENT_DIVISOR: u64 = 64;

/// With fewer open segment files, readers of several partitions would reopen one on every access.
const SEGMENT_FILES_MIN: u64 = 16;

/// More partitions than this are rarely written at the same time, and each open file costs the kernel about 1 KiB.
const SEGMENT_FILES_MAX: u64 = 8192;

/// Raises the soft limit of open files to the hard limit, and returns the resulting limit, or `None` if it is
/// unlimited. A failure is logged and leaves the limit unchanged.
pub fn raise_open_files() -> Option<u64> {
    let mut limit = getrlimit(Resource::Nofile);
    let highest = storage_fs::platform::open_files_max(limit.maximum);
    if limit.current.is_some_and(|current| highest.is_none_or(|highest| current < highest)) {
        let before = limit.current;
        limit.current = highest;
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(limit = before, %error, "Failed to raise the open file limit");
            return before;
        }
    }
    limit.current
}

/// The uses for which file descriptors remain. The kernel allocates the lowest free number, so a high descriptor means
/// that all lower ones are in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FdHeadroom {
    /// All connections are accepted.
    Plenty,
    /// All listeners accept connections, but unauthenticated ones are limited per address.
    Few { unauth_max: usize },
    /// Only connections from other nodes are accepted.
    ForNodes,
    /// No connections are accepted. Without descriptors, a log fails its producers on a segment roll and goes offline
    /// on an fsync.
    ForFiles,
}

/// Returns the headroom that remains after `descriptor` was allocated.
pub fn headroom_after(descriptor: RawFd) -> FdHeadroom {
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or(FdHeadroom::Plenty, |limit| headroom(limit, descriptor))
}

/// Returns the number of open descriptors at which new clients are rejected, or `None` if there is no limit.
pub fn client_descriptors_max() -> Option<usize> {
    usize::try_from(clients_end(getrlimit(Resource::Nofile).current?)).ok()
}

fn clients_end(limit: u64) -> u64 {
    limit - limit / 4 - limit / 16
}

fn headroom(limit: u64, descriptor: RawFd) -> FdHeadroom {
    let part = limit / 16;
    if is_beyond(descriptor, limit - limit / 4) {
        FdHeadroom::ForFiles
    } else if is_beyond(descriptor, clients_end(limit)) {
        FdHeadroom::ForNodes
    } else if is_beyond(descriptor, limit / 2) {
        FdHeadroom::Few { unauth_max: usize::try_from(part).unwrap_or(usize::MAX) }
    } else {
        FdHeadroom::Plenty
    }
}

/// Returns how many segment files may be open at a time.
pub fn segment_files_max() -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(segment_files_of(limit)).unwrap_or(usize::MAX)
}

fn segment_files_of(limit: u64) -> u64 {
    let transient = (limit / TRANSIENT_DIVISOR).max(TRANSIENT_FILES_MIN);
    (limit / 4).saturating_sub(transient).clamp(SEGMENT_FILES_MIN, SEGMENT_FILES_MAX)
}

/// Returns the lowest limit on threads: `ulimit -u`, or `pids.max` of the process's cgroup or of a visible ancestor.
pub fn threads_max() -> usize {
    let limits = cgroup_threads_max(&cgroup::read).into_iter();
    let lowest = limits.chain(getrlimit(Resource::Nproc).current).min();
    lowest.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

fn cgroup_threads_max(read: cgroup::Read<'_>) -> Option<u64> {
    let directories = cgroup::directories("pids", read);
    directories.iter().filter_map(|dir| cgroup::limit(&dir.join("pids.max"), read)).min()
}

/// The limits on the connections of one HTTP listener.
#[derive(Clone, Copy, Debug)]
pub struct HttpConnectionLimits {
    /// The connections that have not had an authenticated request.
    pub unauthenticated: usize,
    pub authenticated: usize,
}

impl HttpConnectionLimits {
    /// Returns the limits for this process. Authenticated connections get an eighth of the descriptors, and one per 256 KiB
    /// of memory. The others get a sixteenth, up to 1,024. Each limit is at least 128.
    pub fn of_process() -> Self {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let memory = crate::memory::memory_limit();
        let count = |limit: u64| usize::try_from(limit.max(128)).unwrap_or(usize::MAX);
        Self {
            unauthenticated: count((descriptors / 16).min(1024)),
            authenticated: count((descriptors / 8).min(memory / (256 << 10))),
        }
    }
}

fn is_beyond(descriptor: RawFd, first_kept: u64) -> bool {
    u64::try_from(descriptor).is_ok_and(|descriptor| descriptor >= first_kept)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn reserves_descriptors_for_nodes_and_files() {
        let few = FdHeadroom::Few { unauth_max: 64 };
        let left = [3, 511, 512, 703, 704, 767, 768, 1023].map(|number| headroom(1024, number));
        let nodes = FdHeadroom::ForNodes;
        let expected = [
            FdHeadroom::Plenty,
            FdHeadroom::Plenty,
            few,
            few,
            nodes,
            nodes,
            FdHeadroom::ForFiles,
            FdHeadroom::ForFiles,
        ];
        assert_eq!(left, expected);
        assert_eq!(headroom_after(3), FdHeadroom::Plenty);
    }

    #[test]
    fn the_lowest_cgroup_limits_the_threads() {
        let read = |cgroups: &str, path: &Path| match path.to_str()? {
            "/proc/self/cgroup" => Some(cgroups.to_owned()),
            "/sys/fs/cgroup/a/pids.max" | "/sys/fs/cgroup/pids/pids.max" => Some("100\n".into()),
            "/sys/fs/cgroup/a/b/pids.max" => Some("max\n".into()),
            _ => None,
        };
        let cgroups = ["0::/a/b\n", "4:memory:/a\n8:pids:/c\n", "4:memory:/a\n0::/\n"];
        let limits = cgroups.map(|it| cgroup_threads_max(&|path| read(it, path)));
        assert_eq!(limits, [Some(100), Some(100), None]);
    }

    #[test]
    fn segments_leave_descriptors_for_other_files() {
        let files = [64, 256, 1024, 4096, 1 << 20, u64::MAX].map(segment_files_of);
        assert_eq!(files, [16, 32, 224, 960, 8192, 8192]);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for a limit above 10,240")]
    fn raises_soft_limit_to_hard_limit() {
        let raised = raise_open_files();
        assert_eq!(raised, getrlimit(Resource::Nofile).maximum);
    }
}
