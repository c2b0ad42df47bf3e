//! `barnabas config`, with one file per subcommand. `explain` and `check` need no cluster.

mod check;
mod diff;
mod explain;
mod get;
mod set;

use broker_admin::configs::ConfigTarget;
use clap::{Args, Subcommand};

use self::check::CheckArgs;
use self::diff::DiffArgs;
use self::explain::ExplainArgs;
use self::get::GetArgs;
use self::set::SetArgs;
use super::failure::Failure;

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Show the configs of a topic, a broker, all brokers or a group.
    #[command(after_help = "Examples:\n  barnabas config get --topic orders\n  \
                      barnabas config get --broker 1 log.dirs num.partitions")]
    Get(GetArgs),
    /// Change configs without a restart.
    #[command(
        after_help = "Examples:\n  barnabas config set --topic orders retention.ms=86400000\n  \
                      barnabas config set --all-brokers --unset log.retention.ms"
    )]
    Set(SetArgs),
    /// Explain a config: its purpose, valid values, default and update mode.
    #[command(after_help = "Example:\n  barnabas config explain retention.ms")]
    Explain(ExplainArgs),
    /// Validate a server.properties file and report every problem.
    ///
    /// KAFKA_* variables apply as they do for barnabas server. Without a file, only they are checked.
    #[command(after_help = "Example:\n  barnabas config check server.properties")]
    Check(CheckArgs),
    /// Compare the configs of brokers or topics with each other or with a file.
    #[command(after_help = "Examples:\n  barnabas config diff\n  \
                      barnabas config diff --topic orders --topic orders-copy\n  \
                      barnabas config diff --broker 1 --file server.properties")]
    Diff(DiffArgs),
}

impl ConfigCommand {
    /// Runs the command. `environment` holds the process's variables, which also configure a node.
    pub(super) fn run(self, environment: Vec<(String, String)>) -> Result<(), Failure> {
        match self {
            Self::Get(args) => args.run(),
            Self::Set(args) => args.run(),
            Self::Explain(args) => args.run(),
            Self::Check(args) => args.run(environment),
            Self::Diff(args) => args.run(environment),
        }
    }
}

/// The resource whose configs are read or changed.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TargetArgs {
    /// The configs of this topic.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// The configs of this broker.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// The cluster-wide default configs for all brokers.
    #[arg(long)]
    all_brokers: bool,
    /// The configs of this group.
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
}

impl TargetArgs {
    fn resource(&self) -> ConfigTarget {
        match (&self.topic, self.broker, &self.group) {
            (Some(topic), _, _) => ConfigTarget::Topic(topic.clone()),
            (_, Some(id), _) => ConfigTarget::Broker(id),
            (_, _, Some(group)) => ConfigTarget::Group(group.clone()),
            (None, None, None) => ConfigTarget::AllBrokers,
        }
    }
}
