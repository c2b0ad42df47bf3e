//! `barnabas topic alter`: adds partitions and changes configs.

use broker_admin::configs;
use broker_admin::configs::{AlterConfigOp, ConfigTarget};
use broker_admin::{schedule, topics};
use broker_client::cluster::Cluster;
use clap::Args;
use node_common::shell;

use super::assignment::{ReplicaAssignment, parse_assignment};
use crate::cli::config_risks;
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::schema::warn_of_unchecked;
use crate::cli::session::{ClusterArgs, parse_config};
use crate::cli::style::{counted, print_done, print_dry_run};

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(in crate::cli) struct AlterArgs {
    /// The topic to alter.
    topic: String,
    /// New partition count, which can only increase. Keys may then map to different partitions than before.
    #[arg(short, long, group = "change", value_name = "N")]
    partitions: Option<i32>,
    /// The brokers of each new partition, preferred leader first, such as 1:2,2:3 for two new partitions. Existing
    /// partitions are not listed; barnabas cluster reassign changes those.
    #[arg(long, requires = "partitions", value_name = "LIST", value_parser = parse_assignment)]
    replica_assignment: Option<ReplicaAssignment>,
    /// Set a topic config. May be repeated.
    #[arg(
        long,
        visible_alias = "config",
        group = "change",
        value_name = "KEY=VALUE",
        value_parser = parse_config
    )]
    set: Vec<(String, String)>,
    /// Reset a config to the cluster's default. May be repeated.
    #[arg(long, group = "change", value_name = "KEY")]
    unset: Vec<String>,
    /// Allow adding partitions to an internal topic or _schemas, which can lose offsets, transactions or schemas.
    #[arg(long)]
    allow_internal: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl AlterArgs {
    /// Validates all changes first, so that one invalid change leaves the topic untouched.
    pub(super) fn run(&self) -> Result<(), Failure> {
        if self.partitions.is_some() && !self.allow_internal {
            topics::protect_internal(&self.topic)?;
        }
        let set =
            self.set.iter().map(|(key, value)| AlterConfigOp::Set(key.clone(), value.clone()));
        let unset = self.unset.iter().map(|key| AlterConfigOp::Unset(key.clone()));
        let changes: Vec<AlterConfigOp> = set.chain(unset).collect();
        let topic = ConfigTarget::Topic(self.topic.clone());
        let assignment = self.replica_assignment.clone().unwrap_or_default().0;
        self.cluster.run(async |cluster| {
            config_risks::confirm(&cluster, &topic, &changes, &self.confirm).await?;
            let passes: &[bool] = if self.confirm.is_dry_run() { &[true] } else { &[true, false] };
            for is_dry_run in passes {
                if !changes.is_empty() {
                    configs::alter(&cluster, &topic, &changes, *is_dry_run).await?;
                    if !is_dry_run {
                        print_done(&format!(
                            "Changed {} of {topic}.",
                            counted(changes.len(), "config")
                        ));
                    }
                }
                if let Some(count) = self.partitions {
                    topics::add_partitions(&cluster, &self.topic, count, &assignment, *is_dry_run)
                        .await?;
                    if !is_dry_run {
                        print_done(&format!(
                            "Increased the partition count of {topic} to {count}."
                        ));
                    }
                }
            }
            self.warn_about_schedule_topics(&cluster).await;
            config_risks::print_notices(&cluster, &self.set).await;
            warn_of_unchecked(&cluster, &self.topic, &self.set).await;
            if self.confirm.is_dry_run() {
                print_dry_run();
            }
            Ok(())
        })
    }

    /// Names the schedule topics that now have fewer partitions than this topic, which is their target.
    async fn warn_about_schedule_topics(&self, cluster: &Cluster) {
        let Some(count) = self.partitions else { return };
        // The list is needed only for warnings, so its failure must not fail the command.
        let schedules = schedule::list(cluster).await.unwrap_or_default();
        for schedule in
            schedules.iter().filter(|it| it.target == self.topic && it.partition_count < count)
        {
            print_stderr(&format!(
                "the schedule topic {} needs as many partitions as its target; run barnabas topic \
                 alter {}",
                schedule.topic,
                shell::operand_with(&schedule.topic, &format!("--partitions {count}"))
            ));
        }
    }
}
