//! Compares Barnabas with Apache Kafka and with an older build, and regenerates the tables and the chart in
//! the documentation. `compare --help` shows the usage.
//!
//! The measurements form groups. A group starts its brokers, measures them in turns so that other load on the machine
//! affects them equally, and stops them. Its results then replace its earlier ones in `docs/performance.json`.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::expect_used,
    reason = "a benchmark prints and may stop"
)]

mod chart;
mod clients;
mod compaction;
mod deployment;
mod idle;
mod options;
mod report;
mod results;
mod run;
mod scenarios;
mod startup;
mod workload;

use std::process::ExitCode;
use std::time::Instant;

use clients::session::Session;
use options::Options;
use results::{Contestant, Results};
use run::Run;

/// A group's name, and the function that measures it.
type Group = (&'static str, fn(&mut Run<'_>));

const MICROBENCHMARKS: &[Group] = &[
    ("startup", startup::measure),
    ("single", scenarios::single),
    ("cluster", scenarios::cluster),
    ("acks-all", scenarios::acks_all::measure),
    ("idle-replicas", idle::replicas),
    ("idle-consumer", idle::consumer),
    ("idle-node", idle::node),
    ("compaction", compaction::measure),
    ("workload", workload::compare),
];

fn main() -> ExitCode {
    let mut names: Vec<&str> = clients::GROUPS.iter().map(|(name, ..)| *name).collect();
    names.extend(MICROBENCHMARKS.iter().map(|(name, _)| *name));
    let options = match Options::parse(std::env::args().skip(1), &names) {
        Ok(options) => options,
        Err(message) => {
            eprintln!("{message}");
            return ExitCode::FAILURE;
        }
    };
    if options.only_render {
        report::render(&Results::load());
        return ExitCode::SUCCESS;
    }
    if options.only_print {
        for (name, table) in
            Results::load().0.iter().filter(|(name, _)| options.selects_group(name))
        {
            println!("## {name}\n\n{}", report::table(table));
        }
        return ExitCode::SUCCESS;
    }
    let mut exit_code = ExitCode::SUCCESS;
    let mut session = Session::default();
    for (name, library, suite) in clients::GROUPS {
        if !run_group(&options, name, |run| session.measure(run, *library, suite)) {
            // The failure may have left a JVM dead or the disk slow.
            exit_code = ExitCode::FAILURE;
            session = Session::default();
        }
    }
    drop(session);
    for (name, measure) in MICROBENCHMARKS {
        if !run_group(&options, name, measure) {
            exit_code = ExitCode::FAILURE;
        }
    }
    exit_code
}

/// Measures, prints and saves a group if it is selected. Returns `false` if a measurement failed.
fn run_group(options: &Options, name: &'static str, measure: impl FnOnce(&mut Run<'_>)) -> bool {
    if !options.selects_group(name) {
        return true;
    }
    let mut run = Run::new(options, name);
    let started = Instant::now();
    run.attempt(name, measure);
    let seconds = started.elapsed().as_secs();
    println!("\n## {name} ({seconds} s)\n\n{}", report::table(&run.table));
    if run.has_failed || !options.saves(name) {
        println!(
            "These results are not saved, because the run failed, was restricted or was too short."
        );
        return !run.has_failed;
    }
    run.table.remove(Contestant::Baseline);
    // The groups with default clients check each measurement of Kafka instead.
    if run.is_kafka_cold && !clients::is_group(name) {
        run.table.remove(Contestant::Kafka);
    }
    let mut results = Results::load();
    results.0.insert(name.to_owned(), run.table);
    results.save();
    report::render(&results);
    true
}
