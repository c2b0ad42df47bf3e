//! Measures the time to compute a group assignment, and how many partitions move when a member joins.
//!
//!     cargo bench -p broker-coordinator --bench assignors [-- MEMBERS PARTITIONS]
//!
//! The default is 1,000 members and 1,000 partitions in ten topics. Each assignor runs with equal subscriptions, and
//! with each member subscribed to a different half of the topics.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use broker_config::groups::Assignor;
use broker_coordinator::group::assignor::Assign as _;
use broker_coordinator::group::assignor::{
    Assignment, GroupSpec, MemberSpec, Partitions, TopicSpec,
};
use protocol_codec::{StrBytes, Uuid};

const TOPICS: u8 = 10;
const ROUNDS: usize = 11;

fn main() {
    // Cargo adds `--bench`.
    let words = std::env::args().skip(1).filter(|word| !word.starts_with('-'));
    let mut numbers = words.map(|word| word.parse().expect("a number"));
    let members = numbers.next().unwrap_or(1_000);
    let partitions = numbers.next().unwrap_or(1_000);
    println!("{members} members, {partitions} partitions in {TOPICS} topics\n");
    println!("| assignor | subscriptions | initial, ms | after a join, ms | moved |");
    println!("|---|---|---|---|---|");
    for assignor in Assignor::ALL {
        for kind in ["equal", "different"] {
            measure(assignor, kind, &group(members, partitions, kind == "different"));
        }
    }
}

fn measure(assignor: Assignor, kind: &str, group: &GroupSpec) {
    let (first, assignment) = timed(assignor, group);
    let mut larger = group.clone();
    for (member_id, member) in &mut larger.members {
        member.assigned = assignment[member_id].clone();
    }
    let new_member = group.members.values().next().cloned().expect("there are members");
    larger.members.insert("newcomer".into(), new_member);
    let (then, assignment) = timed(assignor, &larger);
    let moved: usize =
        larger.members.iter().map(|(id, member)| lost(member, &assignment[id])).sum();
    println!("| {} | {kind} | {first:.2} | {then:.2} | {moved} |", assignor.name());
}

fn timed(assignor: Assignor, group: &GroupSpec) -> (f64, Assignment) {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let started = Instant::now();
        let assignment = assignor.assign(group);
        times.push(started.elapsed().as_secs_f64() * 1000.0);
        drop(assignment);
    }
    times.sort_by(f64::total_cmp);
    (times[ROUNDS / 2], assignor.assign(group))
}

/// Returns the number of partitions that the member loses.
fn lost(member: &MemberSpec, now: &Partitions) -> usize {
    let none = BTreeSet::new();
    let revoked = |(topic, held): (&Uuid, &BTreeSet<i32>)| {
        held.difference(now.get(topic).unwrap_or(&none)).count()
    };
    member.assigned.iter().map(revoked).sum()
}

fn group(members: usize, partitions: usize, is_mixed: bool) -> GroupSpec {
    let id = |number| Uuid::from_bytes([number; 16]);
    let partition_count =
        i32::try_from(partitions).expect("the partition count fits in an i32") / i32::from(TOPICS);
    let topic = TopicSpec { partition_count, ..TopicSpec::default() };
    let all: Arc<BTreeSet<_>> = Arc::new((0..TOPICS).map(id).collect());
    let member = |number: usize| {
        // Consecutive members differ, and half of the members subscribe to each topic.
        let has = |topic: &u8| (number >> (topic % 5)) & 1 == usize::from(*topic >= 5);
        let half = || Arc::new((0..TOPICS).filter(has).map(id).collect());
        let topics = if is_mixed { half() } else { all.clone() };
        (
            StrBytes::from(format!("member-{number:06}")),
            MemberSpec { topics, ..MemberSpec::default() },
        )
    };
    GroupSpec {
        members: (0..members).map(member).collect(),
        topics: all.iter().map(|id| (*id, topic.clone())).collect(),
    }
}
