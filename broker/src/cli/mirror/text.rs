//! Formats the output of `barnabas mirror`.

use std::fmt::Display;

use broker_admin::mirror::transfer::{GroupMove, PartitionRepair, PartitionReturn, ReturnPlan};
use broker_client::json_api::mirror::check::{CheckReport, Severity};
use broker_client::json_api::mirror::groups::{GroupActivity, GroupStatus};
use broker_client::json_api::mirror::status::{Progress, SourceUse};
use broker_client::json_api::mirror::{
    CutoverPlan, MirrorStatus, ResyncedTopic, Selection, TopicState, TopicStatus,
};
use node_common::terminal;
use serde::Serialize;

use crate::cli::cluster::moves::time_left;
use crate::cli::output::size;
use crate::cli::session::Printable;
use crate::cli::style::{Style, counted};
use crate::cli::table::{Row, heading, table};

const PROGRESS_COLUMNS: [&str; 4] = ["LAG", "TO COPY", "RATE", "TIME LEFT"];

/// The rows of the table of groups, and the producers of each topic, without `--all`.
const GROUPS_MAX: usize = 20;
const PRODUCERS_MAX: usize = 3;

/// The number of skipped offsets that a repair lists for one partition.
const SKIPPED_MAX: usize = 10;

/// The output of `describe`.
#[derive(Debug, Serialize)]
pub(super) struct Description {
    #[serde(flatten)]
    pub(super) status: MirrorStatus,
    #[serde(skip)]
    pub(super) shows_all: bool,
}

fn rendered(rows: &[Row]) -> String {
    let mut out = String::new();
    table(&mut out, rows);
    out
}

/// Like [`rendered`], but returns nothing if there is only the heading.
fn unless_empty(rows: &[Row]) -> String {
    if rows.len() > 1 { rendered(rows) } else { String::new() }
}

fn row(cells: &[&dyn Display]) -> Row {
    cells.iter().map(ToString::to_string).collect()
}

fn property(name: &str, value: impl Display) -> Row {
    row(&[&Style::Heading.paint(name), &value])
}

fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "unknown".to_owned(), |value| value.to_string())
}

fn or_dash(text: String) -> String {
    if text.is_empty() { "-".to_owned() } else { text }
}

fn rate(bytes_per_second: u64) -> String {
    format!("{}/s", size(bytes_per_second))
}

fn labelled(style: Style, label: &str, message: &str) -> String {
    format!("{}: {}\n", style.paint(label), terminal::escape(message))
}

fn with_progress(mut row: Row, progress: &Progress) -> Row {
    row.extend([
        or_unknown(progress.lag),
        or_unknown(progress.lag.map(|_| size(progress.lag_bytes))),
        rate(progress.bytes_per_second),
        or_dash(progress.remaining_ms.map(time_left).unwrap_or_default()),
    ]);
    row
}

impl Printable for Vec<MirrorStatus> {
    fn text(&self) -> String {
        let names = ["MIRROR", "STATUS", "TOPICS", "WRITABLE"];
        let mut rows = vec![[heading(&names), heading(&PROGRESS_COLUMNS)].concat()];
        for MirrorStatus { mirror, settings, progress, sync, topics, problems, .. } in self {
            let status = match problems.len() {
                0 if settings.is_paused => Style::Warning.paint("paused"),
                0 if progress.lag.is_some() && sync.is_some() && !topics.is_empty() => {
                    Style::Good.paint("ok")
                }
                0 => Style::Warning.paint("unknown"),
                count => Style::Bad.paint(counted(count, "problem")),
            };
            let writable =
                topics.iter().filter(|topic| topic.state == TopicState::Writable).count();
            rows.push(with_progress(row(&[mirror, &status, &topics.len(), &writable]), progress));
        }
        rendered(&rows)
    }
}

fn topics_table(topics: &[TopicStatus]) -> String {
    let names = ["TOPIC", "STATE", "SOURCE", "PARTITIONS"];
    let mut rows = vec![[heading(&names), heading(&PROGRESS_COLUMNS)].concat()];
    for topic in topics {
        let style = match topic.state {
            TopicState::Writable | TopicState::Mirroring => Style::Good,
            TopicState::Failed => Style::Bad,
            _ => Style::Warning,
        };
        let source = match topic.source {
            SourceUse::Active => "active",
            SourceUse::Unknown => "unknown",
            SourceUse::Fenced => "fenced",
            SourceUse::Idle => "idle",
        };
        let state = style.paint(topic.state.name());
        let cells = row(&[&topic.topic, &state, &source, &topic.partition_count]);
        rows.push(with_progress(cells, &topic.progress));
    }
    rendered(&rows)
}

