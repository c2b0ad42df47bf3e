//! The memory that this process may use, from which the default limits derive.

pub mod defaults;

use std::path::PathBuf;
use std::sync::LazyLock;

use crate::cgroup;

/// Returns the smallest of the machine's memory and the limits of the process's cgroups at the first call, in bytes.
pub fn memory_limit() -> u64 {
    static LIMIT: LazyLock<u64> = LazyLock::new(|| {
        let machine = storage_fs::platform::machine_memory().unwrap_or_else(|| {
            tracing::warn!(
                "Failed to read the size of the memory; the default limits assume 1 GiB"
            );
            1 << 30
        });
        // The kernels of equal machines report slightly different sizes, which would show as different configs.
        let machine = machine - machine % (16 << 20);
        cgroup_limit(&cgroup::read).map_or(machine, |limit| limit.min(machine))
    });
    *LIMIT
}

fn cgroup_limit(read: cgroup::Read<'_>) -> Option<u64> {
    let limits = |dir: PathBuf| {
        // Version 1 also reports the limit of the ancestors that a container cannot see, such as an ECS task.
        let inherited = read(&dir.join("memory.stat")).and_then(|stat| {
            stat.lines().find_map(|it| it.strip_prefix("hierarchical_memory_limit ")?.parse().ok())
        });
        let own = |file: &str| cgroup::limit(&dir.join(file), read);
        [own("memory.max"), own("memory.limit_in_bytes"), inherited]
    };
    cgroup::directories("memory", read).into_iter().flat_map(limits).flatten().min()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_lowest_cgroup_limits_the_memory() {
        let stat = "cache 1\nhierarchical_memory_limit 100\n";
        for (cgroups, file, text, expected) in [
            ("0::/\n", "memory.max", "100\n", Some(100)),
            ("0::/\n", "memory.max", "max\n", None),
            ("", "memory.max", "100\n", Some(100)),
            ("0::/a/b\n", "a/b/memory.max", "100\n", Some(100)),
            ("0::/a/b\n", "a/memory.max", "100\n", Some(100)),
            ("0::/a/b\n", "a/sibling/memory.max", "100\n", None),
            ("0::/large/b\n", "large/b/memory.max", "300\n", Some(200)),
            ("8:pids:/c\n4:memory:/a/b\n", "memory/a/memory.limit_in_bytes", "100\n", Some(100)),
            ("4:memory:/task/container\n", "memory/memory.stat", stat, Some(100)),
        ] {
            let files = [(file, text), ("large/memory.max", "200\n")];
            let read = |path: &Path| match path.strip_prefix("/sys/fs/cgroup") {
                Ok(path) => files.iter().find(|it| path == Path::new(it.0)).map(|it| it.1.into()),
                Err(_) => Some(cgroups.to_owned()),
            };
            assert_eq!(cgroup_limit(&read), expected, "{cgroups} {file}");
        }
    }
}
