//! Limits the memory of a process, including its page cache, as a container does. This needs root.

use std::fs;
use std::path::{Path, PathBuf};

const V1: &str = "/sys/fs/cgroup/memory";
const V2: &str = "/sys/fs/cgroup";

/// Joins the cgroup `$0` and mounts it at `$1`, where a process in a container finds its limit.
const ENTER: &str = r#"echo $$ >"$0/cgroup.procs" && mount --bind "$0" "$1" && shift && exec "$@""#;

/// A cgroup of version 1 or 2. Drop it after its processes have exited.
#[derive(Debug)]
pub struct MemoryCgroup {
    path: PathBuf,
    root: &'static str,
}

impl MemoryCgroup {
    /// Creates a cgroup with a limit of `bytes`. `name` must be unique in this process.
    ///
    /// # Panics
    /// Without root or the memory controller.
    #[must_use]
    pub fn new(name: &str, bytes: u64) -> Self {
        let own = fs::read_to_string("/proc/self/cgroup").expect("the kernel has cgroups");
        let find = |marker: &str| own.lines().find_map(|line| Some(line.split_once(marker)?.1));
        let (root, own, limit) = match find(":memory:/") {
            Some(own) => (V1, own, "memory.limit_in_bytes"),
            None => (V2, find("0::/").expect("a memory cgroup"), "memory.max"),
        };
        // In version 2, a cgroup with processes cannot limit its children.
        let can_limit = |parent: &&Path| {
            let controllers = fs::read_to_string(parent.join("cgroup.subtree_control"));
            controllers.map_or(parent.join(limit).exists(), |names| names.contains("memory"))
        };
        let own = Path::new(root).join(own);
        let parent = own.ancestors().find(can_limit).expect("the memory controller is enabled");
        let path = parent.join(format!("barnabas-{}-{name}", std::process::id()));
        fs::create_dir(&path).expect("creating a cgroup needs root");
        let cgroup = Self { path, root };
        fs::write(cgroup.path.join(limit), bytes.to_string()).expect("a valid memory limit");
        cgroup
    }

    /// Returns the wrapper that runs a command in this cgroup, for [`crate::barnabas::Node::run_by`].
    #[must_use]
    pub fn runner(&self) -> [&str; 7] {
        let path = self.path.to_str().expect("the path is UTF-8");
        ["unshare", "--mount", "sh", "-c", ENTER, path, self.root]
    }

    /// Returns the number of processes that the kernel has killed for lack of memory.
    #[must_use]
    pub fn oom_kills(&self) -> u64 {
        self.counter(
            if self.root == V1 { "memory.oom_control" } else { "memory.events" },
            "oom_kill",
        )
    }

    /// Returns the bytes in the page cache that have not reached the disk.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        let prefix = if self.root == V1 { "" } else { "file_" };
        let bytes = |name| self.counter("memory.stat", &format!("{prefix}{name}"));
        bytes("dirty") + bytes("writeback")
    }

    fn counter(&self, file: &str, name: &str) -> u64 {
        let text = fs::read_to_string(self.path.join(file)).expect("the cgroup exists");
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
        text.lines().find_map(value).unwrap_or_else(|| panic!("{file} has no counter {name}"))
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        let removed = fs::remove_dir(&self.path);
        assert!(removed.is_ok() || std::thread::panicking(), "{:?}: {removed:?}", self.path);
    }
}
