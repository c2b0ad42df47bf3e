//! `barnabas mirror readiness`: shows the clients of both clusters, and whether any is left on the source.

use std::time::Duration;

use broker_admin::mirror::{GroupUse, IDLE_DEFAULT_MS, Location, Readiness, TopicSide, TopicUse};
use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::MirrorStatus;
use broker_client::json_api::mirror::groups::GroupActivity;
use clap::Args;
use serde::Serialize;
use tokio::time::Instant;

use super::Target;
use super::observed::{Fresh, Observed};
use super::settings::{TopicsArgs, matcher};
use super::text::{labelled, or_dash, or_unknown, rendered};
use crate::cli::cluster::moves::time_left;
use crate::cli::failure::{Failure, FailureKind};
use crate::cli::session::{OutputArgs, Printable};
use crate::cli::style::Style;
use crate::cli::table::{Row, heading};
use crate::cli::zone::parse_duration_ms;

/// How long the command waits for an observation that began after it.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(60);

/// The rows of each table without `--all`.
const ROWS_MAX: usize = 20;

/// The producers in one cell.
const PRODUCERS_MAX: usize = 3;

const LOCATIONS: [Location; 5] =
    [Location::Source, Location::Both, Location::Unknown, Location::Destination, Location::Idle];

#[derive(Debug, Args)]
pub(in crate::cli) struct ReadinessArgs {
    #[command(flatten)]
    selected: TopicsArgs,
    /// A client is active for this long after its last write or commit. Allow for your slowest one [default: 5m].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ms)]
    idle: Option<i64>,
    /// List all topics and groups, instead of the 20 that most need attention.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    pub(super) target: Target,
}

#[derive(Debug, Serialize)]
struct Report {
    mirror: String,
    #[serde(flatten)]
    readiness: Readiness,
    #[serde(skip)]
    rows_max: usize,
}

impl ReadinessArgs {
    pub(super) async fn show(&self, cluster: &Cluster) -> Result<(), Failure> {
        let selects = matcher(&self.selected.selection())?;
        let mut observed = Observed::since(Instant::now());
        let mut fresh = Fresh::default();
        let mut is_settled = |status: &MirrorStatus| {
            fresh = observed.next(status.sync.as_ref(), Instant::now());
            let has_error = status.sync.as_ref().is_some_and(|sync| {
                let mut writes = sync.writes.source.values();
                sync.offsets.error.is_some() || writes.all(|it| it.error.is_some())
            });
            fresh.writes && (fresh.offsets || has_error)
        };
        let mut status = self.target.poll(cluster, OBSERVATION_TIMEOUT, &mut is_settled).await?;
        if let Some(sync) = &mut status.sync {
            sync.writes.age_ms = sync.writes.age_ms.filter(|_| fresh.writes);
            sync.offsets.synced_at_ms = sync.offsets.synced_at_ms.filter(|_| fresh.offsets);
        }
        let readiness =
            Readiness::of(&status, self.idle.map_or(IDLE_DEFAULT_MS, i64::unsigned_abs), &selects);
        let is_ready = readiness.is_ready;
        let rows_max = if self.all { usize::MAX } else { ROWS_MAX };
        self.output.show(&Report { mirror: status.mirror, readiness, rows_max })?;
        if is_ready {
            return Ok(());
        }
        let message = "clients may be left on the source; fix the listed problems";
        Err(Failure::of_kind(FailureKind::Unhealthy, message))
    }
}

fn ago(ms: u64) -> String {
    if ms == 0 { "now".to_owned() } else { format!("{} ago", time_left(ms)) }
}

fn painted(location: Location) -> String {
    let style = match location {
        Location::Both => Style::Bad,
        Location::Source | Location::Unknown => Style::Warning,
        Location::Idle | Location::Destination => Style::Good,
    };
    style.paint(location.name())
}

fn producers(side: &TopicSide) -> String {
    let mut names: Vec<String> = side.producers.iter().take(PRODUCERS_MAX).cloned().collect();
    if side.producers.len() > PRODUCERS_MAX {
        names.push("...".to_owned());
    }
    let last_write = side.last_write_ms.map(ago);
    let names = Some(names.join(", ")).filter(|names| !names.is_empty());
    or_dash(last_write.into_iter().chain(names).collect::<Vec<_>>().join(": "))
}

fn consumers(activity: GroupActivity) -> String {
    let members = activity.has_members.then(|| "members".to_owned());
    let commit = activity.commit_age_ms.map(|ms| format!("commit {}", ago(ms)));
    or_dash(members.into_iter().chain(commit).collect::<Vec<_>>().join(", "))
}

fn topic_row(topic: &TopicUse) -> Row {
    vec![
        topic.topic.clone(),
        painted(topic.location),
        topic.state.name().to_owned(),
        or_unknown(topic.lag),
        producers(&topic.source),
        producers(&topic.destination),
    ]
}

fn group_row(GroupUse { location, status }: &GroupUse) -> Row {
    let state = if status.is_left_behind { "left behind" } else { status.state.name() };
    vec![
        status.group.clone(),
        painted(*location),
        state.to_owned(),
        consumers(status.source),
        consumers(status.destination),
    ]
}

fn totals(label: &str, locations: &[Location]) -> Row {
    let count = |location| locations.iter().filter(|it| **it == location).count().to_string();
    std::iter::once(label.to_owned()).chain(LOCATIONS.map(count)).collect()
}

impl Report {
    fn table(&self, names: &[&str], rows: Vec<Row>) -> String {
        let omitted = rows.len().saturating_sub(self.rows_max);
        let shown = std::iter::once(heading(names)).chain(rows.into_iter().take(self.rows_max));
        let more = if omitted > 0 {
            format!("Add --all to list {omitted} more.\n")
        } else {
            String::new()
        };
        rendered(&shown.collect::<Vec<_>>()) + &more
    }
}

impl Printable for Report {
    fn text(&self) -> String {
        let Readiness { is_ready, idle_ms, problems, topics, groups } = &self.readiness;
        let mut sections = vec![rendered(&[
            heading(&["ACTIVE IN", "SOURCE", "BOTH", "UNKNOWN", "DESTINATION", "IDLE"]),
            totals("Topics", &topics.iter().map(|it| it.location).collect::<Vec<_>>()),
            totals("Groups", &groups.iter().map(|it| it.location).collect::<Vec<_>>()),
        ])];
        if !topics.is_empty() {
            let names =
                ["TOPIC", "ACTIVE IN", "STATE", "LAG", "SOURCE WRITES", "DESTINATION WRITES"];
            sections.push(self.table(&names, topics.iter().map(topic_row).collect()));
        }
        if !groups.is_empty() {
            let names = ["GROUP", "ACTIVE IN", "OFFSETS", "SOURCE", "DESTINATION"];
            sections.push(self.table(&names, groups.iter().map(group_row).collect()));
        }
        sections.push(if *is_ready {
            let period = time_left(*idle_ms);
            Style::Good.paint(format!(
                "These topics had no write on the source for {period}, and none of their groups runs there."
            )) + "\n"
        } else {
            problems.iter().map(|text| labelled(Style::Bad, "problem", text)).collect()
        });
        sections.join("\n")
    }
}
