//! `barnabas mirror`: copies the topics of another cluster, and makes them writable.

mod cutover;
mod observed;
mod readiness;
mod settings;
mod text;
mod transfer;
mod wait;
mod wait_group;

use std::time::Duration;

use broker_admin::mirror::{self, Summary};
use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::check::{CheckReport, Severity};
use broker_client::json_api::mirror::{MirrorRequest, MirrorStatus, Settings, TopicState};
use clap::{Args, Subcommand};
use node_common::shell;
use tokio::time::{Instant, sleep};

use self::cutover::{ChangeArgs, PromoteArgs, UnfenceArgs};
use self::readiness::ReadinessArgs;
use self::settings::SettingsArgs;
use self::text::Description;
use self::transfer::{ReturnArgs, TransferArgs};
use self::wait::WaitArgs;
use super::confirm::ConfirmArgs;
use super::failure::{Failure, FailureKind};
use super::output::print_stderr;
use super::session::{ClusterArgs, OutputArgs};
use super::style::print_done;
use super::zone::parse_duration_ms;

pub(super) const EXAMPLES: &str = "Example:\n  barnabas mirror check kafka\n  barnabas mirror create \
     kafka\n  barnabas mirror wait kafka --max-lag 10000\n  barnabas mirror promote kafka --fence";

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which a waiting command prints its progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Subcommand)]
pub(super) enum MirrorCommand {
    /// Report the size, duration and problems of a migration, without changing anything.
    ///
    /// The exit code is 3 if a problem would block the migration, or if something could not be checked.
    Check(CheckArgs),
    /// Create a mirror, which starts to copy the selected topics and groups.
    Create(DefineArgs),
    /// Change the given settings of a mirror. Its existing topics continue to be mirrored.
    Alter(AlterArgs),
    /// List the mirrors with their lag and remaining time.
    List(ListArgs),
    /// Show the topics, problems and cutover offsets of a mirror.
    Describe(DescribeArgs),
    /// Wait until a mirror has caught up with the records and the committed offsets of its source.
    Wait(WaitArgs),
    /// Show the producers and the groups that are active in each cluster.
    ///
    /// The exit code is 3 if a client is left on the source, or if that cannot be ruled out.
    Readiness(ReadinessArgs),
    /// Pause a mirror. Its topics stay read-only.
    Pause(Target),
    /// Resume a paused mirror.
    Resume(Target),
    /// Make mirror topics writable without losing a record.
    ///
    /// It needs --fence or --source-stopped, and changes nothing if it could not complete now. Until everything is
    /// copied, producers on this cluster get a retriable error. Interrupting the command does not cancel the promotion.
    #[command(visible_alias = "stop")]
    Promote(PromoteArgs),
    /// Let the source topics accept writes again after `promote --fence`. Their new records are not copied.
    Unfence(UnfenceArgs),
    /// Make mirror topics writable at once, without contacting the source.
    ///
    /// Records that are not copied yet will be missing, and open transactions are aborted.
    Failover(ChangeArgs),
    /// Mirror existing topics again: promoted ones, or those that the source took over from this cluster.
    ///
    /// The topics become read-only. Records that the source lacks are listed, and discarded after a confirmation.
    #[command(visible_alias = "failback")]
    Start(ChangeArgs),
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
pub(super) struct DefineArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    define: DefineArgs,
}

