//! The program behind `./test`. `tests/README.md` describes the suites.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this is a command line program")]

mod areas;
mod report;
mod selection;
mod shell;
mod suites;
mod tools;

use std::process::ExitCode;

use crate::areas::Area;
use crate::shell::{Result, Shell};

const USAGE: &str = "\
./test                        the end-to-end tests of the release binary, and a short simulation
./test full [FILTER]          the lints, the unit tests, and the tests that are slow or need other programs or root
./test AREA [FILTER]          one crate or end-to-end module, with an incremental debug build
./test unit [FILTER]          the unit tests of all crates, and the repository conventions
./test lint                   formatting, Clippy, the linters of shell, Python and Go, and the policy for dependencies
./test ecosystem [FILTER]     rustdoc, injected defects, slow tests with third-party software, and the transcripts against Kafka
./test transcripts [FILTER]   record Kafka's responses in tests/transcripts
./test instructions [record]  the instructions per request of the release binary, against tests/instructions.txt
./test simulation COMMAND     the simulation of a cluster: `search`, `replay SEED`, `defects` or `help`
./test mutants CRATE          the unit tests of a crate against a random sample of its mutants
./test fuzz                   each fuzz target for one minute
./test advisories             the dependencies against the RustSec database, which is downloaded from GitHub

FILTER selects the tests whose names contain it. With a FILTER, `full` leaves out the lints and the fast unit tests.";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let shell = Shell::new();
    let result = match arguments[..] {
        ["help" | "--help" | "-h"] => return usage(ExitCode::SUCCESS),
        // These programs report their own results.
        ["simulation", ref rest @ ..] => return exit(tools::simulate(&shell, rest)),
        ["mutants", ref rest @ ..] => return exit(tools::mutants(&shell, rest)),
        [] => suites::default(&shell),
        ["lint"] => suites::lint(&shell),
        ["fuzz"] => tools::fuzz(&shell),
        ["advisories"] => tools::deny(&shell, &["advisories"]),
        ["instructions", ref rest @ ..] => suites::instructions(&shell, rest),
        [name] | [name, _] => {
            let filter = arguments.get(1).copied();
            match (name, Area::named(name)) {
                ("full", _) => suites::full(&shell, filter),
                ("unit", _) => suites::unit(&shell, filter),
                ("ecosystem", _) => suites::ecosystem(&shell, filter),
                ("transcripts", _) => suites::transcripts(&shell, filter),
                (_, Some(area)) => area.test(&shell, filter),
                (_, None) => return usage(ExitCode::from(2)),
            }
        }
        _ => return usage(ExitCode::from(2)),
    };
    print!("{}", shell.report().summary(&result));
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn usage(code: ExitCode) -> ExitCode {
    println!("{USAGE}\n");
    println!("Crates (the prefix broker- is optional): {}\n", areas::crates().join(" "));
    println!("End-to-end modules: {}", areas::modules().join(" "));
    code
}

fn exit(result: Result) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
