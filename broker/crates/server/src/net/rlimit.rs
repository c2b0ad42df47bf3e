//! The process's limit of open files, raised as far as it goes.
//!
//! Shells hand out 1,024 by default although the hard limit is far higher. Three quarters of the
//! descriptors are for connections, the last of them for those of other nodes: without these the
//! cluster falls apart while clients merely wait. A quarter is for files: segments keep theirs open
//! within [`segment_files_max`], the rest of the quarter is for what is opened and closed in passing.

use std::os::fd::RawFd;

use rustix::process::{Resource, getrlimit, setrlimit};

/// Descriptors for files that are opened and closed in passing: directories that are synced,
/// indexes and checkpoints that are written, by some threads at a time.
const PASSING_FILES: u64 = 32;

/// With fewer files, and readers of several partitions, every access would open one.
const SEGMENT_FILES_MIN: u64 = 16;

/// As many partitions are hardly written at the same time, and each file costs the kernel about a
/// kilobyte.
const SEGMENT_FILES_MAX: u64 = 8192;

/// Raises the soft limit of open files to the hard one. Returns the limit that holds now; `None`
/// when there is none. A failure leaves the limit as it was.
pub fn raise_open_files() -> Option<u64> {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        let before = limit.current;
        limit.current = limit.maximum;
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(limit = before, %error, "Failed to raise the open file limit");
            return before;
        }
    }
    limit.current
}

/// For whom descriptors are left when this one has been given out. The kernel gives out the lowest
/// number that is free, so a high one means that all below it are in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Left {
    /// Everybody.
    Plenty,
    /// Everybody, but no address may have more than so many connections that nobody has logged in on.
    Few { strangers_max: usize },
    /// The listeners of other nodes, and files.
    ForNodes,
    /// Files alone: a log that cannot open its next segment fails its producers, one that cannot open
    /// what it has to sync goes offline.
    ForFiles,
}

/// What is left beyond a connection with this descriptor.
pub fn left_beyond(descriptor: RawFd) -> Left {
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or(Left::Plenty, |limit| left_of(limit, descriptor))
}

fn left_of(limit: u64, descriptor: RawFd) -> Left {
    let part = limit / 16;
    if is_beyond(descriptor, limit - limit / 4) {
        Left::ForFiles
    } else if is_beyond(descriptor, limit - limit / 4 - part) {
        Left::ForNodes
    } else if is_beyond(descriptor, limit / 2) {
        Left::Few { strangers_max: usize::try_from(part).unwrap_or(usize::MAX) }
    } else {
        Left::Plenty
    }
}

/// How many files segments may keep open.
pub fn segment_files_max() -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(segment_files_of(limit)).unwrap_or(usize::MAX)
}

fn segment_files_of(limit: u64) -> u64 {
    (limit / 4).saturating_sub(PASSING_FILES).clamp(SEGMENT_FILES_MIN, SEGMENT_FILES_MAX)
}

fn is_beyond(descriptor: RawFd, first_kept: u64) -> bool {
    u64::try_from(descriptor).is_ok_and(|descriptor| descriptor >= first_kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_descriptors_for_nodes_and_both_for_files() {
        let few = Left::Few { strangers_max: 64 };
        let left = [3, 511, 512, 703, 704, 767, 768, 1023].map(|number| left_of(1024, number));
        let nodes = Left::ForNodes;
        let expected =
            [Left::Plenty, Left::Plenty, few, few, nodes, nodes, Left::ForFiles, Left::ForFiles];
        assert_eq!(left, expected);
        assert_eq!(left_beyond(3), Left::Plenty);
    }

    #[test]
    fn segments_leave_descriptors_for_other_files() {
        let files = [64, 256, 1024, 4096, 1 << 20, u64::MAX].map(segment_files_of);
        assert_eq!(files, [16, 32, 224, 992, 8192, 8192]);
    }

    #[test]
    fn the_soft_limit_becomes_the_hard_one() {
        let raised = raise_open_files();
        assert_eq!(raised, getrlimit(Resource::Nofile).maximum);
    }
}
