//! `barnabas config get`: shows the configs of a resource.

use broker_admin::configs;
use broker_admin::configs::{Config, ConfigValueSource};
use broker_admin::groups;
use broker_client::cluster::Cluster;
use clap::Args;

use super::TargetArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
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
        let exists = |key: &&String| configs.iter().any(|entry| entry.name == **key);
        if let Some(unknown) = self.keys.iter().find(|key| !exists(key)) {
            return Err(Failure::new(format!(
                "{resource} has no config {unknown}; run barnabas config explain {unknown} to find similar keys"
            )));
        }
        configs.retain(|entry| match &self.keys[..] {
            [] => self.all || entry.source != ConfigValueSource::Default,
            keys => keys.contains(&entry.name),
        });
        if let Some(group) = missing.filter(|_| configs.is_empty()) {
            print_stderr(&format!("group {group} does not exist and has no configs"));
        }
        self.output.show(&configs)
    }

    /// Returns the group's ID if it does not exist, which can be a typo or a group that has not started yet.
    async fn missing_group(&self, cluster: &Cluster) -> Option<&str> {
        let group = self.target.group.as_ref()?;
        // A user may be allowed to describe a group's configs but not the group.
        let exists = groups::describe(cluster, group).await.map_or(true, |entry| entry.exists());
        (!exists).then_some(group)
    }
}

impl Printable for Vec<Config> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["KEY", "VALUE", "SOURCE"])];
        rows.extend(self.iter().map(|entry| {
            vec![entry.name.clone(), value(entry).to_owned(), source_name(entry.source).to_owned()]
        }));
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

fn source_name(source: ConfigValueSource) -> &'static str {
    match source {
        ConfigValueSource::Topic => "topic",
        ConfigValueSource::Broker => "dynamic broker",
        ConfigValueSource::AllBrokers => "dynamic cluster default",
        ConfigValueSource::File => "static broker",
        ConfigValueSource::Default => "default",
        ConfigValueSource::Group => "group",
        ConfigValueSource::ClientMetrics => "subscription",
        ConfigValueSource::Other => "-",
    }
}