/// Returns a table with the first `limit` producers of each topic, or nothing if there are none.
fn producers_table(topics: &[TopicStatus], limit: usize) -> String {
    let mut rows = vec![heading(&["TOPIC", "PRODUCER ON THE SOURCE (LAST WRITE)"])];
    for TopicStatus { topic, producers, producer_count, .. } in topics {
        let more = producer_count
            .checked_sub(limit.min(producers.len()))
            .filter(|more| *more > 0)
            .map(|more| format!("and {more} more"));
        rows.extend(
            producers
                .iter()
                .take(limit)
                .cloned()
                .chain(more)
                .map(|producer| vec![topic.clone(), producer]),
        );
    }
    if rows.len() > 1 { rendered(&rows) } else { String::new() }
}

fn groups_table(groups: &[GroupStatus], limit: usize) -> String {
    let consumers = |activity: GroupActivity| {
        let members = activity.has_members.then(|| "members".to_owned());
        let commit = activity.commit_age_ms.map(|ms| format!("commit {} ago", time_left(ms)));
        or_dash(members.into_iter().chain(commit).collect::<Vec<_>>().join(", "))
    };
    let mut rows = vec![heading(&["GROUP", "OFFSETS", "ON THE SOURCE", "HERE"])];
    for group in groups.iter().take(limit) {
        let state = if group.is_left_behind { "left behind" } else { group.state.name() };
        let [source, here] = [group.source, group.destination].map(consumers);
        rows.push(row(&[&group.group, &state, &source, &here]));
    }
    match groups.len().saturating_sub(limit) {
        0 => unless_empty(&rows),
        more => format!("{}Add --all to list {more} more.\n", rendered(&rows)),
    }
}

fn joined(mut sections: Vec<String>) -> String {
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

impl Printable for CutoverPlan {
    fn text(&self) -> String {
        let warnings = self.warnings.iter().map(|text| labelled(Style::Warning, "warning", text));
        joined(vec![
            topics_table(&self.topics),
            producers_table(&self.topics, usize::MAX),
            warnings.collect(),
        ])
    }
}

fn patterns(Selection { include, exclude }: &Selection) -> String {
    let included = if include.is_empty() { "all".to_owned() } else { include.join(" ") };
    if exclude.is_empty() { included } else { format!("{included} except {}", exclude.join(" ")) }
}

impl Description {
    fn settings(&self) -> String {
        let MirrorStatus { source_cluster_id, settings, sync, .. } = &self.status;
        let offsets = sync.as_ref().map(|it| &it.offsets).filter(|it| it.synced_at_ms.is_some());
        let synced = offsets.map(|it| format!(" ({} synced)", it.groups)).unwrap_or_default();
        let mut rows = vec![
            property("Source cluster", source_cluster_id),
            property("Topics", patterns(&settings.topics)),
            property("Groups", patterns(&settings.groups) + &synced),
            property("ACLs", if settings.sync_acls { "copied" } else { "not copied" }),
        ];
        rows.extend(settings.bytes_per_second.map(|limit| property("Rate limit", rate(limit))));
        rows.extend(settings.replication_factor.map(|count| property("Replicas", count)));
        for (key, value) in &settings.configs {
            rows.push(property("Override", format!("{key}={value}")));
        }
        for (key, reason) in sync.iter().flat_map(|sync| &sync.skipped_configs) {
            rows.push(property("Skipped config", format!("{key}: {reason}")));
        }
        rendered(&rows)
    }

    fn partitions(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "END", "SOURCE END", "LAG", "ERROR"])];
        for TopicStatus { topic, partitions, .. } in &self.status.topics {
            for it in partitions {
                let [end, lag] = [it.source_end_offset, it.lag()].map(or_unknown);
                let error = or_dash(it.error.clone().unwrap_or_default());
                rows.push(row(&[topic, &it.partition, &it.high_watermark, &end, &lag, &error]));
            }
        }
        unless_empty(&rows)
    }
}

impl Printable for Description {
    fn text(&self) -> String {
        let MirrorStatus { sync, topics, problems, notes, .. } = &self.status;
        let limit = |limit| if self.shows_all { usize::MAX } else { limit };
        let mut sections = vec![
            self.settings(),
            topics_table(topics),
            producers_table(topics, limit(PRODUCERS_MAX)),
        ];
        sections
            .extend(sync.iter().map(|sync| groups_table(&sync.offsets.listed, limit(GROUPS_MAX))));
        if self.shows_all {
            sections.extend([self.partitions(), topics.text()]);
        }
        let problems = problems.iter().map(|text| labelled(Style::Bad, "problem", text));
        let notes = notes.iter().map(|text| labelled(Style::Warning, "note", text));
        sections.push(problems.chain(notes).collect());
        joined(sections)
    }
}

