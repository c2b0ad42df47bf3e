//! A group that pauses for longer than the default retention of offsets. A confirmed jump of the clocks is the pause.

use super::*;

const CONFIRM_AT_ONCE: (&str, &str) = ("barnabas.clock.confirm.ms", "0");

fn seek(bootstrap: &str, group: &str, topic: &str, to: &str) {
    let _ = run_cli(bootstrap, &format!("group seek {group} --to {to} --topic {topic} --yes")).ok();
}

/// Waits until the `groups` have expired, and returns the list of the others.
fn wait_until_expired(bootstrap: &str, groups: &[&str]) -> String {
    wait_until(&format!("{groups:?} expire"), || {
        let list = run_cli(bootstrap, "group list");
        list.success.then(|| list.ok()).filter(|list| groups.iter().all(|it| !list.contains(it)))
    })
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn a_paused_group_keeps_its_offsets_while_its_unread_records_exist() {
    let mut cluster = Cluster::start(&[&CONFIGS[..], &[CONFIRM_AT_ONCE]].concat());
    cluster.wait_until_healthy();
    let first = &cluster.bootstrap_of(1);
    let mut client = Client::connect(first);
    // At least one of the leaders is not the coordinator.
    for (topic, leader) in [("near", 1), ("far", 2), ("offline", 3), ("expiring", 1)] {
        create_topic_on(&mut client, topic, &[leader]);
        if topic != "expiring" {
            configs::set(&mut client, (TOPIC, topic), &[("retention.ms", "-1")]);
        }
        PartitionClient::new(&cluster.bootstrap(), topic).write_many(10, Record::new);
        seek(first, &format!("paused-{topic}"), topic, "start");
        seek(first, &format!("finished-{topic}"), topic, "end");
    }
    cluster.stop(3);
    set_all_clocks(&cluster, JUMP);
    let expired = ["finished-near", "finished-far", "finished-expiring", "paused-expiring"];
    let list = wait_until_expired(first, &expired);
    for group in ["paused-near", "paused-far", "paused-offline", "finished-offline"] {
        assert!(list.contains(group), "{group} has expired: {list}");
    }
    assert_eq!(run_cli(first, "consume far --group paused-far").ok().lines().count(), 10);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn a_configured_retention_of_offsets_applies_despite_unread_records() {
    let clock = Clock::new();
    let node = node_with(&clock)
        .with(CONFIRM_AT_ONCE.0, CONFIRM_AT_ONCE.1)
        .with("offsets.retention.minutes", "10080");
    let _broker = node.start();
    let bootstrap = &node.bootstrap();
    create_topic(&mut Client::connect(bootstrap), "kept", 1, &[("retention.ms", "-1")]);
    PartitionClient::new(bootstrap, "kept").write(&[Record::new("x")]);
    seek(bootstrap, "readers", "kept", "start");
    clock.set(JUMP);
    wait_until_expired(bootstrap, &["readers"]);
    assert_eq!(read_all(bootstrap, "kept").len(), 1);
}
