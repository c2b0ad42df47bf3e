//! System call failures in the real binary, injected with strace.
//!
//! The tests in `storage/src` fail every storage call in turn, in memory. This test shows that the whole process keeps
//! the same guarantees.

use tests::barnabas::Node;
use tests::environment::rounds;
use tests::numbered::NumberedProducer;

/// Each system call with the error that it returns.
const FAULTS: [(&str, &str); 4] =
    [("fdatasync", "EIO"), ("pwritev", "EIO"), ("pwritev", "ENOSPC"), ("fsync", "EIO")];
/// The failing call is one of each thread's first `CALLS` calls, including those during startup.
const CALLS: usize = 60;
/// The number of acknowledged records after which the broker counts as having survived the fault.
const PASSED: usize = 2_000;

/// The broker either continues or exits with an explanation, and loses no acknowledged record.
#[test]
#[ignore = "needs strace; run ./test full"]
fn failed_system_call_loses_nothing() {
    let mut exits = 0;
    for round in 0..rounds(FAULTS.len(), 200) {
        let (call, error) = FAULTS[round % FAULTS.len()];
        let number = 1 + (round * 7) % CALLS;
        let node = Node::new().with("num.partitions", "3");
        let plain = node.start();
        let mut load = NumberedProducer::new(&node.bootstrap(), "injected", 3);
        load.produce_until_acked(100);
        load.finish();
        plain.stop();

        let inject = format!("inject={call}:error={error}:when={number}");
        let trace = format!("trace={call}");
        let wrapper = ["strace", "-D", "-f", "-o", "/dev/null", "-e", &trace, "-e", &inject];
        let node = node.run_by(&wrapper);
        let mut broker = node.launch();
        let passed = load.acked() + PASSED;
        load.produce_until(|load| load.acked() >= passed || !broker.process().is_running());
        if !broker.process().is_running() {
            exits += 1;
            let output = broker.process().output();
            assert!(
                output.contains("offline") || output.contains("cannot"),
                "{call} {number}: {output}"
            );
        }
        broker.kill();

        let node = node.run_by(&[]);
        let broker = node.start();
        load.produce_until_acked(100);
        load.finish();
        load.check(&node.bootstrap());
        broker.stop();
    }
    assert!(exits > 0, "no failed call was noticed");
}