/// The text form lists the cutover offsets, and is empty if there are none.
impl Printable for Vec<TopicStatus> {
    fn text(&self) -> String {
        let mut rows =
            vec![heading(&["TOPIC", "PARTITION", "CUTOVER OFFSET", "ABORTED PRODUCERS"])];
        for TopicStatus { topic, cutover, .. } in self {
            for it in cutover {
                let aborted: Vec<_> = it.aborted_producer_ids.iter().map(i64::to_string).collect();
                rows.push(row(&[topic, &it.partition, &it.offset, &or_dash(aborted.join(","))]));
            }
        }
        unless_empty(&rows)
    }
}

impl Printable for Vec<ResyncedTopic> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "OFFSETS TO DISCARD"])];
        for ResyncedTopic { topic, truncations } in self {
            if truncations.is_empty() {
                rows.push(row(&[topic, &"all", &"none"]));
            }
            rows.extend(truncations.iter().map(|entry| {
                let range = format!("{} to {}", entry.offset, entry.end_offset.saturating_sub(1));
                row(&[topic, &entry.partition, &Style::Bad.paint(range)])
            }));
        }
        rendered(&rows)
    }
}

impl Printable for CheckReport {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITIONS", "RECORDS", "SIZE"])];
        for it in &self.topics {
            rows.push(row(&[
                &it.name,
                &it.partitions,
                &it.records,
                &or_unknown(it.bytes.map(size)),
            ]));
        }
        let duration = self.estimated_seconds.zip(self.bytes_per_second).map(|(seconds, speed)| {
            format!("about {} at {}", time_left(seconds.saturating_mul(1000)), rate(speed))
        });
        let brokers = counted(self.brokers, "broker");
        let selected = [counted(self.topics.len(), "topic"), counted(self.groups, "group")];
        let totals = [
            property("Source cluster", format!("{}, {brokers}", self.source_cluster_id)),
            property("Selected", selected.join(", ")),
            property("Size per replica", or_unknown(self.bytes.map(size))),
            property("Time to copy", or_unknown(duration)),
        ];
        let mut out = format!("{}\n{}\n", rendered(&rows), rendered(&totals));
        out.extend(self.findings.iter().map(|finding| match finding.severity {
            Severity::Blocker => labelled(Style::Bad, "problem", &finding.message),
            Severity::Unknown => labelled(Style::Warning, "unknown", &finding.message),
            Severity::Warning => labelled(Style::Warning, "warning", &finding.message),
            Severity::Note => labelled(Style::Heading, "note", &finding.message),
        }));
        let conclusion = match self.severity() {
            Some(Severity::Blocker | Severity::Unknown) => return out,
            Some(Severity::Warning) => Style::Warning
                .paint("The topics can be copied. Review the warnings before clients move."),
            Some(Severity::Note) | None => Style::Good.paint("Nothing blocks the migration."),
        };
        format!("{out}{conclusion}\n")
    }
}

impl Printable for ReturnPlan {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "CUTOVER OFFSET", "RECORDS TO COPY"])];
        for it in &self.partitions {
            rows.push(row(&[&it.topic, &it.partition, &it.cutover, &(it.records - it.copied)]));
        }
        let mut partitions = rendered(&rows);
        let is_unchecked =
            |it: &PartitionReturn| it.max_message_bytes.is_none() && it.copied < it.records;
        if self.partitions.iter().any(is_unchecked) {
            partitions.push_str(
                "The sizes and timestamps of some records were not checked, because this user cannot read the limits \
                 of the source. Grant it DescribeConfigs on the topics and the cluster.\n",
            );
        }
        let mut groups = vec![heading(&["GROUP", "TOPIC", "PARTITION", "NEW SOURCE OFFSET"])];
        for GroupMove { group, topic, partition, offset } in &self.groups {
            groups.push(row(&[group, topic, partition, offset]));
        }
        joined(vec![partitions, unless_empty(&groups)])
    }
}

impl Printable for Vec<PartitionRepair> {
    fn text(&self) -> String {
        let names =
            ["TOPIC", "PARTITION", "SOURCE OFFSETS", "TO COPY", "DELETED", "SKIPPED OFFSETS"];
        let mut rows = vec![heading(&names)];
        for PartitionRepair { topic, partition, from, until, records, skipped, deleted } in self {
            let shown: Vec<_> = skipped.iter().take(SKIPPED_MAX).map(i64::to_string).collect();
            let skipped = match skipped.len() - shown.len() {
                0 => or_dash(shown.join(",")),
                more => format!("{} and {more} more", shown.join(",")),
            };
            let range = format!("{from} to {}", until - 1);
            rows.push(row(&[topic, partition, &range, records, deleted, &skipped]));
        }
        unless_empty(&rows)
    }
}
