//! `barnabas mirror wait`: waits until clients can move to the destination.

use std::time::Duration;

use broker_admin::mirror::Summary;
use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::{MirrorStatus, TopicState};
use clap::Args;

use super::{Target, parse_limit, text, wait_group};
use crate::cli::failure::Failure;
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

/// Detects a sync of the offsets that began after the command, without comparing the clocks of two machines.
#[derive(Debug, Default)]
struct Syncs {
    latest_ms: Option<i64>,
    seen: u8,
}

impl Syncs {
    /// Records the start time of the latest completed sync, and returns whether that sync is new enough.
    fn observe(&mut self, synced_at_ms: Option<i64>) -> bool {
        if synced_at_ms.is_some() && synced_at_ms != self.latest_ms {
            (self.latest_ms, self.seen) = (synced_at_ms, self.seen.saturating_add(1));
        }
        // When the command began, the first sync may have completed and the second may have been running.
        synced_at_ms.is_some() && self.seen >= 3
    }
}

impl WaitArgs {
    pub(super) async fn wait(&self, cluster: &Cluster) -> Result<(), Failure> {
        if let Some(group) = &self.group {
            return wait_group::wait(cluster, &self.target.name, group, self.limit).await;
        }
        let (mut syncs, mut outcome) = (Syncs::default(), Ok(false));
        let mut is_settled = |status: &MirrorStatus| {
            outcome = self.evaluate(status, &mut syncs);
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
        print_done(&format!("Mirror {} has caught up.", self.target.name));
        Ok(())
    }

    /// Returns whether the wait is over, or an error if it cannot succeed.
    fn evaluate(&self, status: &MirrorStatus, syncs: &mut Syncs) -> Result<bool, Failure> {
        let topics = &status.topics;
        if let Some((name, reason)) =
            topics.iter().find_map(|entry| Some((&entry.topic, entry.failure.as_ref()?)))
        {
            return Err(Failure::new(format!("mirroring of topic {name} has failed: {reason}")));
        }
        let Some(offsets) = status.sync.as_ref().map(|sync| &sync.offsets) else {
            return Ok(false);
        };
        let is_fresh = syncs.observe(offsets.synced_at_ms);
        let is_finished =
            !topics.is_empty() && topics.iter().all(|entry| entry.state == TopicState::Stopped);
        let is_synced = is_fresh && (self.max_lag > 0 || offsets.behind == 0);
        Ok(is_finished || (is_synced && Summary::of(status).has_caught_up(self.max_lag)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_syncs_that_may_have_begun_before_the_command() {
        let mut syncs = Syncs::default();
        let results =
            [Some(1), Some(1), None, Some(2), Some(2), Some(3)].map(|ms| syncs.observe(ms));
        assert_eq!(results, [false, false, false, false, false, true]);
    }
}
