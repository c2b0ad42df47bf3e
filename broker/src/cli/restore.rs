//! `barnabas restore`: restores a lost cluster from its bucket into a new one. A broker does the work.

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::time::Duration;

use broker_admin::tier::{self, RestoreMode, RestoreReport, RestoreRequest, TopicReport};
use broker_client::cluster::{Cluster, ClusterError};
use clap::Args;
use protocol_codec::ErrorCode;

use super::confirm::ConfirmArgs;
use super::failure::Failure;
use super::session::{ClusterArgs, OutputArgs, Printable};
use super::style::{Style, counted, escape_cell, print_done};
use super::table::{heading, table};
use super::zone::ZoneArgs;

/// The minimum timeout of the restore request, whose duration grows with the number of partitions.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(3600);

const PROMPT: &str =
    "Restore this backup? Any other cluster loses the ability to write to the bucket.";

const READ_ONLY_PROMPT: &str = "Restore this backup? This cluster can never write to the bucket.";

const WAIT_NOTICE: &str =
    "Checking that the previous cluster has stopped, which takes about a minute by default.";

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The bucket of the lost cluster. It must equal barnabas.tier.url of the new cluster.
    url: String,
    /// Rehearse the restore. The new cluster serves the records, but never changes the bucket.
    #[arg(long)]
    read_only: bool,
    /// Skip the check that the previous cluster has stopped, and fence it even if it is running.
    #[arg(long, conflicts_with = "read_only")]
    force: bool,
    /// Give up the records of segments that cannot be used, because other objects are missing.
    #[arg(long)]
    discard_segments: bool,
    /// Give the bucket back to this cluster, after it was fenced by a restore or started from old disks.
    #[arg(long, conflicts_with = "read_only")]
    reclaim: bool,
    /// End an incomplete restore. The restored topics are deleted from the cluster, but not from the bucket.
    #[arg(long, conflicts_with_all = ["read_only", "force", "discard_segments", "reclaim"])]
    cancel: bool,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RestoreArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        // The first connection detects an unreachable cluster within the ordinary timeout.
        self.cluster.run(async |_| {
            let reach = self.cluster.reach();
            let timeout = self.cluster.timeout();
            let targets = reach.nodes().find().map_err(Failure::new)?;
            let cluster = reach.connect(&targets, timeout.max(RESTORE_TIMEOUT)).await?;
            if self.cancel { self.abort(&cluster).await } else { self.restore(&cluster).await }
        })
    }

    async fn abort(&self, cluster: &Cluster) -> Result<(), Failure> {
        let deleted_topics =
            tier::abort_restore(cluster, &self.url, true).await.map_err(failure)?;
        if self.consent.confirm(
            &AbortPlan { deleted_topics },
            &self.output,
            "Cancel the restore?",
        )? {
            tier::abort_restore(cluster, &self.url, false).await.map_err(failure)?;
            print_done("Cancelled the restore.");
        }
        Ok(())
    }

    async fn restore(&self, cluster: &Cluster) -> Result<(), Failure> {
        let (mut mode, prompt) = match (self.read_only, self.force) {
            (true, _) => (RestoreMode::ReadOnly, READ_ONLY_PROMPT),
            (false, true) => (RestoreMode::Force, PROMPT),
            (false, false) => (RestoreMode::TakeOver, PROMPT),
        };
        let send = async |dry_run, mode| {
            let Self { discard_segments, reclaim, .. } = *self;
            let request =
                RestoreRequest { url: self.url.clone(), dry_run, mode, discard_segments, reclaim };
            tier::restore(cluster, request).await.map_err(failure)
        };
        let mut preview = None;
        if !self.consent.is_confirmed() {
            let report = send(true, mode).await?;
            if !self.consent.confirm(&report, &self.output, prompt)? {
                return Ok(());
            }
            preview = Some(report);
        }
        if mode == RestoreMode::TakeOver {
            writeln!(io::stderr(), "{WAIT_NOTICE}")?;
            // A broker completes a request whose client has gone. With two requests, Ctrl-C during the wait fences no cluster.
            send(true, RestoreMode::CheckOwner).await?;
            mode = RestoreMode::Force;
        }
        let report = send(false, mode).await?;
        if preview.as_ref() != Some(&report) {
            self.output.show(&report)?;
        }
        print_done(&format!(
            "Restored {} from {}.",
            counted(report.topics.len(), "topic"),
            self.url
        ));
        Ok(())
    }
}

