//! The group `startup`: one node with an empty data directory, until it logs that it is ready.

use std::path::Path;
use std::time::Instant;

use tests::barnabas::Node;
use tests::kafka::StoppedKafka;
use tests::load::measure::{child_of, resident_mb};

use crate::results::Contestant;
use crate::run::Run;
use crate::scenarios::RSS;

const STARTUP: &str = "Startup with an empty directory";
pub(crate) const MILLISECONDS: &str = "ms";
const FSYNCS: &str = "fsyncs";

/// A startup is short and its duration varies, so it gets more samples than other scenarios.
const STARTS_PER_ROUND: usize = 5;

pub(crate) fn measure(run: &mut Run<'_>) {
    let builds = run.builds();
    for (_, binary) in &builds {
        // This loads the binary into the page cache.
        Node::new().with_binary(binary).start().kill();
    }
    // Otherwise the first fsyncs would wait for the writes of other programs.
    rustix::fs::sync();
    for _ in 0..run.options.rounds * STARTS_PER_ROUND {
        for (contestant, binary) in &builds {
            let node = Node::new().with_binary(binary);
            let started = Instant::now();
            let mut broker = node.start();
            let milliseconds = started.elapsed().as_secs_f64() * 1e3;
            let samples =
                [(MILLISECONDS, milliseconds), (RSS, resident_mb(broker.process().pid()))];
            run.add(*contestant, "time", STARTUP, &samples);
        }
    }
    if run.options.contestants().contains(&Contestant::Kafka) {
        // The first startup loads the jars into the page cache.
        start_kafka();
        for _ in 0..run.options.rounds {
            run.add(Contestant::Kafka, "time", STARTUP, &start_kafka());
        }
    }
    for (contestant, binary) in builds.iter().cycle().take(builds.len() * run.options.rounds) {
        run.add(*contestant, "fsyncs", STARTUP, &[(FSYNCS, count_fsyncs(binary) as f64)]);
    }
}

/// Returns the startup time of Kafka, without the time for formatting its directory, and its memory.
fn start_kafka() -> [(&'static str, f64); 2] {
    let formatted = StoppedKafka::formatted(&[], &[]);
    let started = Instant::now();
    let kafka = formatted.start_like_production();
    let milliseconds = started.elapsed().as_secs_f64() * 1e3;
    [(MILLISECONDS, milliseconds), (RSS, resident_mb(child_of(kafka.pid())))]
}

/// Counts the calls of `fsync` and `fdatasync` before the broker logs that it is ready. Requires `strace`.
fn count_fsyncs(binary: &Path) -> usize {
    let trace = tempfile::NamedTempFile::new().expect("the temporary directory is writable");
    let output = format!("--output={}", trace.path().display());
    let strace = ["strace", "-D", "-fy", "-s4096", "-etrace=fsync,fdatasync,write,writev", &output];
    let node = Node::new().with_binary(binary).run_by(&strace);
    node.start().stop();
    let trace = std::fs::read_to_string(trace.path()).expect("strace wrote its output");
    let (startup, _) = trace.split_once("Kafka Server started").expect("the trace has the log");
    // The startup does not wait for the thread that saves the time. Each line begins with a thread ID.
    let clock_call = startup.lines().find(|line| line.contains("/barnabas-clock>"));
    let clock_thread = clock_call.and_then(|line| line.split(' ').next());
    let calls = startup.lines().filter(|line| line.split(' ').next() != clock_thread);
    calls.filter(|line| line.contains(" fsync(") || line.contains(" fdatasync(")).count()
}
