//! Benchmarks cluster mirroring.
//!
//!     cargo build --release -p broker -p bench && target/release/mirror [ROW...]
//!
//! All rows run by default, and need 4 GB in `TMPDIR`. Each prints the median and the range of its rounds.
//!
//! | Row | Measures |
//! |---|---|
//! | `catch-up`, `compressed` | Copying a backlog of plain or LZ4 batches |
//! | `lag` | From a producer on the source to a consumer on the destination |
//! | `offsets` | From a commit on the source until the destination returns it |
//! | `promote` | Promoting 1,000 partitions of a quiet source |
//! | `memory` | The additional memory of 5,000 mirrored partitions |
//! | `resume` | The p99 latency of local writes while they catch up |
//! | `limited` | The same during a long catch-up with a rate limit, on one node and on three |
//! | `idle` | The wakeups of a node without a mirror |

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

mod comparison;
mod limited;
mod offsets;
mod partitions;
mod setup;

use std::collections::BTreeMap;
use std::time::Duration;

use bench::figures::{Figures, print_comparison};
use tests::barnabas::Node;

const ROWS: [&str; 9] =
    ["catch-up", "compressed", "lag", "offsets", "promote", "memory", "resume", "limited", "idle"];

fn main() {
    let selected: Vec<String> = std::env::args().skip(1).collect();
    assert!(selected.iter().all(|row| ROWS.contains(&row.as_str())), "the rows are {ROWS:?}");
    for row in ROWS {
        if !selected.is_empty() && !selected.iter().any(|name| name == row) {
            continue;
        }
        println!("\n{row}\n");
        let alone = |ours| [ours, Figures::default()];
        let [ours, theirs] = match row {
            "catch-up" => comparison::catch_up_plain(),
            "compressed" => comparison::catch_up_compressed(),
            "lag" => comparison::lag(),
            "offsets" => alone(offsets::age()),
            "promote" => alone(partitions::promote()),
            "memory" => alone(partitions::memory()),
            "resume" => alone(partitions::resume()),
            "limited" => alone(limited::latency()),
            _ => alone(idle()),
        };
        print_comparison(&ours, "MirrorMaker 2", &theirs);
    }
}

fn idle() -> Figures {
    let node = Node::new();
    let mut figures = Figures::default();
    let mut broker = node.start();
    let pid = broker.process().pid();
    for _ in 0..3 {
        let before = wakeups(pid);
        std::thread::sleep(Duration::from_secs(2));
        let after = wakeups(pid).into_iter();
        let count: f64 = after.map(|(id, count)| count - before.get(&id).unwrap_or(&0.0)).sum();
        figures.add("wakeups without a mirror", "1/s", count / 2.0);
    }
    figures
}

/// Returns the voluntary context switches of each thread.
fn wakeups(pid: u32) -> BTreeMap<std::path::PathBuf, f64> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process runs");
    let counts = threads.flatten().filter_map(|thread| {
        let status = std::fs::read_to_string(thread.path().join("status")).ok()?;
        let count =
            status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
        Some((thread.path(), count.trim().parse::<f64>().ok()?))
    });
    counts.collect()
}
