//! `barnabas group seek`: resets the offsets of an inactive group.

use broker_admin::groups::{self, GroupKind};
use broker_client::cluster::Cluster;
use broker_records::offsets;
use broker_records::offsets::{OffsetSpec, Offsets};
use clap::Args;
use serde::Serialize;
use storage::TopicPartition;

use super::lag::number;
use super::require_inactive;
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::partition_selector::{self, PartitionSelector};
use crate::cli::position;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{counted, print_done};
use crate::cli::table::{heading, table};
use crate::cli::zone::{ZoneArgs, now_ms};

#[derive(Debug, Args)]
pub(in crate::cli) struct SeekArgs {
    /// The group, which does not have to exist yet.
    group: String,
    /// Create a share group if the group does not exist [default: if it has share.* configs, is one on the source of a
    /// mirror, or --to-group is a share group].
    #[arg(long)]
    share: bool,
    /// New position: start, end, an offset, a time such as 2026-12-17T10:00 (UTC) or -10m, or +N or -N records relative
    /// to the committed offset.
    #[arg(
        long,
        value_name = "POSITION",
        allow_hyphen_values = true,
        required_unless_present = "to_group"
    )]
    to: Option<String>,
    /// Copy the committed offsets of this group, which may be active.
    #[arg(long, value_name = "GROUP", conflicts_with = "to")]
    to_group: Option<String>,
    /// Only reset this topic or these partitions. May be repeated [default: all with committed offsets].
    #[arg(long, value_name = "TOPIC[:N,N]")]
    topic: Vec<PartitionSelector>,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A planned offset reset for one partition.
#[derive(Debug, Serialize)]
struct OffsetChange {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    new_offset: i64,
    end_offset: Option<i64>,
}

impl SeekArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let to = self
            .to
            .as_ref()
            .map(|to| position::parse_past(to, &self.zone, now_ms()))
            .transpose()?;
        self.cluster.run(async |cluster| {
            let mut group = require_inactive(&cluster, &self.group).await?;
            let committed = groups::committed(&cluster, &group).await?;
            groups::infer_kind(&cluster, &mut group).await;
            if self.share && *group.kind.get_or_insert(GroupKind::Share) != GroupKind::Share {
                return Err(Failure::new(format!(
                    "group {} exists and is not a share group; delete it first with barnabas group delete",
                    self.group
                )));
            }
            let offsets = match &to {
                Some(to) => {
                    let partitions = self.partitions(&cluster, &committed).await?;
                    to.find(&cluster, &partitions, &committed).await?
                }
                None => {
                    let (kind, offsets) = self.source_offsets(&cluster).await?;
                    group.kind = group.kind.or(kind);
                    offsets
                }
            };
            let partitions: Vec<TopicPartition> = offsets.keys().cloned().collect();
            let ends = offsets::find(&cluster, &partitions, OffsetSpec::End).await?;
            let changes = offset_changes(&committed, &offsets, &ends);
            if self.consent.confirm(&changes, &self.output, "Reset these offsets?")? {
                groups::commit(&cluster, &group, &offsets).await?;
                let reset = counted(changes.len(), "offset");
                print_done(&format!("Reset {reset} of group {}.", self.group));
            }
            Ok(())
        })
    }

    /// Returns the type and the selected offsets of the group that `--to-group` names.
    async fn source_offsets(
        &self,
        cluster: &Cluster,
    ) -> Result<(Option<GroupKind>, Offsets), Failure> {
        let name = self.to_group.as_deref().unwrap_or_default();
        let source = groups::describe(cluster, name).await?;
        let mut offsets = groups::committed(cluster, &source).await?;
        if !self.topic.is_empty() {
            let selected = partition_selector::partitions(cluster, &self.topic).await?;
            offsets.retain(|partition, _| selected.contains(partition));
        }
        if offsets.is_empty() {
            return Err(Failure::new(format!(
                "group {name} has no offsets to copy; run barnabas group lag to see the topics of \
                 each group"
            )));
        }
        Ok((source.kind, offsets))
    }

    async fn partitions(
        &self,
        cluster: &Cluster,
        committed: &Offsets,
    ) -> Result<Vec<TopicPartition>, Failure> {
        if self.topic.is_empty() && committed.is_empty() {
            return Err(Failure::usage(format!(
                "group {} has no committed offsets; specify the topics with --topic",
                self.group
            )));
        }
        if self.topic.is_empty() {
            return Ok(committed.keys().cloned().collect());
        }
        partition_selector::partitions(cluster, &self.topic).await
    }
}

fn offset_changes(committed: &Offsets, offsets: &Offsets, ends: &Offsets) -> Vec<OffsetChange> {
    let change = |(partition, new_offset): (&TopicPartition, &i64)| OffsetChange {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        committed_offset: committed.get(partition).copied(),
        new_offset: *new_offset,
        end_offset: ends.get(partition).copied(),
    };
    offsets.iter().map(change).collect()
}

impl Printable for Vec<OffsetChange> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "COMMITTED", "NEW", "END"])];
        rows.extend(self.iter().map(|change| {
            vec![
                change.topic.clone(),
                change.partition.to_string(),
                number(change.committed_offset),
                change.new_offset.to_string(),
                number(change.end_offset),
            ]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
