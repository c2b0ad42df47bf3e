//! The default of `num.replica.fetchers`, which depends on the size of the node. The table has Kafka's, which is that of a
//! small node.

use std::sync::LazyLock;

use node_common::blocking::parallelism;
use node_common::memory::memory_limit;

pub(crate) const KEY: &str = "num.replica.fetchers";

/// A fetcher can keep one core busy, and the smallest cluster with three replicas has two leaders to copy. This leaves
/// half of the cores to clients.
const CORES_PER_FETCHER: usize = 4;

/// A fetcher can hold six responses of 10 MiB, and a container with little memory can see all cores of its host.
const MEMORY_PER_FETCHER: u64 = 2 << 30;

/// Further fetchers would only add connections and make the responses smaller; see docs/operate/sizing.md.
const FETCHERS_MAX: u64 = 8;

/// Returns the number of fetchers per leader if the key is not set.
pub(crate) fn default_count() -> u64 {
    static COUNT: LazyLock<u64> = LazyLock::new(|| count_for(parallelism(), memory_limit()));
    *COUNT
}

fn count_for(cores: usize, memory: u64) -> u64 {
    // The kernel reserves a part of the memory, so a machine reports a little less than its nominal size.
    let fitting = memory.div_ceil(MEMORY_PER_FETCHER);
    ((cores / CORES_PER_FETCHER) as u64).min(fitting).clamp(1, FETCHERS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_follows_the_cores_and_the_memory() {
        let nodes = [(2, 64), (7, 64), (8, 64), (32, 64), (128, 512), (64, 2), (32, 7), (32, 15)];
        let counts = nodes.map(|(cores, gib)| count_for(cores, gib << 30));
        assert_eq!(counts, [1, 1, 2, 8, 8, 1, 4, 8]);
    }
}
