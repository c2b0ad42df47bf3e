//! The memory that this process may use, from which the default limits derive.

/// Returns the smaller of the machine's memory and the cgroup limit, in bytes.
pub fn memory_limit() -> u64 {
    let machine = storage_fs::platform::machine_memory().unwrap_or_else(|| {
        tracing::warn!("Failed to read the size of the memory; the default limits assume 1 GiB");
        1 << 30
    });
    let cgroup = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"]
        .iter()
        .find_map(|path| std::fs::read_to_string(path).ok()?.trim().parse::<u64>().ok());
    cgroup.map_or(machine, |limit| limit.min(machine))
}
