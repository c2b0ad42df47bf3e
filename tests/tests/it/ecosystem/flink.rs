//! Flink's exactly-once sink (`tests/java/Numbers.java`). It commits the transactions of dead producers, and finds used
//! transactional IDs by probing epochs or by listing open transactions.

use tests::barnabas::Node;
use tests::client::Client;
use tests::environment::flink;
use tests::java::compiled;
use tests::process::Process;
use tests::tool::kcat;
use tests::topics::create_topic;

const COUNT: usize = 1_500;

#[test]
#[ignore = "run ./test ecosystem"]
fn job_and_broker_failures_preserve_exactly_once() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = node.bootstrap();
    let topics = ["INCREMENTING", "POOLING"];
    for topic in topics {
        let _ = create_topic(&mut Client::connect(&bootstrap), topic, 1, &[]);
    }
    let mut job = compiled(&flink(), "Numbers", node.scratch());
    job.args([&bootstrap, &COUNT.to_string()]).arg(node.scratch().join("checkpoints"));
    let job = Process::start("Flink", &mut job);
    let _ = job.wait_for_line("fails");
    broker.kill();
    let broker = node.start();
    let _ = job.wait_for_line("finished");
    for topic in topics {
        let written = kcat(&bootstrap, &format!("-C -q -e -t {topic}"), "");
        let mut numbers: Vec<usize> = written.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        assert!(numbers.iter().copied().eq(0..COUNT), "{topic}: found {} numbers", numbers.len());
    }
    broker.stop();
}
