//! `barnabas group lag`: shows the lag per group and topic.

use std::cmp::Reverse;
use std::time::Duration;

use broker_admin::groups;
use broker_admin::groups::{GroupLag, GroupListing};
use broker_client::cluster::{Cluster, ClusterError};
use clap::Args;
use node_common::sort::OrderBy as _;
use node_common::units;

use super::no_such_group;
use crate::cli::failure::{Failure, collect_results};
use crate::cli::output::print_stderr;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::table::{heading, table};

/// The refresh interval of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(in crate::cli) struct LagArgs {
    /// The groups to show [default: all, with the highest lag first].
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,
    /// Refresh every second.
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl LagArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| {
            let lag = self.fetch(&cluster).await?;
            if !self.watch {
                let (existing, missing): (Vec<_>, Vec<_>) =
                    lag.into_iter().partition(GroupLag::exists);
                self.output.show(&existing)?;
                // Fail for unknown groups and leaderless partitions, so that monitoring does not mistake them for no
                // lag.
                let missing = missing.iter().map(|entry| Err(no_such_group(&entry.group)));
                let leaderless =
                    existing.iter().filter_map(|entry| Some(Err(incomplete_lag(entry)?)));
                return collect_results(missing.chain(leaderless).collect::<Vec<Result<(), _>>>())
                    .1;
            }
            self.output.show_update(&lag)?;
            let mut last_error = String::new();
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                match self.fetch(&cluster).await {
                    Ok(lag) => {
                        self.output.show_update(&lag)?;
                        last_error.clear();
                    }
                    // Keep watching through transient errors.
                    Err(error) if error.is_transient() => {
                        let message = error.to_string();
                        if message != last_error {
                            print_stderr(&format!("waiting: {message}"));
                            last_error = message;
                        }
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        })
    }

    async fn fetch(&self, cluster: &Cluster) -> Result<Vec<GroupLag>, ClusterError> {
        if !self.groups.is_empty() {
            return groups::lag(cluster, &self.groups).await;
        }
        let all = groups::list(cluster).await?;
        let read = all.into_iter().filter(GroupListing::reads_partitions);
        let names: Vec<_> = read.map(|entry| entry.group).collect();
        let mut lag = groups::lag(cluster, &names).await?;
        lag.order_by_key(|group| Reverse(group.lag));
        Ok(lag)
    }
}

/// Returns a failure if leaderless partitions make the group's lag incomplete.
fn incomplete_lag(group: &GroupLag) -> Option<Failure> {
    let partition = group.leaderless().next()?;
    let others = match group.leaderless().count() - 1 {
        0 => String::new(),
        others => format!(" and {others} more"),
    };
    Some(Failure::new(format!(
        "the lag of group {} may be higher: there is no leader for {partition}{others}; run \
         barnabas cluster status for details",
        group.group
    )))
}

impl Printable for Vec<GroupLag> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["GROUP", "TOPIC", "LAG", "TIME LAG"])];
        for group in self {
            if group.topics.len() != 1 {
                let lag = at_least(group.lag, group.leaderless());
                rows.push(vec![
                    group.group.clone(),
                    "(all)".to_owned(),
                    lag,
                    time_lag(group.time_lag_ms),
                ]);
            }
            rows.extend(group.topics.iter().map(|entry| {
                vec![
                    group.group.clone(),
                    entry.topic.clone(),
                    at_least(entry.lag, entry.leaderless()),
                    time_lag(entry.time_lag_ms),
                ]
            }));
        }
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}

/// Formats a sum, with a suffix as in `205+` if it omits partitions.
pub(super) fn at_least(sum: Option<i64>, mut omitted: impl Iterator) -> String {
    let more = if sum.is_some() && omitted.next().is_some() { "+" } else { "" };
    number(sum) + more
}

/// Formats a time lag in milliseconds, or `-` if it is unknown.
pub(super) fn time_lag(ms: Option<i64>) -> String {
    ms.map_or("-".to_owned(), units::age)
}

/// Formats a number, or `-` if it is unknown.
pub(super) fn number(value: Option<i64>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}
