//! `barnabas mirror`: copies the topics of another cluster, and makes them writable.

mod cutover;
mod settings;
mod text;
mod transfer;
mod wait;

use std::time::Duration;

use broker_admin::mirror;
use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::check::{CheckReport, Severity};
use broker_client::json_api::mirror::{MirrorRequest, Settings};
use clap::{Args, Subcommand};
use node_common::shell;
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use self::cutover::{ChangeArgs, FailoverArgs, PromoteArgs, TopicsTarget};
use self::settings::SettingsArgs;
use self::text::Description;
use self::transfer::{ReturnArgs, TransferArgs};
use self::wait::WaitArgs;
use super::confirm::ConfirmArgs;
use super::failure::{Failure, FailureKind};
use super::output::{print_stderr, print_stderr_lines};
use super::session::{ClusterArgs, OutputArgs};
use super::style::{escape_cell, print_done};
use super::zone::parse_duration_ms;

pub(super) const EXAMPLES: &str = "Example:\n  barnabas mirror create kafka --dry-run\n  barnabas mirror create \
     kafka\n  barnabas mirror wait kafka --max-lag 10000\n  barnabas mirror promote kafka";

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(super) enum MirrorCommand {
    /// Create a mirror, which starts to copy the selected topics and groups.
    Create(CreateArgs),
    /// Change the given settings of a mirror, or pause it. Its existing topics continue to be mirrored.
    ///
    /// Without an option, it adds the source's new topics to a mirror whose topics are all writable.
    Alter(AlterArgs),
    /// List the mirrors with their lag and remaining time.
    List(ListArgs),
    /// Show the topics, groups and problems of a mirror, and the clients that use its source.
    Describe(DescribeArgs),
    /// Wait until a mirror has caught up, a group can move, or the source is unused.
    Wait(WaitArgs),
    /// Make mirror topics writable without losing a record, and make the source reject their producers.
    ///
    /// It changes nothing if it could not complete now. After the confirmation, producers on this cluster get a retriable
    /// error until the source is idle and everything is copied. Interrupting the command does not cancel the promotion.
    Promote(PromoteArgs),
    /// Make mirror topics writable at once, without contacting the source.
    ///
    /// Records that are not copied yet will be missing, and open transactions are aborted. A group that has consumed the
    /// topics in this cluster continues from its offsets on the source, unless it has members here.
    Failover(FailoverArgs),
    /// Cancel a promotion that still waits, or an interrupted resync, repair or return.
    ///
    /// The topics get their previous state. The writes that producers are retrying during a promotion then fail.
    Cancel(TopicsTarget),
    /// Let the source accept writes to promoted topics again. Their new records are not copied.
    Unfence(TopicsTarget),
    /// Discard the records that the source lacks, and mirror the topics again.
    ///
    /// It applies to promoted topics, and to those that the source took over from this cluster. They become read-only.
    Resync(ChangeArgs),
    /// Move back to the source: copy the records since the cutover and the positions of the groups to it.
    ///
    /// The promoted topics become read-only in this cluster. An interrupted command can be repeated.
    Return(ReturnArgs),
    /// Append the records that reached the source after the cutover to the promoted topics.
    ///
    /// In a compacted topic, the keys that this cluster has received since the cutover are skipped. An interrupted
    /// command can be repeated.
    Repair(TransferArgs),
    /// Delete a mirror whose topics are all writable, returned or deleted. The topics and their records are kept.
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
pub(super) struct Target {
    /// The name of the mirror, and of the brokers' file NAME.properties.
    name: String,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Only report the size, duration and problems of the migration. The exit code is 3 if a problem would block it, or
    /// if something could not be checked.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(super) struct AlterArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Remove the override of a topic config. May be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Show all partitions, producers and groups, instead of those that most need attention.
    #[arg(long)]
    all: bool,
    /// Refresh the output every second.
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    target: Target,
}

/// Parses a duration that may be zero into milliseconds.
fn parse_ms(text: &str) -> Result<u64, String> {
    if matches!(text, "0" | "0s") { Ok(0) } else { parse_duration_ms(text).map(i64::unsigned_abs) }
}

/// Sends a request that can be repeated safely.
async fn submit<T: DeserializeOwned>(
    cluster: &Cluster,
    request: &MirrorRequest,
) -> Result<T, Failure> {
    Ok(cluster.retry(|| mirror::call(cluster, request)).await?)
}

impl MirrorCommand {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Create(args) => args.target.run(args, CreateArgs::create),
            Self::Alter(args) => args.target.run(args, AlterArgs::alter),
            Self::List(args) => {
                args.cluster.run(async |cluster| args.output.show(&mirror::list(&cluster).await?))
            }
            Self::Describe(args) => args.target.run(args, DescribeArgs::describe),
            Self::Wait(args) => args.target.run(args, WaitArgs::wait),
            Self::Promote(args) => args.change.topics.target.run(args, PromoteArgs::promote),
            Self::Failover(args) => args.change.topics.target.run(args, FailoverArgs::fail_over),
            Self::Cancel(args) => args.target.run(args, TopicsTarget::cancel),
            Self::Unfence(args) => args.target.run(args, TopicsTarget::unfence),
            Self::Resync(args) => args.topics.target.run(args, ChangeArgs::resync),
            Self::Return(args) => args.transfer.target.run(args, ReturnArgs::run),
            Self::Repair(args) => args.target.run(args, TransferArgs::repair),
            Self::Delete(args) => args.target.run(args, DeleteArgs::delete),
        }
    }
}

