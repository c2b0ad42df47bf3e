//! Compares Barnabas with Apache Kafka and with an older build, and regenerates the tables and charts in
//! `docs/reference/performance.md` and `README.md`. `compare --help` shows the usage.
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
mod compaction;
mod deployment;
mod idle;
mod options;
mod report;
mod results;
mod run;
mod scenarios;
mod startup;
mod targets;
mod timeline;
mod workload;

use std::process::ExitCode;
use std::time::Instant;

use options::Options;
use results::Results;
use run::Run;

/// A group's name, which also names its section in the documents, and the function that measures it.
type Group = (&'static str, fn(&mut Run<'_>));

const GROUPS: &[Group] = &[
    ("startup", startup::measure),
    ("single", scenarios::single),
    ("cluster", scenarios::cluster),
    ("idle-replicas", idle::replicas),
    ("idle-consumer", idle::consumer),
    ("idle-node", idle::node),
    ("compaction", compaction::measure),
    ("workload", workload::compare),
    (workload::SOAK, workload::soak),
];

fn main() -> ExitCode {
    let names: Vec<&str> = GROUPS.iter().map(|(name, _)| *name).collect();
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
    let mut exit_code = ExitCode::SUCCESS;
    for (name, measure) in GROUPS.iter().filter(|(name, _)| options.selects_group(name)) {
        let (mut run, started) = (Run::new(&options, name), Instant::now());
        run.attempt(name, measure);
        let seconds = started.elapsed().as_secs();
        println!("\n## {name} ({seconds} s)\n\n{}", report::table(&run.table));
        if run.has_failed {
            exit_code = ExitCode::FAILURE;
        }
        if options.saves(name) && !run.table.rows.is_empty() {
            let mut results = Results::load();
            results.0.insert((*name).to_owned(), run.table);
            results.save();
            report::render(&results);
        }
    }
    exit_code
}
