//! Benchmarks a consumer group (KIP-848): the time until 1,000 members that join at once share 1,000 partitions, and
//! the same after half of them leave.
//!
//!     cargo run --profile dist -p bench --bin members [COUNT]

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, park_timeout, scope, sleep};
use std::time::{Duration, Instant};

use protocol_codec::messages::consumer_group_heartbeat::Request;
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, wait_for_coordinator};
use tests::load::measure::{cpu_seconds, peak_resident_mb, resident_mb};
use tests::load::topic;
use tests::member::Member;

const GROUP: &str = "many";
const TOPIC: &str = "many";

/// A member's epoch and assigned partitions.
type MemberAssignment = Mutex<(i32, Vec<i32>)>;

/// Runs a member while its number is below `staying`, then leaves the group.
fn run_member(
    bootstrap: &str,
    number: usize,
    assignment: &MemberAssignment,
    staying: &AtomicUsize,
) {
    let mut client = Client::connect(bootstrap);
    let mut member = Member::new(GROUP, &format!("member-{number}"), TOPIC);
    while number < staying.load(Ordering::Acquire) {
        let response = member.heartbeat(&mut client);
        *assignment.lock().expect("the lock is not poisoned") =
            (member.epoch, member.partitions().collect());
        // A new assignment is acknowledged immediately.
        if response.assignment.is_none() {
            let interval_ms = u64::try_from(response.heartbeat_interval_ms).expect("a time");
            park_timeout(Duration::from_millis(interval_ms));
        }
    }
    let _ = client.call(1, &Request { member_epoch: -1, ..member.request() });
}

/// Returns whether all members have the same epoch and an equal, disjoint share of all partitions.
fn is_stable(assignments: &[MemberAssignment], partitions: usize) -> bool {
    let mut epochs = BTreeSet::new();
    let mut read = BTreeSet::new();
    let is_full = assignments.iter().all(|assignment| {
        let assignment = assignment.lock().expect("the lock is not poisoned");
        epochs.insert(assignment.0);
        read.extend(assignment.1.iter().copied());
        assignment.1.len() == partitions / assignments.len()
    });
    is_full && epochs.len() == 1 && read.len() == partitions
}

fn report(label: &str, assignments: &[MemberAssignment], partitions: usize, broker: &mut Barnabas) {
    let pid = broker.process().pid();
    let started = Instant::now();
    let cpu = cpu_seconds(pid);
    while !is_stable(assignments, partitions) {
        sleep(Duration::from_millis(5));
    }
    let seconds = started.elapsed().as_secs_f64();
    let cpu = cpu_seconds(pid) - cpu;
    let memory = resident_mb(pid);
    let peak = peak_resident_mb(pid);
    println!("{label}: {seconds:.2} s, {cpu:.2} s of broker CPU, {memory:.0} MB (peak {peak:.0})");
}

fn main() {
    let count = std::env::args().nth(1).map_or(1_000, |word| word.parse().expect("a number"));
    let node = Node::new();
    let mut broker = node.start();
    let bootstrap = node.bootstrap();
    topic::create(&bootstrap, TOPIC, i32::try_from(count).expect("not that many"));
    wait_for_coordinator(&mut Client::connect(&bootstrap), GROUP_KEY_TYPE, GROUP);
    println!("before: {:.0} MB", resident_mb(broker.process().pid()));
    let assignments: Vec<MemberAssignment> =
        (0..count).map(|_| MemberAssignment::default()).collect();
    let staying = AtomicUsize::new(count);
    scope(|scope| {
        for (number, assignment) in assignments.iter().enumerate() {
            let bootstrap = &bootstrap;
            let staying = &staying;
            let run = move || run_member(bootstrap, number, assignment, staying);
            let small = Builder::new().stack_size(256 << 10);
            small.spawn_scoped(scope, run).expect("a thread");
        }
        report("all have joined", &assignments, count, &mut broker);
        staying.store(count / 2, Ordering::Release);
        report("half of them have left", &assignments[..count / 2], count, &mut broker);
        staying.store(0, Ordering::Release);
    });
}
