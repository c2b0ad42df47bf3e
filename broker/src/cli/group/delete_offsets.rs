//! `barnabas group delete-offsets`: deletes a group's offsets for one topic.

use broker_admin::groups;
use clap::Args;

use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs};
use crate::cli::style::print_done;

#[derive(Debug, Args)]
pub(in crate::cli) struct DeleteOffsetsArgs {
    /// The group. A consumer group may keep consuming other topics, but a share group must be inactive.
    group: String,
    /// The topic whose offsets to delete.
    #[arg(long, value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DeleteOffsetsArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let Self { group, topic, .. } = self;
        self.cluster.run(async |cluster| {
            let mut plan = groups::lag(&cluster, std::slice::from_ref(group)).await?;
            for entry in &mut plan {
                entry.topics.retain(|entry| entry.topic == *topic);
                let Some(only) = entry.topics.first() else {
                    return Err(Failure::new(format!(
                        "group {group} has no offsets for topic {topic}; run barnabas group lag to \
                         see the topics of each group"
                    )));
                };
                entry.lag = only.lag;
                entry.time_lag_ms = only.time_lag_ms;
            }
            if self.consent.confirm(&plan, &self.output, "Delete these offsets?")? {
                let described = groups::describe(&cluster, group).await?;
                groups::delete_offsets(&cluster, &described, topic).await?;
                print_done(&format!("Deleted the offsets of group {group} for topic {topic}."));
            }
            Ok(())
        })
    }
}
