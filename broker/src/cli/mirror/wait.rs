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
use crate::cli::style::print_done;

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
        let (mirror, topics) = (self.target.name.clone(), self.selected.selection());
        let (goal, done) = match (&self.group, self.idle, self.max_lag) {
            (_, Some(idle_ms), _) => {
                let done = format!(
                    "These topics have had no client on the source for {}.",
                    time_left(idle_ms)
                );
                (Goal::SourceUnused { topics, idle_ms }, done)
            }
            _ if topics != Default::default() => {
                return Err(Failure::usage("--topics and --exclude need --idle"));
            }
            (Some(group), ..) => (
                Goal::GroupSynced(group.clone()),
                format!("The offsets of group {group} are synced."),
            ),
            (.., 0) => (Goal::CaughtUp { max_lag: 0 }, format!("Mirror {mirror} has caught up.")),
            (.., max_lag) => (
                Goal::CaughtUp { max_lag },
                format!("The lag of mirror {mirror} is within --max-lag."),
            ),
        };
        let request = MirrorRequest::Assess { mirror, goal };
        let obstacles = until_settled(self.limit.map(Duration::from_millis), async || {
            submit(cluster, &request).await
        })
        .await?;
        if obstacles != Obstacles::default() {
            return Err(Failure::of_kind(
                FailureKind::Unhealthy,
                [obstacles.permanent, obstacles.transient].concat().join("\n"),
            ));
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
    let (started, mut reported) = (Instant::now(), Instant::now());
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
            obstacles
                .transient
                .iter()
                .take(REPORTED_MAX)
                .for_each(|reason| print_stderr(&format!("waiting: {reason}")));
        }
        sleep((started.elapsed() / 20).clamp(INTERVAL_MIN, INTERVAL_MAX)).await;
    }
}
