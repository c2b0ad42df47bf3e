//! Kafka Connect with `exactly.once.source.support`: a source that commits after its transaction timeout and is
//! killed in the middle of a transaction.

use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::connect::Connect;
use tests::tool::kcat;
use tests::topics::create_topic;
use tests::transactions::has_transaction;

/// The number of lines per step.
const LINES: usize = 100;

/// Waits until `count` lines are committed, and checks that they are complete and in order.
fn wait_until_copied(bootstrap: &str, count: usize) {
    let copied = wait_until("all lines are copied", || {
        let lines = kcat(bootstrap, "-C -q -e -t copied", "");
        (lines.lines().count() >= count).then_some(lines)
    });
    assert!(copied.lines().eq((0..count).map(|line| line.to_string())), "{copied}");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn a_source_connector_is_killed_and_copies_each_line_once() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = node.bootstrap();
    let _ = create_topic(&mut Client::connect(&bootstrap), "copied", 1, &[]);
    crate::topic_policies::set_documented_policy(&bootstrap);
    let connect = Connect::new(&bootstrap, node.scratch());
    connect.append(0..LINES);
    let mut worker = connect.start();
    connect.copy_file_to("copied");
    wait_until_copied(&bootstrap, LINES);

    let mut written = LINES;
    wait_until("a transaction of the connector", || {
        connect.append(written..written + 1);
        written += 1;
        has_transaction(&bootstrap, "Ongoing").then_some(())
    });
    worker.kill();
    let worker = connect.start();
    connect.append(written..written + LINES);
    written += LINES;
    wait_until_copied(&bootstrap, written);
    drop(worker);
    broker.stop();
}
