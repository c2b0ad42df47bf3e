//! Measures how long a group takes to resume consuming after a member joins or leaves. It runs Java consumers
//! with default settings against Barnabas and Apache Kafka in turn.
//!
//! Run `cargo run --profile dist -p bench --bin rebalance -- [rounds] [barnabas|kafka] [consumer|classic]` after `cargo
//! build --profile dist -p broker` and `tests/java/fetch-jars`. `tests/java/Rebalance.java` implements the members.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::path::Path;

use bench::figures::{Figures, print_table};
use tests::barnabas::Node;
use tests::environment::kafka_tools;
use tests::java::compiled;
use tests::kafka::Kafka;
use tests::tool::output_of;

/// Number of members that join and leave in each round.
const TRANSIENT_MEMBERS: &str = "3";

/// The protocol, the event and its label in the table.
const EVENTS: [(&str, &str, &str); 4] = [
    ("consumer", "joins", "`consumer`: a member joins"),
    ("consumer", "leaves", "`consumer`: a member leaves"),
    ("classic", "joins", "`classic`: a member joins"),
    ("classic", "leaves", "`classic`: a member leaves"),
];

fn measure(bootstrap: &str, protocol: &str, round: usize, classes: &Path, figures: &mut Figures) {
    let mut java = compiled(&kafka_tools(), "Rebalance", classes);
    java.args([bootstrap, &format!("{protocol}-{round}"), protocol, TRANSIENT_MEMBERS]);
    let printed = output_of(&mut java, "").ok();
    for line in printed.lines() {
        let (event, seconds) = line.split_once(": ").expect("an event with its figures");
        let (total, pause) = seconds.split_once(' ').expect("two figures");
        let is_this = |entry: &&(&str, &str, &str)| entry.0 == protocol && entry.1 == event;
        let (_, _, name) = EVENTS.iter().find(is_this).expect("an event of the table");
        figures.add(name, "s until all consume", total.parse().expect("seconds"));
        figures.add(name, "s without a consumer", pause.parse().expect("seconds"));
    }
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let rounds: usize = args.iter().find_map(|arg| arg.parse().ok()).unwrap_or(3);
    let is_selected = |name: &str, other: &str| {
        args.iter().any(|arg| arg == name) || !args.iter().any(|arg| arg == other)
    };
    let classes = tempfile::tempdir().expect("the temporary directory is writable");
    let node = Node::new();
    let barnabas = is_selected("barnabas", "kafka").then(|| node.start());
    let kafka = is_selected("kafka", "barnabas").then(|| Kafka::start_like_production(&[], &[]));
    let mut ours = Figures::default();
    let mut theirs = Figures::default();
    for round in 0..rounds {
        for (protocol, other) in [("consumer", "classic"), ("classic", "consumer")] {
            if !is_selected(protocol, other) {
                continue;
            }
            if let Some(broker) = &barnabas {
                measure(&broker.bootstrap(), protocol, round, classes.path(), &mut ours);
            }
            if let Some(broker) = &kafka {
                measure(&broker.bootstrap(), protocol, round, classes.path(), &mut theirs);
            }
        }
    }
    print_table(&ours, &theirs);
}