fn failure(error: ClusterError) -> Failure {
    match error {
        ClusterError::Unsupported { broker, .. } => Failure::new(format!(
            "the broker at {broker} cannot restore a cluster, because it runs Apache Kafka"
        )),
        ClusterError::Rejected { code: ErrorCode::InvalidRequest, message: Some(message) } => {
            Failure::new(message)
        }
        ClusterError::Call(error) => Failure::new(format!(
            "{error}; the restore may be incomplete, so run the command again"
        )),
        other => other.into(),
    }
}

/// The effect of `--cancel`.
#[derive(serde::Serialize)]
struct AbortPlan {
    deleted_topics: Vec<String>,
}

impl Printable for AbortPlan {
    fn text(&self) -> String {
        let names = if self.deleted_topics.is_empty() {
            "none".to_owned()
        } else {
            self.deleted_topics.join(", ")
        };
        format!(
            "Restored topics to delete from this cluster: {names}\n\
             Their records stay in the bucket. Restored configs, ACLs, quotas, users and mirrors stay in this cluster.\n"
        )
    }
}

impl Printable for RestoreReport {
    fn text(&self) -> String {
        let time = |ms: i64| ZoneArgs::default().show(ms);
        let mut out = format!("Metadata backup: {} ({})\n", time(self.backup_time_ms), self.backup);
        // Writing to a string cannot fail.
        let _ = writeln!(
            out,
            "Offsets backup:  {}\nContents:        {}, {}, {}, {}, {}\n",
            self.offsets_time_ms.map_or_else(|| "none".to_owned(), time),
            counted(self.topics.len(), "topic"),
            counted(self.groups, "group"),
            counted(self.acls, "ACL"),
            counted(self.users, "user"),
            counted(self.quotas, "quota"),
        );
        if self.is_resumed {
            out += "This continues an incomplete restore.\n\n";
        }
        let mut rows = vec![heading(&["TOPIC", "PARTITIONS", "REPLICAS", "RECORDS"])];
        rows.extend(self.topics.iter().map(topic_row));
        table(&mut out, &rows);
        if !self.lost.is_empty() {
            out +=
                "\nThese offsets are not in the bucket and are lost. Later ones may be lost too.\n";
            let mut rows = vec![heading(&["TOPIC", "PARTITION", "FIRST", "LAST"])];
            rows.extend(self.lost.iter().map(|lost| {
                let numbers = [lost.partition.into(), lost.start_offset, lost.end_offset - 1];
                [lost.topic.clone()].into_iter().chain(numbers.map(|n| n.to_string())).collect()
            }));
            table(&mut out, &rows);
        }
        out.push('\n');
        if !self.clamped_groups.is_empty() {
            let groups = escape_cell(&self.clamped_groups.join(", "));
            let _ = writeln!(
                out,
                "These groups had read lost records and resume at the log end offset: {groups}"
            );
        }
        for note in &self.notes {
            let _ = writeln!(out, "{}", escape_cell(note));
        }
        for warning in &self.warnings {
            let _ = writeln!(out, "{} {}", Style::Warning.paint("Warning:"), escape_cell(warning));
        }
        out
    }
}

fn topic_row(topic: &TopicReport) -> Vec<String> {
    let now = topic.replication_factor;
    let before = topic.previous_replication_factor;
    let replicas = if now == before {
        now.to_string()
    } else {
        Style::Warning.paint(format!("{now} (was {before})"))
    };
    let records = if topic.is_tiered {
        "in the bucket".to_owned()
    } else if let Some(feature) = &topic.feature {
        format!("from the backup of the {feature}")
    } else if topic.is_schedule {
        "pending records from the backup".to_owned()
    } else {
        Style::Warning.paint("none (not tiered)")
    };
    vec![topic.name.clone(), topic.partitions.to_string(), replicas, records]
}
