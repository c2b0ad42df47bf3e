//! The command line. Each seed runs in a new process, which has no state from other seeds and frees everything that killed
//! nodes have left.

mod defects;
mod seeds;

use std::time::Duration;

use clap::{Args, Parser};
use simulation_hooks::RARE_BRANCHES;

use self::defects::Defect;
use self::seeds::{Search, Totals};
use crate::kernel;
use crate::run::plan::{Feature, Plan};
use crate::run::simulate;

const NO_HOOKS: &str = "this build has no hooks; run the same command with `./test simulation`";

/// The rare branches that a search must reach with `--with restores`. Any other search must reach the remaining ones.
const RESTORE_BRANCHES: &[&str] = &["MarkersRestored"];

/// Simulates a cluster of whole nodes under faults.
#[derive(Parser)]
enum Command {
    /// Runs one seed and prints its log.
    Replay {
        /// The number that determines the plan and the schedule.
        seed: u64,
        /// The log levels, such as `info,simulate=debug,broker_replication=debug` or `off`.
        #[arg(long, default_value = "info,simulate=debug")]
        log: String,
        /// The index of the core on which the seed runs.
        #[arg(long)]
        core: Option<usize>,
        #[command(flatten)]
        changes: Changes,
    },
    /// Runs many seeds and prints those that fail.
    Search {
        #[command(flatten)]
        range: Range,
        /// Stops after this many seconds.
        #[arg(long)]
        seconds: Option<u64>,
        /// Stops after this many failures.
        #[arg(long, default_value_t = 10)]
        failures: usize,
        /// Counts the rare branches, and fails if no seed reaches one of them.
        #[arg(long)]
        all_branches: bool,
        #[command(flatten)]
        changes: Changes,
    },
    /// Finds a seed for each injected defect that fails with it and passes without it.
    Defects {
        /// The names of the defects, such as `AcknowledgesEarly`. The default is all defects.
        #[arg(value_parser = defects::parse)]
        defects: Vec<Defect>,
        #[command(flatten)]
        range: Range,
    },
}

#[derive(Args, Clone, Copy)]
struct Range {
    /// The first seed. The default is random.
    #[arg(long, default_value_t = fastrand::u64(..1 << 40), hide_default_value = true)]
    from: u64,
    /// The maximum number of seeds. The default is 1,000 unless there is a time limit.
    #[arg(long)]
    seeds: Option<usize>,
    /// The number of seeds that run at a time.
    #[arg(long, default_value_t = std::thread::available_parallelism().map_or(1, usize::from))]
    jobs: usize,
}

/// Deviations from the plan of a seed.
#[derive(Args, Clone, Default)]
struct Changes {
    /// Enables these features, separated by commas.
    #[arg(long, value_delimiter = ',')]
    with: Vec<Feature>,
    /// Disables these features.
    #[arg(long, value_delimiter = ',', hide_possible_values = true)]
    without: Vec<Feature>,
    /// Injects a defect into all nodes.
    #[arg(long, value_parser = defects::parse)]
    defect: Option<Defect>,
}

pub(crate) fn main() -> Result<(), String> {
    match Command::parse() {
        Command::Replay { seed, log, core, changes } => {
            let log = log.parse().map_err(|error| format!("--log is invalid: {error}"))?;
            let mut plan = Plan::new(seed);
            plan.features.retain(|feature| !changes.without.contains(feature));
            plan.features.extend(changes.with);
            changes.defect.into_iter().for_each(simulation_hooks::inject);
            kernel::prepare_process(core.unwrap_or(std::process::id() as usize));
            simulate(plan, log)
        }
        Command::Search { range, seconds, failures, all_branches, changes } => {
            if all_branches && RARE_BRANCHES.is_empty() {
                return Err(NO_HOOKS.to_owned());
            }
            println!("Starting at seed {}", range.from);
            let time = seconds.map(Duration::from_secs);
            let has_restores = changes.with.contains(&Feature::Restores);
            let totals = Search { range, changes, time, failures_max: failures }.run(|_| true);
            totals.print();
            check(&totals, all_branches, has_restores)
        }
        Command::Defects { defects, range } => defects::find_all(&defects, range),
    }
}

fn check(totals: &Totals, all_branches: bool, has_restores: bool) -> Result<(), String> {
    let is_missed = |branch: &&&str| !totals.counts.contains_key(**branch);
    let required = RARE_BRANCHES.iter().filter(|it| RESTORE_BRANCHES.contains(it) == has_restores);
    let missed: Vec<_> = required.filter(is_missed).collect();
    if all_branches {
        println!("Rare branches that no seed has reached: {missed:?}");
    }
    if let Some(seed) = totals.failed.first() {
        Err(format!(
            "{} seeds have failed; run `./test simulation replay {seed}` with the same --with, --without and --defect options",
            totals.failed.len()
        ))
    } else if all_branches && !missed.is_empty() {
        Err("some rare branches were not reached; extend the faults or the workloads".to_owned())
    } else {
        Ok(())
    }
}
