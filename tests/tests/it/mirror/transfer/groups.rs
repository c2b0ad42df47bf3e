//! The groups whose offsets a return may replace.

use tests::mirror::{committed_offset, wait_for_commit};

use super::{ORDERS, begin, begin_transfer, end, put};
use crate::mirror::{Pair, Site, assert_contains};

#[test]
fn a_return_replaces_the_offset_of_a_group_only_if_it_has_moved() {
    let pair = Pair::mirroring(&["orders"]);
    let Pair { source, destination, .. } = &pair;
    for group in ["moved", "rehearsed"] {
        source.commit(group, 2);
        wait_for_commit(&destination.address, group, ORDERS, 2);
        destination.commit(group, 10);
    }
    source.commit("rehearsed", 5);
    let refused = pair.transfer("return --yes");
    assert_contains(&refused.stderr, "used in both clusters");
    assert_contains(refused.failed(), "group rehearsed could skip records");

    destination.run("group delete rehearsed --yes");
    // Without progress on the source, a rehearsal has the same offsets as a move.
    assert_contains(pair.transfer("return --yes").failed(), "have moved: --moved moved");
    assert_eq!(committed_offset(&source.address, "moved", ORDERS), Some(2));
    let _ = pair.transfer("return --yes --moved moved").ok();
    assert_eq!(committed_offset(&source.address, "rehearsed", ORDERS), Some(5));
    assert_eq!(committed_offset(&source.address, "moved", ORDERS), Some(10));
}

#[test]
fn a_return_after_a_failover_distinguishes_a_rehearsal_from_a_lost_commit() {
    let pair = Pair::mirroring(&["orders"]);
    let Pair { source, destination, mirror, .. } = &pair;
    for group in ["moved", "rehearsed", "rewound"] {
        source.commit(group, 2);
        wait_for_commit(&destination.address, group, ORDERS, 2);
    }
    destination.commit("rehearsed", 10);
    // The operator has mistaken the rehearsal for a move.
    mirror.run("failover --yes --moved rehearsed");
    put(destination, "a=1");
    destination.commit("moved", 11);
    for (group, offset) in [("moved", 5), ("rehearsed", 5), ("rewound", 1)] {
        source.commit(group, offset);
    }
    assert_contains(pair.transfer("return --yes").failed(), "group rehearsed could skip records");

    destination.run("group delete rehearsed --yes");
    let _ = pair.transfer("return --yes").ok();
    for (group, offset) in [("moved", 11), ("rehearsed", 5), ("rewound", 1)] {
        assert_eq!(committed_offset(&source.address, group, ORDERS), Some(offset), "{group}");
    }
}

#[test]
fn a_resumed_return_refuses_only_a_group_that_was_used_in_both_clusters() {
    let pair = Pair::mirroring(&["audit", "orders"]);
    let Pair { source, destination, mirror, .. } = &pair;
    let seek = |site: &Site, topic: &str, offset: i64| {
        site.run(&format!("group seek moved --topic {topic} --to {offset} --yes"));
    };
    seek(source, "audit", 2);
    for group in ["moved", "rehearsed"] {
        source.commit(group, 2);
        wait_for_commit(&destination.address, group, ORDERS, 2);
    }
    wait_for_commit(&destination.address, "moved", ("audit", 0), 2);
    mirror.run("promote --idle 0s --yes --topics orders");
    // The marker shifts the offsets of the copies.
    end(destination, begin(destination, "committed"), true);
    destination.commit("moved", 12);
    destination.commit("rehearsed", 12);
    seek(destination, "audit", 10);

    // The state of a command that was killed after it had committed one offset.
    begin_transfer(destination, "return");
    source.commit("moved", 11);
    source.commit("rehearsed", 5);
    assert_contains(pair.transfer("return --yes").failed(), "group rehearsed could skip records");

    destination.run("group delete rehearsed --yes");
    let _ = pair.transfer("return --yes").ok();
    assert_eq!(committed_offset(&source.address, "moved", ORDERS), Some(11));
    assert_eq!(committed_offset(&source.address, "moved", ("audit", 0)), Some(10));
    assert_eq!(committed_offset(&source.address, "rehearsed", ORDERS), Some(5));
}