impl Target {
    /// Connects to the cluster, and runs `command` with its arguments.
    fn run<A>(
        &self,
        args: &A,
        command: impl AsyncFn(&A, &Cluster) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.cluster.run(async |cluster| Box::pin(command(args, &cluster)).await)
    }

    /// Reports that the mirror was created or altered, with the response to that request.
    fn print_defined(&self, verb: &str, problem: Option<String>) {
        print_done(&format!("{verb} mirror {}.", self.name));
        if let Some(problem) = problem {
            let name = shell::operand(&self.name);
            let problem = escape_cell(&problem);
            print_stderr_lines(&format!(
                "some topics are not mirrored yet: {problem}\nSee barnabas mirror describe {name}"
            ));
        }
    }
}

impl CreateArgs {
    async fn create(&self, cluster: &Cluster) -> Result<(), Failure> {
        let mirror = self.target.name.clone();
        let settings = self.settings.apply_to(Settings::default());
        if !self.dry_run {
            let problem = submit(cluster, &MirrorRequest::Create { mirror, settings }).await?;
            self.target.print_defined("Created", problem);
            return Ok(());
        }
        let report: CheckReport =
            mirror::call(cluster, &MirrorRequest::Check { mirror, settings }).await?;
        self.output.show(&report)?;
        let message = match report.severity() {
            Some(Severity::Blocker) => {
                "the migration is blocked; fix the listed problems, or exclude their topics. You can create the mirror \
                 regardless if a difference affects none of your clients"
            }
            Some(Severity::Unknown) => {
                "the check is incomplete; fix or verify the items that are listed as unknown"
            }
            _ => return Ok(()),
        };
        Err(Failure::of_kind(FailureKind::Unhealthy, message))
    }
}

impl AlterArgs {
    async fn alter(&self, cluster: &Cluster) -> Result<(), Failure> {
        let mirror = self.target.name.clone();
        let mut status = mirror::describe(cluster, &mirror).await?;
        if let Some(key) =
            self.unset.iter().find(|key| status.settings.configs.remove(*key).is_none())
        {
            return Err(Failure::new(format!(
                "the mirror does not override {key}; barnabas mirror describe {} lists its overrides",
                shell::operand(&mirror)
            )));
        }
        let settings = self.settings.apply_to(status.settings);
        let request = MirrorRequest::Alter { mirror, version: status.version, settings };
        self.target.print_defined("Changed", submit(cluster, &request).await?);
        Ok(())
    }
}

impl DescribeArgs {
    async fn describe(&self, cluster: &Cluster) -> Result<(), Failure> {
        loop {
            let status = mirror::describe(cluster, &self.target.name).await?;
            let description = Description { status, shows_all: self.all };
            if !self.watch {
                return self.output.show(&description);
            }
            self.output.show_update(&description)?;
            sleep(WATCH_INTERVAL).await;
        }
    }
}

impl DeleteArgs {
    async fn delete(&self, cluster: &Cluster) -> Result<(), Failure> {
        let request = |dry_run| MirrorRequest::Delete { mirror: self.target.name.clone(), dry_run };
        submit::<()>(cluster, &request(true)).await?;
        let status = mirror::describe(cluster, &self.target.name).await?;
        // The original configs of a fence are deleted with the mirror.
        for topic in status.topics.iter().filter(|topic| !topic.fenced_configs.is_empty()) {
            let options = topic.fenced_configs.iter().map(|(name, value)| match value {
                Some(value) => shell::quote(&format!("{name}={value}")),
                None => format!("--unset {name}"),
            });
            print_stderr(&format!(
                "topic {} stays fenced; to lift the fence without the mirror, run this with the source's -b and -F options: barnabas \
                 config set {} {}",
                topic.topic,
                shell::option("--topic", &topic.topic),
                options.collect::<Vec<_>>().join(" ")
            ));
        }
        status.problems.iter().for_each(|problem| print_stderr(&format!("problem: {problem}")));
        let prompt = "Delete the mirror and its cutover offsets, which every way back needs?";
        if self.confirm.confirm(&vec![status], &OutputArgs::TABLE, prompt)? {
            mirror::call::<()>(cluster, &request(false)).await?;
            print_done(&format!("Deleted mirror {}.", self.target.name));
        }
        Ok(())
    }
}
