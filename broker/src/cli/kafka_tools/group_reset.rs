//! Emulates `kafka-consumer-groups --reset-offsets`.

use std::path::PathBuf;

use broker_admin::{groups, topics};
use broker_client::cluster::{Cluster, ClusterError};
use broker_records::offsets::{OffsetSpec, Offsets, find};
use clap::Args;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, SpanRelativeTo, Timestamp};
use protocol_codec::ErrorCode;
use storage::TopicPartition;

use super::group_plan::Plan;
use crate::cli::style::escape_cell;
use crate::cli::zone::now_ms;

/// The position to reset to.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub(super) struct ResetTarget {
    #[arg(long)]
    to_earliest: bool,
    #[arg(long)]
    to_latest: bool,
    /// Keep the committed offset, or use the end if there is none.
    #[arg(long)]
    to_current: bool,
    #[arg(long, value_name = "OFFSET")]
    to_offset: Option<i64>,
    /// Shift the committed offset by this amount.
    #[arg(long, value_name = "OFFSETS", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// YYYY-MM-DDTHH:mm:SS.sss, in UTC unless an offset is given.
    #[arg(long, value_name = "TIME", value_parser = time)]
    to_datetime: Option<i64>,
    /// Reset to this long ago, as PnDTnHnMnS.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    by_duration: Option<i64>,
    /// Reset to the offsets in a CSV file, such as the output of --export.
    #[arg(long, value_name = "FILE")]
    pub(super) from_file: Option<PathBuf>,
}

fn time(text: &str) -> Result<i64, String> {
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(time.as_millisecond());
    }
    let utc = text.parse::<DateTime>().and_then(|time| time.to_zoned_datetime(TimeZone::UTC));
    utc.map(|time| time.timestamp().as_millisecond())
        .map_err(|_| "expected a time such as 2026-12-17T10:00:00.000".to_owned())
}

/// Parses an ISO 8601 duration into milliseconds.
fn duration(text: &str) -> Result<i64, String> {
    let span = text.parse::<Span>();
    let duration = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    duration
        .ok()
        .and_then(|duration| i64::try_from(duration.as_millis()).ok())
        .ok_or_else(|| "expected a duration such as PT1H30M".to_owned())
}

/// Computes the new offsets and commits them if `execute` is set. Returns them, and the errors about omitted groups.
///
/// `file` has the contents of `--from-file`.
pub(super) async fn reset(
    cluster: &Cluster,
    (names, file): (&[String], Option<&Plan>),
    topics: &[String],
    target: &ResetTarget,
    execute: bool,
) -> Result<(Plan, String), ClusterError> {
    let mut errors = String::new();
    let mut plan = Plan::new();
    for name in names {
        let group = groups::describe_consumers(cluster, name).await?;
        let state = &*group.state;
        let shown = escape_cell(name);
        if !matches!(state, "Empty" | "Dead") {
            errors += &format!(
                "\nError: Assignments can only be reset if the group '{shown}' is inactive, but the \
                 current state is {state}.\n"
            );
            continue;
        }
        let offsets = match file.map(|file| file.get(name)) {
            Some(Some(requested)) => within_logs(cluster, requested).await?,
            Some(None) => {
                errors += &format!("\nError: No reset plan for group {shown} found.\n");
                continue;
            }
            None => {
                let committed = groups::committed(cluster, &group).await?;
                let mut selected = Vec::new();
                for text in topics {
                    selected.extend(partitions(cluster, text).await?);
                }
                if topics.is_empty() {
                    selected.extend(committed.keys().cloned());
                }
                target.offsets(cluster, &selected, &committed).await?
            }
        };
        if execute {
            groups::commit(cluster, &group, &offsets).await?;
        }
        plan.insert(name.clone(), offsets);
    }
    Ok((plan, errors))
}

/// Resolves an argument of the form `TOPIC` or `TOPIC:0,1`.
pub(super) async fn partitions(
    cluster: &Cluster,
    text: &str,
) -> Result<Vec<TopicPartition>, ClusterError> {
    let Some((topic, numbers)) = text.split_once(':') else {
        return topics::partitions(cluster, &[text]).await;
    };
    let partition = |number: &str| match number.trim().parse() {
        Ok(number) => Ok(TopicPartition::new(topic, number)),
        Err(_) => {
            Err(rejected(format!("Invalid partition '{number}' specified in topic arg '{text}'")))
        }
    };
    numbers.split(',').map(partition).collect()
}

/// Like [`find`], but fails instead of omitting a partition, whose offset would silently stay unchanged.
async fn find_all(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Offsets, ClusterError> {
    let found = find(cluster, partitions, spec).await?;
    let missing = partitions.iter().filter(|partition| !found.contains_key(partition));
    let missing: Vec<String> = missing.map(TopicPartition::to_string).collect();
    if missing.is_empty() {
        return Ok(found);
    }
    let missing = missing.join(",");
    Err(rejected(format!("The partitions \"{missing}\" do not exist or have no leader")))
}

/// Limits each offset to the start and the end of its partition.
async fn within_logs(cluster: &Cluster, requested: &Offsets) -> Result<Offsets, ClusterError> {
    let partitions: Vec<TopicPartition> = requested.keys().cloned().collect();
    let starts = find_all(cluster, &partitions, OffsetSpec::Start).await?;
    let ends = find_all(cluster, &partitions, OffsetSpec::End).await?;
    let mut offsets = requested.clone();
    for (partition, offset) in &mut offsets {
        let start = starts.get(partition).copied().unwrap_or(0);
        *offset = ends.get(partition).map_or(*offset, |end| (*offset).min(*end)).max(start);
    }
    Ok(offsets)
}

fn rejected(message: String) -> ClusterError {
    ClusterError::Rejected { code: ErrorCode::InvalidRequest, message: Some(message) }
}

impl ResetTarget {
    async fn offsets(
        &self,
        cluster: &Cluster,
        partitions: &[TopicPartition],
        committed: &Offsets,
    ) -> Result<Offsets, ClusterError> {
        if self.to_earliest {
            return find_all(cluster, partitions, OffsetSpec::Start).await;
        }
        if let Some(time) = self.to_datetime {
            return find_all(cluster, partitions, OffsetSpec::Time(time)).await;
        }
        if let Some(ago) = self.by_duration {
            return find_all(cluster, partitions, OffsetSpec::Time(now_ms().saturating_sub(ago)))
                .await;
        }
        let ends = find_all(cluster, partitions, OffsetSpec::End).await?;
        if self.to_latest {
            return Ok(ends);
        }
        let mut offsets = Offsets::new();
        for (partition, end) in ends {
            let current = committed.get(&partition).copied();
            let target = match (self.to_offset, self.shift_by) {
                (Some(offset), _) => offset,
                (_, Some(by)) => {
                    let current = current.ok_or_else(|| {
                        rejected(format!(
                            "Cannot shift offset for partition {partition} since there is no current \
                             committed offset"
                        ))
                    })?;
                    current.saturating_add(by)
                }
                _ => current.unwrap_or(end),
            };
            offsets.insert(partition, target);
        }
        within_logs(cluster, &offsets).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_iso_8601_times_and_durations() {
        assert_eq!(time("1970-01-01T00:00:01.500"), Ok(1500));
        assert_eq!(time("1970-01-01T01:00:00.000+01:00"), Ok(0));
        assert_eq!(duration("P1DT1H1.5S"), Ok(90_001_500));
        assert!(time("yesterday").is_err() && duration("1h or so").is_err());
    }
}
