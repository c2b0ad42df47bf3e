//! The state of a running group, and the warm-up of Kafka.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use ::tests::environment::barnabas_binary;

use crate::options::Options;
use crate::results::{Contestant, Table};

/// The cost can stay constant for a minute while the JIT compilers work through their queue, so a warm-up also continues
/// while they use more than this share of the CPU time.
pub(crate) const COMPILER_SHARE_MAX: f64 = 0.1;

/// A warm-up pass counts as an improvement if it needs less than this share of the CPU of the best earlier pass.
const IMPROVEMENT: f64 = 0.9;

/// One run of a group.
#[derive(Debug)]
pub(crate) struct Run<'a> {
    pub(crate) options: &'a Options,
    pub(crate) table: Table,
    pub(crate) has_failed: bool,
    /// Whether Kafka's warm-up reached its time limit.
    pub(crate) is_kafka_cold: bool,
    group: &'static str,
    started: Instant,
}

impl<'a> Run<'a> {
    pub(crate) fn new(options: &'a Options, group: &'static str) -> Self {
        let notes = options.note.iter().cloned().collect();
        let table = Table { origin: origin(), notes, ..Table::default() };
        Self {
            options,
            table,
            has_failed: false,
            is_kafka_cold: false,
            group,
            started: Instant::now(),
        }
    }

    /// Returns whether the command line selects the scenario with this key.
    pub(crate) fn selects(&self, key: &str) -> bool {
        self.options.selects(self.group, key)
    }

    /// Returns the broker binary of a contestant, or `None` for Kafka.
    pub(crate) fn binary(&self, contestant: Contestant) -> Option<PathBuf> {
        match contestant {
            Contestant::Barnabas => Some(barnabas_binary()),
            Contestant::Baseline => self.options.baseline.clone(),
            Contestant::Kafka => None,
        }
    }

    /// Returns the selected builds of Barnabas and their binaries.
    pub(crate) fn builds(&self) -> Vec<(Contestant, PathBuf)> {
        let contestants = self.options.contestants().into_iter();
        contestants.filter_map(|contestant| Some((contestant, self.binary(contestant)?))).collect()
    }

    /// Records the samples of one measurement, as pairs of unit and value, and prints them.
    pub(crate) fn add(
        &mut self,
        contestant: Contestant,
        key: &str,
        name: &str,
        samples: &[(&str, f64)],
    ) {
        let mut line = format!("{key} {}:", contestant.key());
        for series in samples.chunk_by(|(unit, _), (next, _)| unit == next) {
            line += " ";
            for (unit, value) in series {
                self.table.add(contestant, name, unit, *value);
                line += &format!(" {}", bench::chart::number(*value));
            }
            line += &format!(" {}", series[0].0);
        }
        self.progress(&line);
    }

    pub(crate) fn progress(&self, line: &str) {
        eprintln!("{:6.1} s {}/{line}", self.started.elapsed().as_secs_f64(), self.group);
    }

    /// Runs `work`. If it panics, the table gets a note and the other measurements continue.
    pub(crate) fn attempt<T>(
        &mut self,
        label: &str,
        work: impl FnOnce(&mut Self) -> T,
    ) -> Option<T> {
        let result = catch_unwind(AssertUnwindSafe(|| work(self))).ok();
        let note = format!("A measurement failed: {label}.");
        if result.is_none() && !self.table.notes.contains(&note) {
            self.has_failed = true;
            self.table.notes.push(note);
        }
        result
    }

    /// Repeats each of Kafka's scenarios until its CPU cost is stable or `limit` has passed, and notes the outcome.
    /// `cost` runs the scenario with this index in `keys`. It returns the CPU time per unit of work, and the share of
    /// the JIT compilers in that time.
    pub(crate) fn warm_up(
        &mut self,
        keys: &[&str],
        limit: Duration,
        mut cost: impl FnMut(usize) -> (f64, f64),
    ) {
        let started = Instant::now();
        let mut costs = vec![Vec::new(); keys.len()];
        let mut pending: VecDeque<usize> = (0..keys.len()).collect();
        while let Some(index) = pending.front().copied() {
            // Every scenario runs at least once, because its first run also loads classes.
            if started.elapsed() >= limit && !costs[index].is_empty() {
                break;
            }
            pending.pop_front();
            let label = format!("warm-up of `{}` on Kafka", keys[index]);
            let Some((cost, compiling)) = self.attempt(&label, |_| cost(index)) else { continue };
            let key = keys[index];
            let percent = 100.0 * compiling;
            self.progress(&format!("{key} kafka: warm-up, CPU cost {cost:.2}, {percent:.0} % JIT"));
            costs[index].push(cost);
            if !is_stable(&costs[index]) || compiling > COMPILER_SHARE_MAX {
                pending.push_back(index);
            }
        }
        self.is_kafka_cold = !pending.is_empty();
        let seconds = started.elapsed().as_secs();
        let pending: Vec<String> = pending.iter().map(|at| format!("`{}`", keys[*at])).collect();
        self.table.notes.push(if pending.is_empty() {
            format!("Kafka's CPU cost was stable after a warm-up of {seconds} s.")
        } else {
            format!(
                "Kafka's warm-up reached its time limit after {seconds} s, before its CPU cost was stable in {}.",
                pending.join(", ")
            )
        });
    }
}

/// Returns whether the last two passes were no improvement over the earlier ones. The cost includes the JIT compiler.
fn is_stable(costs: &[f64]) -> bool {
    let (earlier, last) = costs.split_at(costs.len().saturating_sub(2));
    let best = earlier.iter().copied().reduce(f64::min);
    best.is_some_and(|best| last.iter().all(|cost| *cost >= best * IMPROVEMENT))
}

/// Returns today's date and a description of the machine.
fn origin() -> String {
    let date = Command::new("date").args(["-u", "+%F"]).output().expect("date is installed");
    let cpus = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or(std::env::consts::ARCH, |(_, model)| model);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let model = model.replace("(R)", "").replace(" Processor", "");
    format!("{} on {cores} cores ({model})", String::from_utf8_lossy(&date.stdout).trim())
}

#[cfg(test)]
mod tests {
    use super::is_stable;

    #[test]
    fn the_warm_up_ends_after_two_passes_without_improvement() {
        assert!(!is_stable(&[5.0, 5.0]));
        assert!(!is_stable(&[9.0, 5.0, 5.0]));
        assert!(!is_stable(&[9.0, 5.0, 5.0, 4.0]));
        assert!(is_stable(&[9.0, 5.0, 6.0, 4.8]));
    }
}
