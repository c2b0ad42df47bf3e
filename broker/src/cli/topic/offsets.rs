//! `barnabas topic offsets`: shows start offsets, end offsets and the offsets for a time.

use broker_admin::topics;
use broker_records::offsets;
use broker_records::offsets::OffsetSpec;
use clap::Args;
use serde::Serialize;

use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::table::{heading, table};
use crate::cli::zone::{ZoneArgs, now_ms};

#[derive(Debug, Args)]
pub(in crate::cli) struct OffsetsArgs {
    /// The topics to show.
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Also show the first offset at or after this time, such as 2026-12-17T10:00 (UTC) or -10m. If there is no such
    /// record, the end offset is shown.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    at: Option<String>,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The offsets of a partition. They are `None` if it has no leader.
#[derive(Debug, Serialize)]
struct PartitionOffsets {
    topic: String,
    partition: i32,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset_at: Option<i64>,
}

impl OffsetsArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let names: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        let time = self.at.as_deref().map(|text| self.zone.read(text, now_ms()));
        let time = time.transpose().map_err(Failure::usage)?;
        let found = self.cluster.run(async |cluster| {
            let partitions = topics::partitions(&cluster, &names).await?;
            let starts = offsets::find(&cluster, &partitions, OffsetSpec::Start).await?;
            let ends = offsets::find(&cluster, &partitions, OffsetSpec::End).await?;
            let at = match time {
                Some(time) => offsets::find(&cluster, &partitions, OffsetSpec::Time(time)).await?,
                None => offsets::Offsets::new(),
            };
            let rows = partitions.iter().map(|entry| PartitionOffsets {
                topic: entry.topic.to_string(),
                partition: entry.partition,
                start_offset: starts.get(entry).copied(),
                end_offset: ends.get(entry).copied(),
                offset_at: at.get(entry).copied(),
            });
            Ok(rows.collect::<Vec<_>>())
        })?;
        self.output.show(&found)
    }
}

impl Printable for Vec<PartitionOffsets> {
    fn text(&self) -> String {
        let or_none =
            |offset: Option<i64>| offset.map_or("-".to_owned(), |offset| offset.to_string());
        let has_at = self.iter().any(|entry| entry.offset_at.is_some());
        let names = ["TOPIC", "PARTITION", "START", "END", "AT"];
        let columns = if has_at { names.len() } else { names.len() - 1 };
        let mut rows = vec![heading(&names)];
        rows.extend(self.iter().map(|entry| {
            vec![
                entry.topic.clone(),
                entry.partition.to_string(),
                or_none(entry.start_offset),
                or_none(entry.end_offset),
                or_none(entry.offset_at),
            ]
        }));
        rows.iter_mut().for_each(|row| row.truncate(columns));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
