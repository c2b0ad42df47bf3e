//! `barnabas mirror wait`: waits until clients can move to the destination.

use std::time::Duration;

use broker_admin::mirror::Summary;
use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::MirrorStatus;
use clap::Args;
use node_common::{shell, terminal};
use tokio::time::Instant;

use super::observed::{Fresh, Observed};
use super::{Target, parse_limit, text, wait_group};
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::style::print_done;

#[derive(Debug, Args)]
pub(in crate::cli) struct WaitArgs {
    /// The number of offsets that may remain in all partitions together. A busy source rarely allows 0.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    max_lag: i64,
    /// Wait only until this group has stopped on the source, and would resume here at the same position.
    #[arg(long, conflicts_with = "max_lag")]
    group: Option<String>,
    /// Fail after this time [default: no limit].
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_limit)]
    limit: Option<Duration>,
    #[command(flatten)]
    pub(super) target: Target,
}

impl WaitArgs {
    pub(super) async fn wait(&self, cluster: &Cluster) -> Result<(), Failure> {
        if let Some(group) = &self.group {
            return wait_group::wait(cluster, &self.target.name, group, self.limit).await;
        }
        let mut observed = Observed::since(Instant::now());
        let mut outcome = Ok(false);
        let mut is_settled = |status: &MirrorStatus| {
            outcome = self.evaluate(status, observed.next(status.sync.as_ref(), Instant::now()));
            outcome != Ok(false)
        };
        let limit = self.limit.unwrap_or(Duration::MAX);
        let status = self.target.poll(cluster, limit, &mut is_settled).await?;
        if !outcome? {
            return Err(Failure::new(format!(
                "the records or the committed offsets have not caught up: {}",
                text::progress(&Summary::of(&status))
            )));
        }
        let (summary, name) = (Summary::of(&status), &self.target.name);
        for problem in &summary.problems {
            print_stderr(&format!("problem: {}", terminal::escape(problem)));
        }
        print_done(&match summary.progress.lag {
            Some(lag @ 1..) => {
                format!("Mirror {name} has a lag of {lag}, which is within --max-lag.")
            }
            _ => format!("Mirror {name} has caught up."),
        });
        Ok(())
    }

    /// Returns whether the wait is over, or an error if it cannot succeed.
    fn evaluate(&self, status: &MirrorStatus, fresh: Fresh) -> Result<bool, Failure> {
        let topics = &status.topics;
        if let Some((name, reason)) =
            topics.iter().find_map(|entry| Some((&entry.topic, entry.failure.as_ref()?)))
        {
            return Err(Failure::new(format!("mirroring of topic {name} has failed: {reason}")));
        }
        let name = shell::operand(&status.mirror);
        if !topics.is_empty() && topics.iter().all(|entry| entry.state.is_cut_over()) {
            return Err(Failure::new(format!(
                "all topics have had their cutover, so the mirror no longer copies records; run barnabas mirror \
                 readiness {name} to verify that the source is unused"
            )));
        }
        if status.is_paused {
            return Err(Failure::new(format!(
                "the mirror is paused, so it cannot catch up; run barnabas mirror resume {name}"
            )));
        }
        let Some(offsets) = status.sync.as_ref().map(|sync| &sync.offsets) else {
            return Ok(false);
        };
        let is_fresh = fresh.topics && fresh.writes && fresh.offsets;
        let is_synced = offsets.error.is_none() && (self.max_lag > 0 || offsets.behind == 0);
        Ok(is_fresh && is_synced && Summary::of(status).has_caught_up(self.max_lag))
    }
}
