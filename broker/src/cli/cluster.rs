//! `barnabas cluster`: cluster-wide operations, one per file.
//!
//! `status` reports the cluster's health and whether a node can be stopped safely. It uses the Kafka protocol, so it
//! has the same view as a client. For a rolling restart, run `--can-stop N --wait` before restarting each node N.

mod balance;
mod drain;
mod elect;
mod json;
mod log_dirs;
mod maintenance;
pub(super) mod moves;
mod offline;
mod plan;
pub(super) mod query;
mod quorum;
mod reassign;
mod scrub;
mod stop_check;
mod text;
mod tier;
mod unregister;
mod voters;
mod zones;

use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use broker_admin::status::ClusterView;
use clap::{Args, Subcommand};

use self::balance::BalanceArgs;
use self::drain::DrainArgs;
use self::elect::ElectArgs;
use self::log_dirs::LogDirsCommand;
use self::maintenance::MaintenanceArgs;
use self::quorum::QuorumArgs;
use self::reassign::ReassignArgs;
use self::scrub::ScrubArgs;
use self::stop_check::StopCheck;
use self::unregister::UnregisterArgs;
use self::voters::VoterArgs;
use self::zones::ZonesArgs;
use super::failure::{self, Failure, FailureKind};
use super::output::{exit, print_stderr, print_stderr_lines};
use super::session::{ConnectArgs, OutputArgs, block_on};
use super::style::{escape_cell, escape_lines};
use super::zone::parse_duration;

/// The polling interval of `--wait`. Clients are not notified when a replica rejoins the ISR.
const WAIT_INTERVAL: Duration = Duration::from_millis(200);

/// The refresh interval of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Show brokers, controllers, and offline or under-replicated partitions, worst first.
    #[command(after_help = "Example:\n  barnabas cluster status --can-stop 2 --wait")]
    Status(StatusArgs),
    /// Show the leader of the metadata quorum and the lag of its members.
    #[command(after_help = "Example:\n  barnabas cluster quorum -b kafka-1:9092")]
    Quorum(QuorumArgs),
    /// Reassign partitions to other brokers, or change their replication factor.
    ///
    /// Shows the plan first. The plan copies as little data as possible, spreads replicas across all racks and balances
    /// leaders across brokers. The cluster then moves a few partitions at a time, at a limited rate. Without options,
    /// lists the ongoing reassignments. With only a topic, also waits for them.
    #[command(after_help = REASSIGN_EXAMPLES)]
    Reassign(ReassignArgs),
    /// Move all replicas off a broker and report when it can be decommissioned.
    ///
    /// Shows the plan first. A draining broker gets no new partitions. The drain continues if this command ends; run the
    /// command again to watch it.
    #[command(
        after_help = "Example:\n  barnabas cluster drain 3\n  barnabas cluster drain 3 --cancel"
    )]
    Drain(DrainArgs),
    /// Move all leaderships off a running broker and keep them off, without moving data.
    ///
    /// The broker stays in the ISR, and keeps this mode across restarts. It leads a partition only while no other replica can.
    #[command(
        after_help = "Example:\n  barnabas cluster maintenance 3\n  barnabas cluster maintenance 3 --cancel"
    )]
    Maintenance(MaintenanceArgs),
    /// Show the running and queued reassignments with their reasons, or pause and resume the balancer.
    #[command(
        after_help = "Example:\n  barnabas cluster balance --watch\n  barnabas cluster balance pause"
    )]
    Balance(BalanceArgs),
    /// List the log directories of brokers, and move replicas between them.
    #[command(subcommand)]
    LogDirs(LogDirsCommand),
    /// Make a running controller a voter of the metadata quorum.
    ///
    /// Start the node first, with controller in its process.roles. It replicates the metadata as an observer until this
    /// command adds it. An odd number of voters makes the best use of the nodes.
    #[command(after_help = "Example:\n  barnabas cluster add-controller 4")]
    AddController(VoterArgs),
    /// Remove a controller from the voters of the metadata quorum.
    ///
    /// The command fails if the remaining voters would have no running majority. A node that keeps running becomes an
    /// observer.
    #[command(after_help = "Example:\n  barnabas cluster remove-controller 3 --dry-run")]
    RemoveController(VoterArgs),
    /// Remove a stopped broker or controller from the cluster metadata.
    #[command(
        after_help = "Examples:\n  barnabas cluster unregister 3\n  barnabas cluster unregister 3 --controller"
    )]
    Unregister(UnregisterArgs),
    /// Run a preferred or unclean leader election.
    ///
    /// Restarts leave leadership unbalanced. A preferred election moves each partition's leadership back to its first
    /// replica.
    #[command(
        after_help = "Example:\n  barnabas cluster elect\n  barnabas cluster elect --unclean orders:3"
    )]
    Elect(ElectArgs),
    /// Verify the log files now, instead of at the next weekly scrub.
    ///
    /// Each broker reads its files at barnabas.scrub.bytes.per.second, and repairs damaged ones from the other replicas.
    #[command(after_help = "Example:\n  barnabas cluster scrub --broker 1")]
    Scrub(ScrubArgs),
    /// Show what the replication between zones costs, and the topics for which the bucket would pay off.
    ///
    /// The costs are calculated from the produce rates of the last seconds, for an upload every 250 ms. A broker's zone is its broker.rack.
    #[command(after_help = "Example:\n  barnabas cluster zones --price 0.01")]
    Zones(ZonesArgs),
}

