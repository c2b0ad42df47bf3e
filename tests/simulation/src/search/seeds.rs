//! Runs seeds in child processes, and adds up their results.

use std::collections::BTreeMap;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum as _;
use parking_lot::Mutex;

use super::{Changes, Range};
use crate::run::plan::Plan;
use crate::run::report::{COUNT, FAILED, SIMULATED_SECONDS};

const SEEDS_DEFAULT: usize = 1_000;

/// One in this many seeds runs twice, to check that its trace is the same.
const REPLAY_INTERVAL: u64 = 20;

pub(super) struct Search {
    pub(super) range: Range,
    pub(super) changes: Changes,
    pub(super) time: Option<Duration>,
    pub(super) failures_max: usize,
}

#[derive(Default)]
pub(super) struct Totals {
    pub(super) passed: usize,
    pub(super) failed: Vec<u64>,
    /// The events in the seeds that have passed.
    pub(super) counts: BTreeMap<String, u64>,
}

impl Search {
    /// Runs the seeds whose plans `is_selected` accepts, and prints each failure.
    pub(super) fn run(&self, is_selected: impl Fn(&Plan) -> bool + Sync) -> Totals {
        let count = self.range.seeds.unwrap_or(if self.time.is_some() {
            usize::MAX
        } else {
            SEEDS_DEFAULT
        });
        let seeds = Mutex::new(
            (self.range.from..).filter(|seed| is_selected(&Plan::new(*seed))).take(count),
        );
        let started = Instant::now();
        let totals = Mutex::new(Totals::default());
        let next_seed = || {
            let is_over = totals.lock().failed.len() >= self.failures_max
                || self.time.is_some_and(|time| started.elapsed() > time);
            seeds.lock().next().filter(|_| !is_over)
        };
        let work = |job| {
            while let Some(seed) = next_seed() {
                let mut result = run_seed(seed, &self.changes, job);
                if self.changes.defect.is_some() {
                    let correct = Changes { defect: None, ..self.changes.clone() };
                    if result.is_err()
                        && let Err(reason) = run_seed(seed, &correct, job)
                    {
                        println!(
                            "seed {seed} is skipped, because it fails without the defect: {reason}"
                        );
                        continue;
                    }
                } else if seed.is_multiple_of(REPLAY_INTERVAL)
                    && run_seed(seed, &self.changes, job) != result
                {
                    result = Err("two runs of this seed differ".to_owned());
                }
                totals.lock().add(seed, result);
            }
        };
        thread::scope(|scope| {
            (0..self.range.jobs).for_each(|job| _ = scope.spawn(move || work(job)))
        });
        totals.into_inner()
    }
}

/// Returns the output of a seed, or the reason for its failure.
fn run_seed(seed: u64, changes: &Changes, job: usize) -> Result<String, String> {
    let core = std::process::id() as usize + job;
    // This path still names the running program after a new build has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.args(["replay", &seed.to_string(), "--log=off", &format!("--core={core}")]);
    for (option, features) in [("with", &changes.with), ("without", &changes.without)] {
        let values = features.iter().filter_map(|feature| feature.to_possible_value());
        command.args(values.map(|value| format!("--{option}={}", value.get_name())));
    }
    command.args(changes.defect.map(|defect| format!("--defect={defect}")));
    let output = command.output().expect("the program can start itself");
    let text = String::from_utf8_lossy(&output.stdout);
    match text.split_once(FAILED) {
        Some((_, reason)) => Err(reason.trim_end().to_owned()),
        None if output.status.success() => Ok(text.into_owned()),
        None => Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr))),
    }
}

impl Totals {
    fn add(&mut self, seed: u64, result: Result<String, String>) {
        let output = match result {
            Ok(output) => output,
            Err(reason) => {
                println!("seed {seed}: {reason}");
                return self.failed.push(seed);
            }
        };
        self.passed += 1;
        for (count, name) in
            output.lines().filter_map(|line| line.strip_prefix(COUNT)?.split_once(' '))
        {
            *self.counts.entry(name.to_owned()).or_default() +=
                count.parse::<u64>().expect("a count");
        }
    }

    pub(super) fn print(&self) {
        for (name, count) in &self.counts {
            println!("{count:>10} {name}");
        }
        let seconds = self.counts.get(SIMULATED_SECONDS).unwrap_or(&0);
        println!(
            "{} seeds passed in {seconds} simulated seconds, and {} failed",
            self.passed,
            self.failed.len()
        );
    }
}
