//! `barnabas topic describe`: shows the configs and partitions of topics.

use std::fmt::Write as _;

use broker_admin::topics;
use broker_admin::topics::{PartitionDescription, TopicDescription};
use clap::Args;

use super::{counted, format_sizes, sum_of_sizes};
use crate::cli::failure::Failure;
use crate::cli::output::{byte_rate, rate, size};
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{Style, escape_cell};
use crate::cli::table::{Row, heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct DescribeArgs {
    /// The topics to describe.
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DescribeArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let names: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        let topics =
            self.cluster.run(async |cluster| Ok(topics::describe(&cluster, &names).await?))?;
        self.output.show(&topics)
    }
}

impl Printable for Vec<TopicDescription> {
    fn text(&self) -> String {
        let mut out = String::new();
        for (index, topic) in self.iter().enumerate() {
            if index > 0 {
                out.push('\n');
            }
            describe(topic, &mut out);
        }
        out
    }
}

fn describe(topic: &TopicDescription, out: &mut String) {
    // Writing to a string cannot fail.
    let _ = writeln!(out, "Topic {}: {}", topic.name, summary(topic));
    match &topic.configs {
        None => out.push_str("Not authorized to describe the topic's configs.\n"),
        Some(configs) => {
            for (key, value) in configs {
                let _ =
                    writeln!(out, "  {key}={}", escape_cell(value.as_deref().unwrap_or_default()));
            }
        }
    }
    out.push('\n');
    let names = ["PARTITION", "LEADER", "REPLICAS", "ISR", "START", "END", "SIZE"];
    let mut rows = vec![heading(&names)];
    rows.extend(topic.partitions.iter().map(row));
    let rates = || topic.partitions.iter().filter_map(|partition| partition.rate);
    if rates().any(|rate| rate.bytes_in + rate.bytes_out > 0.0) {
        let total = rates().map(|rate| rate.bytes_in).sum();
        let cells = topic.partitions.iter().map(|partition| traffic(partition, total));
        let names = heading(&["RECORDS IN", "IN", "OUT", "SHARE OF IN"]);
        for (row, cells) in rows.iter_mut().zip([names].into_iter().chain(cells)) {
            row.extend(cells);
        }
    }
    table(out, &rows);
}

/// Returns the cells with the rates of a partition. `total` is the topic's bytes in per second.
fn traffic(partition: &PartitionDescription, total: f64) -> Row {
    let Some(known) = partition.rate else { return vec!["-".to_owned(); 4] };
    let share = format!("{:.0} %", if total > 0.0 { known.bytes_in / total * 100.0 } else { 0.0 });
    vec![
        rate(known.records_in),
        byte_rate(known.bytes_in),
        byte_rate(known.bytes_out),
        if partition.is_hot { Style::Warning.paint(format!("{share} (hot)")) } else { share },
    ]
}

fn row(partition: &PartitionDescription) -> Row {
    let or_none = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let isr = ids(&partition.in_sync);
    let is_under_replicated = partition.in_sync.len() < partition.replicas.len();
    vec![
        partition.partition.to_string(),
        partition.leader.map_or_else(|| Style::Bad.paint("none"), |leader| leader.to_string()),
        ids(&partition.replicas),
        if is_under_replicated { Style::Warning.paint(isr) } else { isr },
        or_none(partition.start_offset.map(|offset| offset.to_string())),
        or_none(partition.end_offset.map(|offset| offset.to_string())),
        or_none(partition.size_bytes.and_then(|bytes| bytes.try_into().ok()).map(size)),
    ]
}

/// Summarizes a topic as `3 partitions, 1.5 KiB`.
fn summary(topic: &TopicDescription) -> String {
    let partitions = counted(topic.partitions.len(), "partition");
    match format_sizes(sum_of_sizes(topic), topic.remote_size_bytes) {
        Some(sizes) => format!("{partitions}, {sizes}"),
        None => partitions,
    }
}

fn ids(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
