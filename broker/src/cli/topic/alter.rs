//! `barnabas topic alter`.

use broker_client::admin::configs;
use broker_client::admin::configs::{Change, Resource};
use broker_client::admin::topics;
use clap::Args;

use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, setting};

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(in crate::cli) struct AlterArgs {
    /// The topic.
    topic: String,
    /// How many partitions it shall have: more than now. Records with a key that come later may go to
    /// another partition than earlier ones.
    #[arg(short, long, group = "change", value_name = "N")]
    partitions: Option<i32>,
    /// A config of the topic. May be repeated.
    #[arg(
        long,
        visible_alias = "config",
        group = "change",
        value_name = "KEY=VALUE",
        value_parser = setting
    )]
    set: Vec<(String, String)>,
    /// A config that shall be the cluster's default again. May be repeated.
    #[arg(long, group = "change", value_name = "KEY")]
    unset: Vec<String>,
    /// Only ask whether it could be done.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl AlterArgs {
    /// Everything is asked first, so that a mistake in one part leaves the topic as it is.
    pub(super) fn run(&self) -> Result<(), Failure> {
        let set = self.set.iter().map(|(key, value)| Change::Set(key.clone(), value.clone()));
        let unset = self.unset.iter().map(|key| Change::Unset(key.clone()));
        let changes: Vec<Change> = set.chain(unset).collect();
        let topic = Resource::Topic(self.topic.clone());
        self.cluster.run(async |cluster| {
            let passes: &[bool] = if self.dry_run { &[true] } else { &[true, false] };
            for is_dry_run in passes {
                if !changes.is_empty() {
                    configs::alter(&cluster, &topic, &changes, *is_dry_run).await?;
                }
                if let Some(count) = self.partitions {
                    topics::set_partitions(&cluster, &self.topic, count, *is_dry_run).await?;
                }
            }
            Ok(())
        })
    }
}
