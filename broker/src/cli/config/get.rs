//! `barnabas config get`: shows the configs of a resource.

use broker_client::admin::configs;
use broker_client::admin::configs::{Config, Source};
use broker_client::admin::groups;
use broker_client::cluster::Cluster;
use clap::Args;

use super::TargetArgs;
use crate::cli::failure::Failure;
use crate::cli::output::complain;
use crate::cli::session::{ClusterArgs, OutputArgs, Shown};
use crate::cli::table::{heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct GetArgs {
    /// Keys to show [default: all that are explicitly set].
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    #[command(flatten)]
    target: TargetArgs,
    /// Also show configs that have their default value.
    #[arg(long, conflicts_with = "keys")]
    all: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl GetArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let resource = self.target.resource();
        let (mut configs, missing) = self.cluster.run(async |cluster| {
            let configs = configs::describe(&cluster, &resource).await?;
            Ok((configs, self.missing_group(&cluster).await))
        })?;
        let is_there = |key: &&String| configs.iter().any(|one| one.name == **key);
        if let Some(unknown) = self.keys.iter().find(|key| !is_there(key)) {
            return Err(Failure::new(format!(
                "{resource} has no config {unknown}; run barnabas config explain {unknown} to find similar keys"
            )));
        }
        configs.retain(|one| match &self.keys[..] {
            [] => self.all || one.source != Source::Default,
            keys => keys.contains(&one.name),
        });
        if let Some(group) = missing.filter(|_| configs.is_empty()) {
            complain(&format!("group {group} does not exist and has no configs"));
        }
        self.output.show(&configs)
    }

    /// Returns the group's ID if it does not exist, which can be a typo or a group that has not started yet.
    async fn missing_group(&self, cluster: &Cluster) -> Option<&str> {
        let group = self.target.group.as_ref()?;
        // A user may be allowed to describe a group's configs but not the group.
        let is_there = groups::describe(cluster, group).await.map_or(true, |one| one.is_there());
        (!is_there).then_some(group)
    }
}

impl Shown for Vec<Config> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["KEY", "VALUE", "SOURCE"])];
        rows.extend(
            self.iter().map(|one| {
                vec![one.name.clone(), value(one).to_owned(), from(one.source).to_owned()]
            }),
        );
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}

fn value(config: &Config) -> &str {
    match &config.value {
        Some(value) => value,
        None if config.is_sensitive => "(hidden)",
        None => "(none)",
    }
}

fn from(source: Source) -> &'static str {
    match source {
        Source::Topic => "topic",
        Source::Broker => "dynamic broker",
        Source::AllBrokers => "dynamic cluster default",
        Source::File => "static broker",
        Source::Default => "default",
        Source::Group => "group",
        Source::Other => "-",
    }
}
