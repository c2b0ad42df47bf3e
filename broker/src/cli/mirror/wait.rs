//! `barnabas mirror wait`: waits until the brokers report no obstacle to a goal.

use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::{Goal, MirrorRequest, Obstacles};
use clap::Args;
use tokio::time::{Instant, sleep};

use super::settings::TopicsArgs;
use super::{Target, parse_ms, submit};
use crate::cli::cluster::moves::time_left;
use crate::cli::failure::{Failure, FailureKind};
use crate::cli::output::print_stderr;
use crate::cli::style::{join_lines, print_done};

/// The bounds of the time between two requests. Each can make the brokers read the whole source.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The interval at which a waiting command prints its reasons, and their number.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const REPORTED_MAX: usize = 5;

#[derive(Debug, Args)]
pub(in crate::cli) struct WaitArgs {
    /// The number of offsets that may remain in all partitions together. A busy source rarely allows 0.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    max_lag: i64,
    /// Wait instead until this group has stopped on the source, and would resume here at the same position.
    #[arg(long, conflicts_with_all = ["max_lag", "idle"])]
    group: Option<String>,
    /// Wait instead until the topics have had no producer and no group on the source for this long.
    #[arg(long, value_name = "DURATION", value_parser = parse_ms, conflicts_with = "max_lag")]
    idle: Option<u64>,
    #[command(flatten)]
    selected: TopicsArgs,
    /// Fail with exit code 3 after this time. 0s checks once [default: no limit].
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_ms)]
    limit: Option<u64>,
    #[command(flatten)]
    pub(super) target: Target,
}

impl WaitArgs {
    pub(super) async fn wait(&self, cluster: &Cluster) -> Result<(), Failure> {
        let mirror = self.target.name.clone();
        let topics = self.selected.selection();
        let goal = match (self.idle, &self.group) {
            (Some(idle_ms), _) => Goal::SourceUnused { topics, idle_ms },
            _ if topics != Default::default() => {
                return Err(Failure::usage("--topics and --exclude need --idle"));
            }
            (None, Some(group)) => Goal::GroupSynced(group.clone()),
            (None, None) => Goal::CaughtUp { max_lag: self.max_lag },
        };
        let done = match &goal {
            Goal::SourceUnused { idle_ms, .. } => format!(
                "These topics have had no client on the source for {}.",
                time_left(*idle_ms)
            ),
            Goal::GroupSynced(group) => format!("The offsets of group {group} are synced."),
            Goal::CaughtUp { max_lag: 0 } => format!("Mirror {mirror} has caught up."),
            Goal::CaughtUp { .. } => format!("The lag of mirror {mirror} is within --max-lag."),
        };
        let request = MirrorRequest::Assess { mirror, goal };
        let assess = async || submit(cluster, &request).await;
        let obstacles = until_settled(self.limit.map(Duration::from_millis), assess).await?;
        if obstacles != Obstacles::default() {
            let reasons = join_lines(&[obstacles.permanent, obstacles.transient].concat());
            return Err(Failure::of_kind(FailureKind::Unhealthy, reasons).keep_lines());
        }
        print_done(&done);
        Ok(())
    }
}

/// Calls `assess` until it finds no obstacle or a permanent one, or until `limit` has passed. Returns the last result.
pub(super) async fn until_settled(
    limit: Option<Duration>,
    mut assess: impl AsyncFnMut() -> Result<Obstacles, Failure>,
) -> Result<Obstacles, Failure> {
    let started = Instant::now();
    let mut reported = started;
    loop {
        let obstacles = assess().await?;
        if obstacles.transient.is_empty()
            || !obstacles.permanent.is_empty()
            || limit.is_some_and(|it| started.elapsed() >= it)
        {
            return Ok(obstacles);
        }
        if reported.elapsed() >= REPORT_INTERVAL {
            reported = Instant::now();
            for reason in obstacles.transient.iter().take(REPORTED_MAX) {
                print_stderr(&format!("waiting: {reason}"));
            }
        }
        sleep((started.elapsed() / 20).clamp(INTERVAL_MIN, INTERVAL_MAX)).await;
    }
}
