//! A stateful Kafka Streams application with `exactly_once_v2`, under crashes and pauses.

use rustix::process::Signal;
use tests::barnabas::Node;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::process::Process;
use tests::tool::run;
use tests::transactions::{ABORT_GRACE_KEY, has_transaction};
use tests::word_count::{BROKER_ASSIGNS, WordCount};

const KILLS: usize = 5;

/// Pauses the application inside a transaction until the coordinator has aborted it.
fn freeze_until_aborted(bootstrap: &str, application: &Process, count: &mut WordCount) {
    wait_until("a transaction that ends while its producer is frozen", || {
        count.feed_until_in_transaction();
        application.signal(Signal::STOP);
        wait_until("the transaction ends", || {
            (!has_transaction(bootstrap, "Ongoing")).then_some(())
        });
        // False if the application had just committed.
        let aborted = has_transaction(bootstrap, "CompleteAbort");
        application.signal(Signal::CONT);
        aborted.then_some(())
    });
}

#[test]
#[ignore = "run ./test ecosystem"]
fn word_count_is_exact_despite_kills_and_pauses() {
    let node = Node::new().with(ABORT_GRACE_KEY, "100");
    let bootstrap = node.bootstrap();
    let broker = node.start();
    let mut count = WordCount::new(&bootstrap, node.scratch());
    crate::topic_policies::set_documented_policy(&bootstrap);
    for _ in 0..KILLS {
        let mut application = count.start("counter", &[]);
        count.feed();
        count.wait_until_counted();
        count.feed_until_in_transaction();
        application.kill();
    }
    let application = count.start("counter", &["producer.transaction.timeout.ms=3000"]);
    count.feed();
    count.wait_until_counted();
    freeze_until_aborted(&bootstrap, &application, &mut count);
    count.feed();
    count.wait_until_counted();
    application.signal(Signal::TERM);
    let _ = application.wait_for_line("state NOT_RUNNING");
    count.assert_counted_once();
    broker.stop();
}

#[test]
#[ignore = "run ./test ecosystem"]
fn word_count_survives_each_node_failure() {
    let mut cluster = Cluster::start(&[("transaction.state.log.replication.factor", "3")]);
    let directory = tempfile::tempdir().unwrap();
    let mut count = WordCount::new(&cluster.bootstrap(), directory.path());
    let application = count.start("counter", &[BROKER_ASSIGNS]);
    count.feed();
    count.wait_until_counted();
    for id in NODES {
        count.feed();
        cluster.kill(id);
        count.feed();
        count.wait_until_counted();
        cluster.launch(id);
        cluster.wait_until_serving(id);
        cluster.wait_until_healthy();
    }
    // A second instance takes over some tasks and then returns them.
    let members = |expected: usize| {
        let arguments = format!(
            "--bootstrap-server {} --describe --members --group word-count",
            cluster.bootstrap()
        );
        wait_until("members with tasks", || {
            let described = run("kafka-streams-groups", &arguments).ok();
            let working = described
                .lines()
                .filter(|line| line.contains("word-count") && line.contains("0:["));
            (working.count() == expected).then_some(())
        });
    };
    let other = count.start("other", &[BROKER_ASSIGNS]);
    members(2);
    count.feed();
    count.wait_until_counted();
    other.signal(Signal::TERM);
    let _ = other.wait_for_line("state NOT_RUNNING");
    members(1);
    count.feed();
    count.wait_until_counted();
    application.signal(Signal::TERM);
    let _ = application.wait_for_line("state NOT_RUNNING");
    count.assert_counted_once();
}
