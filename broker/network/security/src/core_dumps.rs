//! Disables core dumps, which would leave passwords, keys and records on disk or with a crash reporting service.

use rustix::process::{Resource, getrlimit, setrlimit};

/// One byte is too small for a core file. A limit of 0 would not be enough: if `core_pattern` is a pipe, Linux ignores
/// every limit except 1 (`fs/coredump.c`).
const LIMIT_BYTES: u64 = 1;

/// Disables core dumps for this process. The hard limit is unchanged, so an operator can enable them at runtime with
/// `prlimit --core=unlimited --pid N`.
pub fn disable() {
    let mut limit = getrlimit(Resource::Core);
    limit.current = Some(limit.maximum.map_or(LIMIT_BYTES, |maximum| maximum.min(LIMIT_BYTES)));
    if let Err(error) = setrlimit(Resource::Core, limit) {
        tracing::warn!(%error, "Failed to disable core dumps, which can contain secrets");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowers_only_the_soft_limit() {
        let before = getrlimit(Resource::Core);
        disable();
        let now = getrlimit(Resource::Core);
        let expected = u64::from(before.maximum != Some(0));
        assert_eq!((now.current, now.maximum), (Some(expected), before.maximum));
    }
}
