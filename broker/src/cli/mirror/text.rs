//! Formats the output of `barnabas mirror`.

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
            let row = vec![mirror.clone(), status, topics.len().to_string(), writable.to_string()];
            rows.push(with_progress(row, progress));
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
        let row =
            vec![topic.topic.clone(), state, source.to_owned(), topic.partition_count.to_string()];
        rows.push(with_progress(row, &topic.progress));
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
    rows.extend(groups.iter().take(limit).map(|group| {
        let state = if group.is_left_behind { "left behind" } else { group.state.name() };
        vec![
            group.group.clone(),
            state.to_owned(),
            consumers(group.source),
            consumers(group.destination),
        ]
    }));
    match groups.len().saturating_sub(limit) {
        _ if groups.is_empty() => String::new(),
        0 => rendered(&rows),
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
        let settings = &self.status.settings;
        let offsets = self
            .status
            .sync
            .as_ref()
            .map(|sync| &sync.offsets)
            .filter(|it| it.synced_at_ms.is_some());
        let synced = offsets.map(|it| format!(" ({} synced)", it.groups));
        let mut rows = vec![
            ("Source cluster", self.status.source_cluster_id.clone()),
            ("Topics", patterns(&settings.topics)),
            ("Groups", patterns(&settings.groups) + synced.as_deref().unwrap_or_default()),
            ("ACLs", if settings.sync_acls { "copied" } else { "not copied" }.to_owned()),
        ];
        rows.extend(settings.bytes_per_second.map(|limit| ("Rate limit", rate(limit))));
        rows.extend(settings.replication_factor.map(|count| ("Replicas", count.to_string())));
        rows.extend(
            settings.configs.iter().map(|(key, value)| ("Override", format!("{key}={value}"))),
        );
        let skipped = self.status.sync.iter().flat_map(|sync| &sync.skipped_configs);
        rows.extend(skipped.map(|(key, reason)| ("Skipped config", format!("{key}: {reason}"))));
        let rows = rows.into_iter().map(|(name, value)| vec![Style::Heading.paint(name), value]);
        rendered(&rows.collect::<Vec<_>>())
    }

    fn partitions(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "END", "SOURCE END", "LAG", "ERROR"])];
        for topic in &self.status.topics {
            rows.extend(topic.partitions.iter().map(|entry| {
                vec![
                    topic.topic.clone(),
                    entry.partition.to_string(),
                    entry.high_watermark.to_string(),
                    or_unknown(entry.source_end_offset),
                    or_unknown(entry.lag()),
                    or_dash(entry.error.clone().unwrap_or_default()),
                ]
            }));
        }
        if rows.len() > 1 { rendered(&rows) } else { String::new() }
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
        sections.push(
            problems
                .chain(notes.iter().map(|text| labelled(Style::Warning, "note", text)))
                .collect(),
        );
        joined(sections)
    }
}

/// The text form lists the cutover offsets, and is empty if there are none.
impl Printable for Vec<TopicStatus> {
    fn text(&self) -> String {
        let mut rows =
            vec![heading(&["TOPIC", "PARTITION", "CUTOVER OFFSET", "ABORTED PRODUCERS"])];
        for topic in self {
            rows.extend(topic.cutover.iter().map(|entry| {
                let aborted: Vec<_> =
                    entry.aborted_producer_ids.iter().map(i64::to_string).collect();
                let (partition, offset) = (entry.partition.to_string(), entry.offset.to_string());
                vec![topic.topic.clone(), partition, offset, or_dash(aborted.join(","))]
            }));
        }
        if rows.len() > 1 { rendered(&rows) } else { String::new() }
    }
}

impl Printable for Vec<ResyncedTopic> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "OFFSETS TO DISCARD"])];
        for ResyncedTopic { topic, truncations } in self {
            if truncations.is_empty() {
                rows.push(vec![topic.clone(), "all".to_owned(), "none".to_owned()]);
            }
            rows.extend(truncations.iter().map(|entry| {
                let range = format!("{} to {}", entry.offset, entry.end_offset.saturating_sub(1));
                vec![topic.clone(), entry.partition.to_string(), Style::Bad.paint(range)]
            }));
        }
        rendered(&rows)
    }
}

impl Printable for CheckReport {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITIONS", "RECORDS", "SIZE"])];
        rows.extend(self.topics.iter().map(|topic| {
            let (partitions, records) = (topic.partitions.to_string(), topic.records.to_string());
            vec![topic.name.clone(), partitions, records, or_unknown(topic.bytes.map(size))]
        }));
        let duration = self.estimated_seconds.zip(self.bytes_per_second).map(|(seconds, speed)| {
            format!("about {} at {}", time_left(seconds.saturating_mul(1000)), rate(speed))
        });
        let (topics, groups) = (counted(self.topics.len(), "topic"), counted(self.groups, "group"));
        let totals = [
            (
                "Source cluster",
                format!("{}, {}", self.source_cluster_id, counted(self.brokers, "broker")),
            ),
            ("Selected", format!("{topics}, {groups}")),
            ("Size per replica", or_unknown(self.bytes.map(size))),
            ("Time to copy", or_unknown(duration)),
        ];
        let totals = totals.map(|(name, value)| vec![Style::Heading.paint(name), value]);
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
