//! Benchmarks log compaction in Barnabas against Kafka's cleaner, alternating on the same logs.
//!
//! Run `tests/java/fetch-jars`, then `cargo run --profile dist -p bench --bin compaction -- [rounds] [thousands of
//! keys]`. A million keys need 4 GB in `TMPDIR`.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bench::compaction::{CLEAN, Cleaner, Cost, ORDERS, copy, partition, run_cleaner, write_log};
use tests::load::measure::median;

/// Returns the size of each segment in a directory.
fn segments(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let files = fs::read_dir(dir).expect("a directory").flatten();
    let segments = files.filter(|file| file.path().extension().is_some_and(|end| end == "log"));
    segments
        .map(|file| (PathBuf::from(file.file_name()), file.metadata().expect("a file").len()))
        .collect()
}

/// Asserts that both cleaners produced identical segments.
fn assert_same(ours: &Path, kafkas: &Path) {
    let of_ours = segments(ours);
    let of_kafkas = segments(kafkas);
    assert_eq!(of_ours, of_kafkas, "the same segments");
    for name in of_ours.keys() {
        let read = |dir: &Path| fs::read(dir.join(name)).expect("a segment");
        assert!(read(ours) == read(kafkas), "{} differs", name.display());
    }
}

fn main() {
    let mut words = std::env::args().skip(1);
    let first = words.next();
    if first.as_deref() == Some(CLEAN) {
        run_cleaner();
        return;
    }
    let rounds = first.map_or(3, |word| word.parse::<usize>().expect("a number of rounds"));
    let thousands = words.next().map_or(1000, |word| word.parse::<u32>().expect("a number"));
    let directory = tempfile::tempdir().expect("a temporary directory");
    println!("| log | unit | Barnabas | Kafka 4.4.0 | ratio |\n|---|---|---|---|---|");
    for (name, order) in ORDERS {
        let source = directory.path().join("source");
        write_log(&source, &order(thousands * 1000));
        measure(name, &source, rounds);
        fs::remove_dir_all(source).expect("no longer needed");
    }
}

/// Round 0 warms up the JIT compiler and compares the results of the two cleaners.
fn measure(name: &str, source: &Path, rounds: usize) {
    let program = std::env::current_exe().expect("this program");
    let mut ours = Cleaner::barnabas(&program);
    let mut theirs = Cleaner::kafka();
    let mut our_costs = Vec::new();
    let mut their_costs = Vec::new();
    for round in 0..=rounds {
        let dir_of = |cleaner: &str| source.with_file_name(cleaner);
        for cleaner in ["barnabas", "kafka"] {
            copy(source, &dir_of(cleaner));
        }
        let dirs =
            ["barnabas", "kafka"].map(|cleaner| dir_of(cleaner).join(partition().dir_name()));
        let costs = (ours.clean(&dirs[0]), theirs.clean(&dirs[1]));
        if round == 0 {
            assert_same(&dirs[0], &dirs[1]);
        } else {
            our_costs.push(costs.0);
            their_costs.push(costs.1);
        }
        for cleaner in ["barnabas", "kafka"] {
            fs::remove_dir_all(dir_of(cleaner)).expect("no longer needed");
        }
    }
    let seconds = |costs: &[Cost], of: fn(&Cost) -> f64| costs.iter().map(of).collect::<Vec<_>>();
    for (unit, of) in
        [("s", (|cost| cost.wall_seconds) as fn(&Cost) -> f64), ("CPU s", |cost| cost.cpu_seconds)]
    {
        let our = seconds(&our_costs, of);
        let their = seconds(&their_costs, of);
        let ratio = median(&their) / median(&our);
        println!("| {name} | {unit} | {} | {} | {ratio:.2} |", spread(&our), spread(&their));
    }
    let our = ours.peak_resident_mb();
    let their = theirs.peak_resident_mb();
    println!("| | peak MB | {our:.0} | {their:.0} | {:.2} |", their / our);
}

/// Formats values as `median (min-max)`.
fn spread(values: &[f64]) -> String {
    let low = values.iter().copied().fold(f64::INFINITY, f64::min);
    let high = values.iter().copied().fold(0.0, f64::max);
    format!("{:.2} ({low:.2}-{high:.2})", median(values))
}