#[derive(Debug, Args)]
pub(super) struct AlterArgs {
    /// Remove the override of a topic config. May be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    define: DefineArgs,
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
    /// Also show the offsets of each partition.
    #[arg(long)]
    partitions: bool,
    /// Refresh the output every second.
    #[arg(long)]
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

fn parse_limit(text: &str) -> Result<Duration, String> {
    parse_duration_ms(text).map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// Applies the controller's rule before the confirmation, so that a dry run fails too.
fn check_deletable(status: &MirrorStatus) -> Result<(), Failure> {
    match status
        .topics
        .iter()
        .find(|it| !matches!(it.state, TopicState::Writable | TopicState::Returned))
    {
        Some(active) => Err(Failure::new(format!(
            "topic {} is not stopped; promote the topics of the mirror or fail over first, or pause the mirror \
             and delete them",
            active.topic
        ))),
        None => Ok(()),
    }
}

impl MirrorCommand {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let connection = match self {
            Self::List(args) => &args.cluster,
            Self::Check(CheckArgs { define, .. })
            | Self::Alter(AlterArgs { define, .. })
            | Self::Create(define) => &define.target.cluster,
            Self::Describe(DescribeArgs { target, .. })
            | Self::Wait(WaitArgs { target, .. })
            | Self::Readiness(ReadinessArgs { target, .. })
            | Self::Promote(PromoteArgs { target, .. })
            | Self::Unfence(UnfenceArgs { target, .. })
            | Self::Failover(ChangeArgs { target, .. })
            | Self::Start(ChangeArgs { target, .. })
            | Self::Return(ReturnArgs { transfer: TransferArgs { target, .. }, .. })
            | Self::Repair(TransferArgs { target, .. })
            | Self::Delete(DeleteArgs { target, .. })
            | Self::Pause(target)
            | Self::Resume(target) => &target.cluster,
        };
        connection.run(async |cluster| self.run_on(&cluster).await)
    }

    async fn run_on(&self, cluster: &Cluster) -> Result<(), Failure> {
        match self {
            Self::Check(args) => args.check(cluster).await,
            Self::Create(DefineArgs { settings, target }) => {
                let settings = settings.apply_to(Settings::default());
                let request = MirrorRequest::Create { mirror: target.name.clone(), settings };
                let problem: Option<String> = mirror::call(cluster, &request).await?;
                print_done(&format!("Created mirror {}.", target.name));
                if let Some(problem) = problem {
                    print_stderr(&format!(
                        "some topics are not mirrored yet: {problem}\nThe mirror keeps trying; see barnabas mirror \
                         describe {}",
                        shell::operand(&target.name)
                    ));
                }
                Ok(())
            }
            Self::Alter(args) => args.alter(cluster).await,
            Self::List(args) => {
                let mirrors = mirror::list(cluster).await?;
                args.output.show(&mirrors.iter().map(Summary::of).collect::<Vec<_>>())
            }
            Self::Describe(args) => args.describe(cluster).await,
            Self::Wait(args) => args.wait(cluster).await,
            Self::Readiness(args) => args.show(cluster).await,
            Self::Pause(target) | Self::Resume(target) => {
                let is_paused = matches!(self, Self::Pause(_));
                let request = MirrorRequest::SetPaused { mirror: target.name.clone(), is_paused };
                target.change(cluster, &request, if is_paused { "Paused" } else { "Resumed" }).await
            }
            Self::Promote(args) => args.promote(cluster).await,
            Self::Unfence(args) => args.unfence(cluster).await,
            Self::Failover(args) => args.fail_over(cluster).await,
            Self::Start(args) => args.start(cluster).await,
            Self::Return(args) => Box::pin(args.run(cluster)).await,
            Self::Repair(args) => Box::pin(args.repair(cluster)).await,
            Self::Delete(DeleteArgs { confirm, target }) => {
                let status = mirror::describe(cluster, &target.name).await?;
                check_deletable(&status)?;
                cutover::print_remaining_fences(&status);
                let plan = vec![Summary::of(&status)];
                let prompt = "Delete the mirror and its cutover offsets, which a failback needs?";
                if confirm.confirm(&plan, &OutputArgs::TABLE, prompt)? {
                    let request = MirrorRequest::Delete { mirror: target.name.clone() };
                    target.change(cluster, &request, "Deleted").await?;
                }
                Ok(())
            }
        }
    }
}

impl Target {
    async fn change(
        &self,
        cluster: &Cluster,
        request: &MirrorRequest,
        verb: &str,
    ) -> Result<(), Failure> {
        mirror::call::<()>(cluster, request).await?;
        print_done(&format!("{verb} mirror {}.", self.name));
        Ok(())
    }

    /// Polls the mirror until `is_settled` accepts its status or `limit` has passed, and returns the last status.
    async fn poll(
        &self,
        cluster: &Cluster,
        limit: Duration,
        is_settled: &mut dyn FnMut(&MirrorStatus) -> bool,
    ) -> Result<MirrorStatus, Failure> {
        let (started_at, mut reported_at) = (Instant::now(), Instant::now());
        loop {
            let status = mirror::describe(cluster, &self.name).await?;
            if is_settled(&status) || started_at.elapsed() >= limit {
                return Ok(status);
            }
            if reported_at.elapsed() >= REPORT_INTERVAL {
                reported_at = Instant::now();
                print_stderr(&text::progress(&Summary::of(&status)));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl CheckArgs {
    async fn check(&self, cluster: &Cluster) -> Result<(), Failure> {
        let settings = self.define.settings.apply_to(Settings::default());
        let request = MirrorRequest::Check { mirror: self.define.target.name.clone(), settings };
        let report: CheckReport = mirror::call(cluster, &request).await?;
        self.output.show(&report)?;
        let message = match report.severity() {
            Some(Severity::Blocker) => {
                "the migration is blocked; fix the listed problems, or exclude their topics. barnabas mirror create does \
                 not repeat this check, so you can proceed if a difference affects none of your clients"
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
        let target = &self.define.target;
        let mut settings = mirror::describe(cluster, &target.name).await?.settings;
        for key in &self.unset {
            if settings.configs.remove(key).is_none() {
                return Err(Failure::new(format!(
                    "the mirror does not override {key}; barnabas mirror describe {} lists its overrides",
                    shell::operand(&target.name)
                )));
            }
        }
        let settings = self.define.settings.apply_to(settings);
        let request = MirrorRequest::Alter { mirror: target.name.clone(), settings };
        target.change(cluster, &request, "Changed").await
    }
}

impl DescribeArgs {
    async fn describe(&self, cluster: &Cluster) -> Result<(), Failure> {
        loop {
            let status = mirror::describe(cluster, &self.target.name).await?;
            let description = Description::new(status, self.partitions);
            if !self.watch {
                return self.output.show(&description);
            }
            self.output.show_update(&description)?;
            sleep(WATCH_INTERVAL).await;
        }
    }
}
