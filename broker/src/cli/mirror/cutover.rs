//! Promotion, failover and resync. The brokers decide and perform each step, so an interrupted command can be repeated.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::time::Duration;

use broker_admin::mirror;
use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::{
    CutoverPlan, MirrorRequest, MirrorStatus, Obstacles, PromotionOptions, ResyncedTopic,
    TopicState,
};
use clap::Args;
use node_common::names::abbreviate;
use node_common::shell;

use super::settings::{TopicsArgs, matcher};
use super::wait::until_settled;
use super::{Target, parse_ms, submit};
use crate::cli::cluster::moves::time_left;
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::{OutputArgs, Printable as _};
use crate::cli::style::{counted, escape_lines, print_done};

#[derive(Debug, Args)]
pub(in crate::cli) struct PromoteArgs {
    /// Fence the source after this time without a write. 0s fences it at once, which fails the writes of running
    /// producers [default: 30 to 60 s depending on the producers' pauses, or 5 s without producers].
    #[arg(long, value_name = "DURATION", value_parser = parse_ms)]
    idle: Option<u64>,
    /// Leave the configs of the source unchanged. It then accepts later writes, which are not copied.
    #[arg(long)]
    no_fence: bool,
    /// Confirm that this group has moved, although it has no members in this cluster now. May be repeated.
    #[arg(long, value_name = "GROUP")]
    moved: Vec<String>,
    /// Fail if the promotion has not completed after this time. The promotion continues.
    #[arg(long = "for", value_name = "DURATION", default_value = "5m", value_parser = parse_ms)]
    limit: u64,
    /// Begin the promotion and exit.
    #[arg(long, conflicts_with = "limit")]
    no_wait: bool,
    #[command(flatten)]
    pub(super) change: ChangeArgs,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct FailoverArgs {
    /// Keep the offsets of this group, because it has moved to this cluster and has no members now. May be repeated.
    #[arg(long, value_name = "GROUP")]
    moved: Vec<String>,
    #[command(flatten)]
    pub(super) change: ChangeArgs,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct TopicsTarget {
    #[command(flatten)]
    selected: TopicsArgs,
    #[command(flatten)]
    pub(super) target: Target,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ChangeArgs {
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    pub(super) topics: TopicsTarget,
}

impl PromoteArgs {
    pub(super) async fn promote(&self, cluster: &Cluster) -> Result<(), Failure> {
        let TopicsTarget { selected, target } = &self.change.topics;
        let idle_ms = self.idle;
        let request = |dry_run| MirrorRequest::Promote {
            mirror: target.name.clone(),
            topics: selected.selection(),
            options: PromotionOptions {
                no_fence: self.no_fence,
                idle_ms,
                moved: self.moved.clone(),
            },
            dry_run,
        };
        let prompt = |plan: &CutoverPlan| match plan.idle_ms {
            0 => "Have all producers of these topics stopped on the source?".to_owned(),
            ms => format!(
                "The cutover begins after {} without a write. Have you stopped the producers that pause for longer, and \
                 will you move all others at once?",
                time_left(ms)
            ),
        };
        let Some(plan) = self.change.begin(cluster, &request, &prompt).await? else {
            return Ok(());
        };
        let count = counted(
            plan.topics.iter().filter(|it| it.state != TopicState::Writable).count(),
            "topic",
        );
        print_done(&match plan.idle_ms {
            0 => format!("Promoting {count}."),
            ms => format!(
                "Promoting {count}. Move the producers to this cluster now. They can write once the source has been \
                 idle for {}.",
                time_left(ms)
            ),
        });
        if self.no_wait {
            Ok(())
        } else {
            self.change.finish(cluster, &plan, Duration::from_millis(self.limit)).await
        }
    }
}

impl TopicsTarget {
    pub(super) async fn cancel(&self, cluster: &Cluster) -> Result<(), Failure> {
        let request = MirrorRequest::Cancel {
            mirror: self.target.name.clone(),
            topics: self.selected.selection(),
        };
        let topics = submit::<Vec<String>>(cluster, &request).await?;
        if topics.is_empty() {
            print_done("No selected topic has an operation that can still be cancelled.");
        } else {
            print_done(&format!(
                "Cancelled the operation of these topics: {}.",
                abbreviate(&topics)
            ));
        }
        Ok(())
    }

    pub(super) async fn unfence(&self, cluster: &Cluster) -> Result<(), Failure> {
        let request = MirrorRequest::Unfence {
            mirror: self.target.name.clone(),
            topics: self.selected.selection(),
        };
        let count = counted(submit::<Vec<String>>(cluster, &request).await?.len(), "topic");
        print_done(&format!("Lifted the source fence of {count}."));
        Ok(())
    }
}

impl FailoverArgs {
    pub(super) async fn fail_over(&self, cluster: &Cluster) -> Result<(), Failure> {
        let TopicsTarget { selected, target } = &self.change.topics;
        let request = |dry_run| MirrorRequest::Failover {
            mirror: target.name.clone(),
            topics: selected.selection(),
            dry_run,
            moved: self.moved.clone(),
        };
        let prompt = |_: &_| {
            "Make these topics writable, without the records that are not copied yet?".to_owned()
        };
        match self.change.begin(cluster, &request, &prompt).await? {
            Some(plan) => self.change.finish(cluster, &plan, target.cluster.timeout()).await,
            None => Ok(()),
        }
    }
}

impl ChangeArgs {
    /// Shows the plan of a cutover, and begins it if the operator confirms. `request` takes whether it is a dry run.
    async fn begin(
        &self,
        cluster: &Cluster,
        request: &dyn Fn(bool) -> MirrorRequest,
        prompt: &dyn Fn(&CutoverPlan) -> String,
    ) -> Result<Option<CutoverPlan>, Failure> {
        // A refusal has one line per reason.
        let send = async |is_dry_run| {
            submit::<CutoverPlan>(cluster, &request(is_dry_run)).await.map_err(Failure::keep_lines)
        };
        let plan = send(!self.confirm.is_confirmed()).await?;
        if self.confirm.is_confirmed() || self.confirm.cannot_ask() {
            // The standard output is for the result.
            write!(io::stderr(), "{}", escape_lines(&plan.text()))?;
        }
        if self.confirm.is_confirmed() {
            return Ok(Some(plan));
        }
        if !self.confirm.confirm(&plan, &self.output, &prompt(&plan))? {
            return Ok(None);
        }
        send(false).await.map(Some)
    }

    /// Waits until the cutover has ended, prints its offsets, and fails unless all selected topics are writable.
    async fn finish(
        &self,
        cluster: &Cluster,
        plan: &CutoverPlan,
        limit: Duration,
    ) -> Result<(), Failure> {
        let TopicsTarget { selected, target } = &self.topics;
        let planned: BTreeSet<&String> = plan.topics.iter().map(|it| &it.topic).collect();
        let mut status = MirrorStatus::default();
        let assess = async || {
            status = mirror::describe(cluster, &target.name).await?;
            let topics = status
                .topics
                .iter()
                .filter(|it| it.state == TopicState::Promoting && planned.contains(&it.topic));
            let reasons = topics.map(|it| {
                let reason = it
                    .waiting_for
                    .as_deref()
                    .unwrap_or("the cutover needs all partitions in this cluster");
                format!("topic {}: {reason}", it.topic)
            });
            Ok(Obstacles { permanent: Vec::new(), transient: reasons.collect() })
        };
        if let Some(reason) = until_settled(Some(limit), assess).await?.transient.first() {
            // A cancellation would fail the writes that producers have buffered.
            return Err(Failure::new(format!(
                "the cutover is still waiting: {reason}; it continues unless you run barnabas mirror cancel {}",
                shell::operand(&target.name)
            )));
        }
        let is_selected = matcher(&selected.selection())?;
        status.topics.retain(|topic| is_selected(&topic.topic));
        self.output.show(&status.topics)?;
        status.problems.iter().for_each(|problem| print_stderr(&format!("problem: {problem}")));
        let writable = status.topics.iter().filter(|topic| topic.state == TopicState::Writable);
        let writable: BTreeSet<&String> = writable.map(|it| &it.topic).collect();
        let failed: Vec<String> = planned.difference(&writable).map(|it| (*it).clone()).collect();
        let mut new: Vec<String> = status.topics.iter().map(|it| it.topic.clone()).collect();
        new.retain(|topic| !writable.contains(topic));
        let name = shell::operand(&target.name);
        if !failed.is_empty() {
            let topics = abbreviate(&failed);
            return Err(Failure::new(format!(
                "the cutover of these topics has failed or was cancelled: {topics}; run barnabas mirror describe {name}"
            )));
        }
        let before = plan.topics.iter().filter(|topic| topic.state == TopicState::Writable).count();
        let already = match before {
            0 => String::new(),
            1 => " 1 topic was already writable.".to_owned(),
            count => format!(" {count} topics were already writable."),
        };
        print_done(&format!(
            "Made {} writable.{already}",
            counted(planned.len() - before, "topic")
        ));
        if new.is_empty() {
            return Ok(());
        }
        Err(Failure::new(format!(
            "these topics were created during the cutover, and are still read-only: {}; repeat the command for them",
            abbreviate(&new)
        )))
    }

    pub(super) async fn resync(&self, cluster: &Cluster) -> Result<(), Failure> {
        let request = |confirmed: Option<(usize, i64)>| MirrorRequest::Resync {
            mirror: self.topics.target.name.clone(),
            topics: self.topics.selected.selection(),
            dry_run: confirmed.is_none(),
            confirmed,
        };
        let plan: Vec<ResyncedTopic> = mirror::call(cluster, &request(None)).await?;
        let prompt = "Make these topics read-only, and discard all records that the source lacks?";
        if self.confirm.confirm(&plan, &self.output, prompt)? {
            let started: Vec<ResyncedTopic> =
                mirror::call(cluster, &request(Some(ResyncedTopic::totals(&plan)))).await?;
            print_done(&format!("Started to mirror {}.", counted(started.len(), "topic")));
        }
        Ok(())
    }
}
