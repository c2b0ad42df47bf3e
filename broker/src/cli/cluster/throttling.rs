//! The `--throttle` option, which limits reassignment traffic to leave bandwidth for clients.

use std::collections::BTreeSet;
use std::str::FromStr;

use broker_client::admin::placement::{Placement, Replicas};
use broker_client::admin::throttle;
use broker_client::cluster::{Cluster, ClusterError};
use clap::Args;
use storage::TopicPartition;

use crate::cli::output::print_stderr;
use crate::cli::quota;

#[derive(Debug, Args)]
pub(super) struct ThrottleArgs {
    /// Limit each broker's reassignment traffic to this many bytes per second, such as 50M; "none" removes the limit.
    /// In-sync replicas are never throttled.
    #[arg(long, value_name = "BYTES")]
    throttle: Option<Throttle>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Throttle {
    None,
    BytesPerSecond(u64),
}

impl FromStr for Throttle {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "none" {
            return Ok(Self::None);
        }
        let bytes = quota::amount(text)? as u64;
        if bytes == 0 {
            return Err(
                "the rate must be positive; specify bytes per second, such as 50M".to_owned()
            );
        }
        Ok(Self::BytesPerSecond(bytes))
    }
}

impl ThrottleArgs {
    fn is_set(&self) -> bool {
        matches!(self.throttle, Some(Throttle::BytesPerSecond(_)))
    }

    /// Reminds the user that the throttle remains in effect, if one was set.
    pub(super) fn remind(&self) {
        if self.is_set() {
            print_stderr(
                "the throttle remains in effect; remove it with barnabas cluster reassign --throttle none",
            );
        }
    }

    /// Sets or removes the throttle for planned or ongoing reassignments, as the option requests.
    pub(super) async fn apply(
        &self,
        cluster: &Cluster,
        current: &Placement,
        planned: &Replicas,
    ) -> Result<(), ClusterError> {
        match self.throttle {
            Some(Throttle::BytesPerSecond(rate)) => {
                throttle::apply(cluster, current, planned, rate).await
            }
            Some(Throttle::None) => throttle::remove(cluster, &topics(planned.keys())).await,
            None => Ok(()),
        }
    }

    /// Removes the throttle that this command set, after the reassignments have completed.
    pub(super) async fn lift(
        &self,
        cluster: &Cluster,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<(), ClusterError> {
        if self.is_set() { throttle::remove(cluster, &topics(partitions)).await } else { Ok(()) }
    }
}

/// Returns the distinct topics of these partitions.
pub(super) fn topics<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> Vec<&'a str> {
    let topics: BTreeSet<&str> =
        partitions.into_iter().map(|partition| &*partition.topic).collect();
    topics.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_rate_or_none() {
        assert_eq!("50M".parse(), Ok(Throttle::BytesPerSecond(50 << 20)));
        assert_eq!("none".parse(), Ok(Throttle::None));
        for wrong in ["0", "-1", "fast", ""] {
            assert!(wrong.parse::<Throttle>().is_err(), "{wrong}");
        }
    }
}
