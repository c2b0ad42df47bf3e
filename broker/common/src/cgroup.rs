//! Reads the limits of the process's control groups, whose files are described in `man 7 cgroups`.

use std::path::{Path, PathBuf};

/// Returns the contents of a file. Tests substitute their own.
pub(crate) type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

const ROOT: &str = "/sys/fs/cgroup";

pub(crate) fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

/// Returns the directories whose limits for `controller` apply to this process, in both versions of cgroups: those of its
/// cgroup and of the visible ancestors. Some may not exist, because a container has its own cgroup at the root.
pub(crate) fn directories(controller: &str, read: Read<'_>) -> Vec<PathBuf> {
    let cgroups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let entries = cgroups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
    let mut directories = vec![PathBuf::from(ROOT)];
    for (hierarchy, own) in entries.filter(|(name, _)| name.is_empty() || *name == controller) {
        let root = Path::new(ROOT).join(hierarchy);
        directories.extend(Path::new(own).ancestors().map(|path| root.join(path)));
    }
    directories
}

/// Returns the number in a file, or `None` if it is missing or says `max`.
pub(crate) fn limit(file: &Path, read: Read<'_>) -> Option<u64> {
    read(file)?.trim().parse().ok()
}
