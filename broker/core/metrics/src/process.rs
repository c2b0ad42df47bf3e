//! The metrics of the whole process, including Prometheus's standard ones.

use node_common::prometheus::exposition::Exposition;
use rustix::time::{ClockId, clock_gettime};
use storage::{Violation, platform};

pub(crate) fn collect(out: &mut Exposition) {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
    out.float_counter("process_cpu_seconds_total", "User and system CPU time.", &[], seconds);
    if let Some(bytes) = platform::resident_memory() {
        out.gauge("process_resident_memory_bytes", "Resident memory in bytes.", &[], bytes as f64);
    }
    if let Some(open) = platform::open_descriptors() {
        out.gauge("process_open_fds", "Open file descriptors.", &[], open as f64);
    }
    for (name, help, key) in [
        (
            "kafka_server_kafkaserver_linux_disk_read_bytes",
            "Bytes that this process read from storage devices.",
            "read_bytes:",
        ),
        (
            "kafka_server_kafkaserver_linux_disk_write_bytes",
            "Bytes that this process wrote to storage devices.",
            "write_bytes:",
        ),
    ] {
        if let Some(bytes) = disk_bytes(key) {
            out.counter(name, help, &[], bytes);
        }
    }
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let limit = limit.map_or(f64::INFINITY, |limit| limit as f64);
    out.gauge("process_max_fds", "Maximum number of open file descriptors.", &[], limit);
    out.counter(
        "barnabas_invariant_violations_total",
        "Operations that were stopped because an internal consistency check failed.",
        &[],
        Violation::count(),
    );
    out.gauge(
        "barnabas_build_info",
        "1, with the version as a label.",
        &[("version", env!("CARGO_PKG_VERSION"))],
        1.0,
    );
}

fn disk_bytes(key: &str) -> Option<u64> {
    platform::proc_field("self/io", key)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_values() {
        assert!(platform::resident_memory().is_some_and(|bytes| bytes > 1_000_000));
        let mut out = Exposition::default();
        collect(&mut out);
        let text = out.finish();
        assert!(text.contains("process_cpu_seconds_total"));
        assert!(text.contains("process_open_fds") && text.contains("process_max_fds"));
    }
}