const REASSIGN_EXAMPLES: &str = "Examples:\n  barnabas cluster reassign --brokers all --dry-run\n      Preview a rebalance \
     after adding a broker.\n  barnabas cluster reassign orders --replicas 3\n      Change \
     a topic's replication factor to 3.\n  barnabas cluster reassign orders:0 --to 3,1,2\n      \
     Choose the replicas of one partition.\n  barnabas \
     cluster reassign\n      List ongoing reassignments.";

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    reach: ConnectArgs,
    /// Check whether node N can be stopped safely. The exit code is 1 if other replicas or controllers must catch up
    /// first, and 0 otherwise. Too few configured replicas or voters cause only a warning.
    #[arg(long, value_name = "N")]
    can_stop: Option<i32>,
    /// Wait until node N can be stopped safely.
    #[arg(long, requires = "can_stop")]
    wait: bool,
    /// Stop waiting after this time, with exit code 1 [default: no limit].
    #[arg(long = "for", value_name = "DURATION", requires = "wait", value_parser = parse_duration)]
    limit: Option<Duration>,
    /// Exit with code 3 unless a controller is active, all nodes are online, all partitions are fully replicated and no
    /// log directory is full, hung or offline.
    #[arg(long, conflicts_with = "can_stop")]
    check: bool,
    /// Refresh the status every second.
    #[arg(short, long, conflicts_with = "can_stop")]
    watch: bool,
    #[command(flatten)]
    output: OutputArgs,
    /// Timeout of each request, such as 500ms or 1m. To limit --wait, use --for.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration)]
    timeout: Duration,
}

impl ClusterCommand {
    /// Runs the command and prints any error.
    pub(super) fn run(self) -> ExitCode {
        match self {
            Self::Status(args) => match args.can_stop {
                Some(node) => args.can_stop(node),
                None => args.show(),
            },
            Self::Quorum(args) => failure::exit(args.run()),
            Self::Reassign(args) => failure::exit(args.run()),
            Self::Balance(args) => failure::exit(args.run()),
            Self::Drain(args) => failure::exit(args.run()),
            Self::Maintenance(args) => failure::exit(args.run()),
            Self::AddController(args) => failure::exit(args.add()),
            Self::RemoveController(args) => failure::exit(args.remove()),
            Self::LogDirs(command) => failure::exit(command.run()),
            Self::Unregister(args) => failure::exit(args.run()),
            Self::Elect(args) => failure::exit(args.run()),
            Self::Zones(args) => failure::exit(args.run()),
            Self::Scrub(args) => failure::exit(args.run()),
        }
    }
}

impl StatusArgs {
    fn fetch_view(&self) -> Result<ClusterView, String> {
        let timeout = self.timeout;
        let result = block_on(async || query::fetch_view(&self.reach, timeout).await);
        result.map_err(|failure| failure.to_string())
    }

    fn show(&self) -> ExitCode {
        loop {
            let timeout = self.timeout;
            let status = block_on(async || query::fetch_status(&self.reach, timeout).await);
            let is_unhealthy = status.as_ref().is_ok_and(|status| !status.is_healthy());
            let output = match status {
                Ok(status) if self.output.is_json() => {
                    json::status(&status).map(|json| json + "\n").map_err(|error| error.to_string())
                }
                Ok(status) => Ok(text::status(&status)
                    + &status.tier.as_ref().map(tier::text).unwrap_or_default()),
                Err(failure) => Err(failure.to_string()),
            };
            let printed = match &output {
                Ok(output) => self.print(output),
                Err(error) => {
                    print_stderr(error);
                    Ok(())
                }
            };
            if self.check && is_unhealthy && !self.watch {
                let message = "the cluster is unhealthy; run barnabas doctor to see the fixes";
                return failure::exit(Err(Failure::of_kind(FailureKind::Unhealthy, message)));
            }
            if !self.watch || printed.is_err() {
                return exit(printed.map(|()| output.is_ok()));
            }
            sleep(WATCH_INTERVAL);
        }
    }

    /// Prints the output. With `--watch` on a terminal, clears the screen first.
    fn print(&self, output: &str) -> io::Result<()> {
        const CLEAR: &str = "\x1b[H\x1b[2J";
        let mut out = io::stdout().lock();
        if self.watch && !self.output.is_json() && out.is_terminal() {
            out.write_all(CLEAR.as_bytes())?;
        }
        out.write_all(escape_lines(output).as_bytes())?;
        out.flush()
    }

    fn can_stop(&self, node: i32) -> ExitCode {
        let started = Instant::now();
        let mut last_reason = String::new();
        loop {
            let check = self.fetch_view().and_then(|view| StopCheck::evaluate(&view, node));
            let waits = self.wait && self.limit.is_none_or(|limit| started.elapsed() < limit);
            let reason = match check {
                Ok(stopping) if stopping.is_safe() || !waits => {
                    let is_json = self.output.is_json();
                    let report = if is_json { stopping.json() + "\n" } else { stopping.text() };
                    return exit(self.print(&report).map(|()| stopping.is_safe()));
                }
                Ok(stopping) => stopping.text(),
                Err(error) if !waits => {
                    print_stderr(&error);
                    return ExitCode::FAILURE;
                }
                Err(error) => escape_cell(&error),
            };
            if reason != last_reason {
                print_stderr_lines(&format!("waiting: {}", reason.trim_end()));
                last_reason = reason;
            }
            sleep(WAIT_INTERVAL);
        }
    }
}
