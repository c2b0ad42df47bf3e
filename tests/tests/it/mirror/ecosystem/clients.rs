//! Third-party clients that carry leader epochs, topic IDs and sequence numbers from the source to the destination.

use std::collections::BTreeSet;
use std::ops::Range;
use std::process::Command;

use protocol_codec::ApiKey;
use tests::environment::workspace;
use tests::mirror::wait_for_commit;
use tests::ports::free_port;
use tests::process::Process;
use tests::proxy::Proxy;
use tests::tool::output_of;

use crate::mirror::{Pair, lines, node_behind};

const ORDERS: (&str, i32) = ("orders", 0);

/// A client of `tests/clients/run`, and its program in `tests/clients/relay`.
const JAVA: (&str, &str) = ("java", "Relay.java");

/// Starts a producer for the lines of its input, and a member of the group `orders`.
fn start_relay((client, program): (&str, &str), bootstrap: &str) -> Process {
    let mut command = Command::new(workspace().join("tests/clients/run"));
    // Without an address, the script only installs the client, which may take longer than any timeout.
    let _ = output_of(command.env("RELAY", program).arg(client), "").ok();
    Process::start(client, command.args([bootstrap, "orders"]))
}

/// Waits until the relay has received and committed the records before `end`, and returns all that it has received.
fn wait_until_received(relay: &Process, cluster: &str, end: i64) -> Vec<i64> {
    let _ = relay.wait_for_line(&format!("received {}", end - 1));
    wait_for_commit(cluster, "orders", ORDERS, end);
    let output = relay.output();
    output.lines().filter_map(|line| line.strip_prefix("received ")?.parse().ok()).collect()
}

fn send(relay: &mut Process, numbers: Range<i64>) {
    numbers.for_each(|number| relay.write_line(&number.to_string()));
}

fn assert_survives_switch(client: (&str, &str)) {
    let [old, new] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let proxy = Proxy::start(old.clone(), ApiKey::Produce);
    let mut pair = Pair::of(node_behind(&proxy, &old), node_behind(&proxy, &new));
    pair.source.run("topic create orders");
    // Each restart raises the leader epoch, which the client remembers.
    (0..3).for_each(|_| pair.source.restart());
    pair.mirror.run("create");
    let mut relay = start_relay(client, proxy.address());
    send(&mut relay, 0..10);
    wait_until_received(&relay, &pair.source.address, 10);

    pair.mirror.run("promote --idle 0s --yes --for 3m");
    proxy.switch_to(new);
    pair.source.kill();
    send(&mut relay, 10..20);
    let received = wait_until_received(&relay, &pair.destination.address, 20);
    assert_eq!(pair.destination.run("consume orders"), lines(0..20));
    // The member can fetch before it learns that it must rejoin, and then repeats the records after its last commit.
    assert_eq!(received[..10], Vec::from_iter(0..10_i64));
    assert_eq!(BTreeSet::from_iter(received[10..].iter().copied()), BTreeSet::from_iter(10..20));
}

#[test]
#[ignore = "run ./test ecosystem"]
fn java_continues_when_its_address_switches_to_the_destination() {
    assert_survives_switch(JAVA);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn librdkafka_continues_when_its_address_switches_to_the_destination() {
    assert_survives_switch(("confluent-kafka", "relay.py"));
}

#[test]
#[ignore = "run ./test ecosystem"]
fn franz_go_continues_when_its_address_switches_to_the_destination() {
    assert_survives_switch(("franz-go", "relay.go"));
}

#[test]
#[ignore = "run ./test ecosystem"]
fn a_java_group_keeps_consuming_while_the_epoch_of_the_source_grows() {
    let mut pair = Pair::start();
    pair.source.run("topic create orders");
    (0..50).for_each(|_| pair.source.restart());
    pair.source.write("orders", 0..10);
    // Java commits the epoch of the last record, and ignores metadata with a lower epoch than its commit.
    let mut relay = start_relay(JAVA, &pair.source.address);
    wait_until_received(&relay, &pair.source.address, 10);
    assert!(relay.wait_for_end().success());

    pair.mirror.run("create");
    wait_for_commit(&pair.destination.address, "orders", ORDERS, 10);
    let relay = start_relay(JAVA, &pair.destination.address);
    pair.source.write("orders", 10..11);
    wait_until_received(&relay, &pair.destination.address, 11);
    for offset in 11..31 {
        pair.source.restart();
        pair.source.write("orders", offset..offset + 1);
    }
    let received = wait_until_received(&relay, &pair.destination.address, 31);
    assert_eq!(received, Vec::from_iter(10..31_i64));
    let batch = pair.destination.log("orders").batches.pop().unwrap();
    let epoch = i32::from_be_bytes(batch[12..16].try_into().unwrap());
    assert!(epoch >= 70, "the source has only reached epoch {epoch}");
}
