//! Formats the output of `barnabas mirror`.

use broker_admin::mirror::{Progress, Summary};
use broker_client::json_api::mirror::check::{CheckReport, Severity};
use broker_client::json_api::mirror::{
    MirrorStatus, Selection, StartedTopic, TopicState, TopicStatus,
};
use node_common::terminal;
use serde::Serialize;

use crate::cli::cluster::moves::time_left;
use crate::cli::output::size;
use crate::cli::session::Printable;
use crate::cli::style::{Style, counted};
use crate::cli::table::{Row, heading, table};

const PROGRESS_COLUMNS: [&str; 4] = ["LAG", "TO COPY", "RATE", "TIME LEFT"];

/// The number of problems and notes that a waiting command prints at a time.
const PROGRESS_MESSAGES_MAX: usize = 5;

/// The output of `describe`.
#[derive(Debug, Serialize)]
pub(super) struct Description {
    #[serde(flatten)]
    status: MirrorStatus,
    summary: Summary,
    #[serde(skip)]
    shows_partitions: bool,
}

pub(super) fn rendered(rows: &[Row]) -> String {
    let mut out = String::new();
    table(&mut out, rows);
    out
}

pub(super) fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "unknown".to_owned(), |value| value.to_string())
}

pub(super) fn or_dash(text: String) -> String {
    if text.is_empty() { "-".to_owned() } else { text }
}

fn rate(bytes_per_second: u64) -> String {
    format!("{}/s", size(bytes_per_second))
}

pub(super) fn labelled(style: Style, label: &str, message: &str) -> String {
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

/// Returns the lag of a mirror, followed by a line for each of its first problems and notes.
pub(super) fn progress(summary: &Summary) -> String {
    let left = summary.progress.remaining_ms.map(|ms| format!(", about {} left", time_left(ms)));
    let lag = or_unknown(summary.progress.lag);
    let mut lines = vec![format!("the lag is {lag}{}", left.unwrap_or_default())];
    let messages = summary.problems.iter().chain(&summary.notes).take(PROGRESS_MESSAGES_MAX);
    lines.extend(messages.map(|message| format!("  {}", terminal::escape(message))));
    lines.join("\n")
}

impl Printable for Vec<Summary> {
    fn text(&self) -> String {
        let names = ["MIRROR", "STATUS", "TOPICS", "WRITABLE"];
        let mut rows = vec![[heading(&names), heading(&PROGRESS_COLUMNS)].concat()];
        for summary in self {
            let status = match summary.problems.len() {
                0 if summary.is_paused => Style::Warning.paint("paused"),
                0 if summary.has_caught_up(i64::MAX) => Style::Good.paint("ok"),
                0 => Style::Warning.paint("unknown"),
                count => Style::Bad.paint(counted(count, "problem")),
            };
            let topics = &summary.topics;
            let writable =
                topics.iter().filter(|topic| topic.state == TopicState::Writable).count();
            let row = vec![
                summary.mirror.clone(),
                status,
                topics.len().to_string(),
                writable.to_string(),
            ];
            rows.push(with_progress(row, &summary.progress));
        }
        rendered(&rows)
    }
}

fn patterns(Selection { include, exclude }: &Selection) -> String {
    let included = if include.is_empty() { "all".to_owned() } else { include.join(" ") };
    if exclude.is_empty() { included } else { format!("{included} except {}", exclude.join(" ")) }
}

impl Description {
    pub(super) fn new(status: MirrorStatus, shows_partitions: bool) -> Self {
        Self { summary: Summary::of(&status), status, shows_partitions }
    }

    fn settings(&self) -> String {
        let settings = &self.status.settings;
        let synced = self.summary.groups.map(|count| format!(" ({count} synced)"));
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
        let names = ["TOPIC", "STATE", "PARTITIONS"];
        let mut rows = vec![[heading(&names), heading(&PROGRESS_COLUMNS)].concat()];
        for topic in &self.summary.topics {
            let state = match topic.state {
                TopicState::Writable => Style::Good.paint("stopped (writable)"),
                TopicState::Mirroring => Style::Good.paint(topic.state.name()),
                TopicState::Failed => Style::Bad.paint(topic.state.name()),
                _ => Style::Warning.paint(topic.state.name()),
            };
            let row = vec![topic.topic.clone(), state, topic.partition_count.to_string()];
            rows.push(with_progress(row, &topic.progress));
        }
        let mut sections = vec![self.settings(), rendered(&rows)];
        if self.shows_partitions {
            sections.extend([self.partitions(), self.status.topics.text()]);
        }
        let problems =
            self.summary.problems.iter().map(|text| labelled(Style::Bad, "problem", text));
        let notes = self.summary.notes.iter().map(|text| labelled(Style::Warning, "note", text));
        sections.push(problems.chain(notes).collect());
        sections.retain(|section| !section.is_empty());
        sections.join("\n")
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

impl Printable for Vec<StartedTopic> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "OFFSETS TO DISCARD"])];
        for StartedTopic { topic, truncations } in self {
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
