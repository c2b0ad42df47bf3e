//! Promotion, failover and failback. The brokers perform each step, so an interrupted command can be repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_admin::mirror::{self, Summary};
use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::{
    MirrorRequest, MirrorStatus, Safeguard, StartedCutover, StartedTopic, TopicState,
};
use clap::Args;
use node_common::shell;
use tokio::time::timeout;

use super::settings::{TopicsArgs, matcher};
use super::text::{self, Description};
use super::{Target, parse_limit};
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::OutputArgs;
use crate::cli::style::{counted, print_done};

/// How long a confirmed failover waits for the status of the groups.
const REHEARSAL_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

const UNCHECKED_GROUPS: &str = "The status of the groups is unavailable. If one was rehearsed in this cluster, rewind it \
                                with `barnabas group seek` before its application starts.";

#[derive(Debug, Args)]
pub(in crate::cli) struct PromoteArgs {
    #[command(flatten)]
    selected: TopicsArgs,
    /// Make the source topics reject all producers, by changing their configs. `barnabas mirror unfence` reverses it.
    #[arg(long)]
    fence: bool,
    /// Fence the source only after 5 seconds without a write, so that running producers can move without an error.
    #[arg(long, requires = "fence")]
    when_idle: bool,
    /// Confirm that every producer of these topics has stopped. A later write to the source is not copied.
    #[arg(long, conflicts_with_all = ["fence", "when_idle"])]
    source_stopped: bool,
    /// Confirm that this group has moved, although it has no members in this cluster now. May be repeated.
    #[arg(long, value_name = "GROUP", conflicts_with = "cancel")]
    moved: Vec<String>,
    /// Fail if the promotion has not completed after this time. The promotion continues.
    #[arg(long = "for", value_name = "DURATION", default_value = "5m", value_parser = parse_limit)]
    limit: Duration,
    /// Begin the promotion and exit.
    #[arg(long, conflicts_with = "limit")]
    no_wait: bool,
    /// Cancel a promotion that still waits, and lift its source fence. The writes that producers are retrying then fail.
    #[arg(long, conflicts_with_all = ["limit", "no_wait", "fence", "when_idle", "source_stopped"])]
    cancel: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    pub(super) target: Target,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct UnfenceArgs {
    #[command(flatten)]
    selected: TopicsArgs,
    #[command(flatten)]
    pub(super) target: Target,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ChangeArgs {
    #[command(flatten)]
    selected: TopicsArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    pub(super) target: Target,
}

impl PromoteArgs {
    pub(super) async fn promote(&self, cluster: &Cluster) -> Result<(), Failure> {
        let (mirror, topics) = (self.target.name.clone(), self.selected.selection());
        if self.cancel {
            let cancel = MirrorRequest::CancelPromotion { mirror, topics };
            let count = counted(submit(cluster, &cancel).await?.len(), "topic");
            print_done(&format!("Cancelled the promotion of {count}."));
            return Ok(());
        }
        let (safeguard, moved) = (self.safeguard()?, self.moved.clone());
        let request = MirrorRequest::Promote { mirror, topics, safeguard, moved };
        let StartedCutover { topics: names, already_writable, .. } =
            begin_cutover(cluster, &request).await?;
        let advice = if self.when_idle { " Move the producers to this cluster now." } else { "" };
        let count = counted(names.len().saturating_sub(already_writable), "topic");
        print_done(&format!("Promoting {count}.{advice}"));
        if self.no_wait {
            return Ok(());
        }
        let mut status = wait_for_stop(cluster, &self.target, &names, self.limit).await?;
        if status.topics.iter().any(|topic| topic.state == TopicState::Draining) {
            // A cancellation would fail the writes that producers have buffered.
            return Err(Failure::new(format!(
                "the promotion is still waiting: {}; it continues until you repeat the command with --cancel",
                text::progress(&Summary::of(&status))
            )));
        }
        // The source was drained just before the time limit.
        if is_stopping(&status, &names) {
            status =
                wait_for_stop(cluster, &self.target, &names, self.target.cluster.timeout()).await?;
        }
        show_cutover(&status, already_writable, &self.output)
    }

    fn safeguard(&self) -> Result<Safeguard, Failure> {
        match (self.fence, self.source_stopped) {
            (true, _) if self.when_idle => Ok(Safeguard::FenceWhenIdle),
            (true, _) => Ok(Safeguard::Fence),
            (false, true) => Ok(Safeguard::SourceStopped),
            (false, false) => Err(Failure::usage(
                "a record that reaches the source after the promotion is not copied; pass --fence to make the source \
                 reject it, or --source-stopped to confirm that all producers have stopped",
            )),
        }
    }
}

impl UnfenceArgs {
    pub(super) async fn unfence(&self, cluster: &Cluster) -> Result<(), Failure> {
        let mirror = self.target.name.clone();
        let request = MirrorRequest::Unfence { mirror, topics: self.selected.selection() };
        let count = counted(submit(cluster, &request).await?.len(), "topic");
        print_done(&format!("Lifted the source fence of {count}."));
        Ok(())
    }
}

impl ChangeArgs {
    pub(super) async fn fail_over(&self, cluster: &Cluster) -> Result<(), Failure> {
        let (name, topics) = (self.target.name.clone(), self.selected.selection());
        let is_selected = matcher(&topics)?;
        let describe = async {
            let mut status = mirror::describe(cluster, &name).await?;
            status.topics.retain(|entry| is_selected(&entry.topic));
            print_rehearsed_groups(&status);
            Ok::<_, Failure>(status)
        };
        if self.confirm.is_confirmed() {
            // The failover must not depend on the status. It reports an unknown mirror itself.
            if timeout(REHEARSAL_CHECK_TIMEOUT, describe).await.is_err() {
                print_stderr(UNCHECKED_GROUPS);
            }
        } else {
            let status = describe.await?;
            let prompt = "Make these topics writable, without the records that are not copied yet?";
            if !self.confirm.confirm(&Description::new(status, false), &self.output, prompt)? {
                return Ok(());
            }
        }
        let StartedCutover { topics: names, already_writable, .. } =
            begin_cutover(cluster, &MirrorRequest::Failover { mirror: name, topics }).await?;
        let status =
            wait_for_stop(cluster, &self.target, &names, self.target.cluster.timeout()).await?;
        show_cutover(&status, already_writable, &self.output)
    }

    pub(super) async fn start(&self, cluster: &Cluster) -> Result<(), Failure> {
        let request = |confirmed: Option<(usize, i64)>| MirrorRequest::Start {
            mirror: self.target.name.clone(),
            topics: self.selected.selection(),
            dry_run: confirmed.is_none(),
            confirmed,
        };
        let plan: Vec<StartedTopic> = mirror::call(cluster, &request(None)).await?;
        let prompt = "Make these topics read-only, and discard all records that the source lacks?";
        if self.confirm.confirm(&plan, &self.output, prompt)? {
            let request = request(Some(StartedTopic::totals(&plan)));
            let started: Vec<StartedTopic> = mirror::call(cluster, &request).await?;
            print_done(&format!("Started to mirror {}.", counted(started.len(), "topic")));
        }
        Ok(())
    }
}

/// Names the groups that would skip records after a failover if they were rehearsed.
fn print_rehearsed_groups(status: &MirrorStatus) {
    if status.sync.is_none() {
        print_stderr(UNCHECKED_GROUPS);
    }
    let groups = mirror::groups_used_before_cutover(status);
    let names: Vec<_> = groups.iter().map(|it| shell::quote(&it.group)).collect();
    if !names.is_empty() {
        print_stderr(&format!(
            "These groups have already consumed in this cluster, and keep those offsets: {}. If one of them was a \
             rehearsal, its application skips records. Before it starts, rewind it with `barnabas group seek GROUP \
             --topic TOPIC --to start`, or to its last position on the source.",
            names.join(", ")
        ));
    }
}

/// Prints how to lift the source fences by hand, because their original configs are deleted with the mirror.
pub(super) fn print_remaining_fences(status: &MirrorStatus) {
    for topic in status.topics.iter().filter(|topic| !topic.fenced_configs.is_empty()) {
        let options = topic.fenced_configs.iter().map(|(name, value)| match value {
            Some(value) => shell::option("--set", &format!("{name}={value}")),
            None => format!("--unset {name}"),
        });
        print_stderr(&format!(
            "topic {} stays fenced; to lift the fence without the mirror, run this against the source: barnabas topic \
             alter {}",
            topic.topic,
            shell::operand_with(&topic.topic, &options.collect::<Vec<_>>().join(" "))
        ));
    }
}

/// Sends a request that can be repeated safely, and returns the names of the affected topics.
async fn submit(cluster: &Cluster, request: &MirrorRequest) -> Result<BTreeSet<String>, Failure> {
    Ok(cluster.retry(|| mirror::call(cluster, request)).await?)
}

/// Begins a promotion or a failover, and prints the groups that count as moved.
async fn begin_cutover(
    cluster: &Cluster,
    request: &MirrorRequest,
) -> Result<StartedCutover, Failure> {
    let started: StartedCutover = cluster.retry(|| mirror::call(cluster, request)).await?;
    if !started.moved_groups.is_empty() {
        let names: Vec<_> = started.moved_groups.iter().map(|it| shell::quote(it)).collect();
        print_stderr(&format!(
            "These groups count as moved, and keep their offsets in this cluster: {}. If one of them is a rehearsal, \
             stop it and run `barnabas group delete` before its application moves.",
            names.join(", ")
        ));
    }
    Ok(started)
}

fn is_stopping(status: &MirrorStatus, names: &BTreeSet<String>) -> bool {
    let mut topics = status.topics.iter().filter(|topic| names.contains(&topic.topic));
    topics.any(|topic| matches!(topic.state, TopicState::Draining | TopicState::CuttingOver))
}

/// Waits until the cutover of the named topics has ended or `limit` has passed, and returns their status.
async fn wait_for_stop(
    cluster: &Cluster,
    target: &Target,
    names: &BTreeSet<String>,
    limit: Duration,
) -> Result<MirrorStatus, Failure> {
    let mut is_settled = |status: &MirrorStatus| !is_stopping(status, names);
    let mut status = target.poll(cluster, limit, &mut is_settled).await?;
    status.topics.retain(|topic| names.contains(&topic.topic));
    Ok(status)
}

/// Prints the cutover offsets, and fails unless all topics are writable.
fn show_cutover(
    status: &MirrorStatus,
    already_writable: usize,
    output: &OutputArgs,
) -> Result<(), Failure> {
    output.show(&status.topics)?;
    // A topic that the mirror could not create is not in the table.
    for problem in Summary::of(status).problems {
        print_stderr(&problem);
    }
    if let Some(topic) = status.topics.iter().find(|topic| topic.state != TopicState::Writable) {
        let reason = match topic.state {
            TopicState::CuttingOver => {
                "its cutover continues when all its partitions are available"
            }
            _ => topic.failure.as_deref().unwrap_or("its cutover was cancelled"),
        };
        return Err(Failure::new(format!(
            "topic {} is not writable: {reason}; run barnabas mirror describe {}",
            topic.topic,
            shell::operand(&status.mirror)
        )));
    }
    let changed = counted(status.topics.len().saturating_sub(already_writable), "topic");
    print_done(&match already_writable {
        0 => format!("Made {changed} writable."),
        1 => format!("Made {changed} writable. 1 topic was already writable."),
        count => format!("Made {changed} writable. {count} topics were already writable."),
    });
    Ok(())
}
