//! `barnabas topic list`: lists topics.

use broker_client::admin::topics;
use broker_client::admin::topics::TopicListing;
use clap::Args;

use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::table::{heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct ListArgs {
    /// Also list internal topics, such as __consumer_offsets.
    #[arg(long)]
    internal: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ListArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let mut topics = self.cluster.run(async |cluster| Ok(topics::list(&cluster).await?))?;
        topics.retain(|topic| self.internal || !topic.is_internal);
        self.output.show(&topics)
    }
}

impl Printable for Vec<TopicListing> {
    fn text(&self) -> String {
        let mut out = String::new();
        let mut rows = vec![heading(&["TOPIC", "PARTITIONS", "REPLICAS"])];
        rows.extend(self.iter().map(|topic| {
            vec![
                topic.name.clone(),
                topic.partitions.to_string(),
                topic.replication_factor.to_string(),
            ]
        }));
        table(&mut out, &rows);
        out
    }
}
