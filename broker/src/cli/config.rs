//! `barnabas config`: one file an operation. `explain` and `check` need no cluster.

mod check;
mod diff;
mod explain;
mod get;
mod set;

use broker_client::admin::configs::Resource;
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
    /// Change configs while everything runs.
    #[command(
        after_help = "Examples:\n  barnabas config set --topic orders retention.ms=86400000\n  \
                      barnabas config set --all-brokers --unset log.retention.ms"
    )]
    Set(SetArgs),
    /// Say what a key does, which values it takes, and who may change it when.
    #[command(after_help = "Example:\n  barnabas config explain retention.ms")]
    Explain(ExplainArgs),
    /// Say whether a node would start with a server.properties file, and everything that is wrong with it.
    ///
    /// KAFKA_* variables count, as with barnabas server; without a file they are all that is looked at.
    #[command(after_help = "Example:\n  barnabas config check server.properties")]
    Check(CheckArgs),
    /// Show in which configs brokers or topics differ, from each other or from a file.
    #[command(after_help = "Examples:\n  barnabas config diff\n  \
                      barnabas config diff --topic orders --topic orders-copy\n  \
                      barnabas config diff --broker 1 --file server.properties")]
    Diff(DiffArgs),
}

impl ConfigCommand {
    /// `environment` is that of the process, which a node reads too.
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

/// Whose configs.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TargetArgs {
    /// Those of this topic.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Those of the broker with this id.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Those that were set for all brokers at once.
    #[arg(long)]
    all_brokers: bool,
    /// Those of this group.
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
}

impl TargetArgs {
    fn resource(&self) -> Resource {
        match (&self.topic, self.broker, &self.group) {
            (Some(topic), _, _) => Resource::Topic(topic.clone()),
            (_, Some(id), _) => Resource::Broker(id),
            (_, _, Some(group)) => Resource::Group(group.clone()),
            (None, None, None) => Resource::AllBrokers,
        }
    }
}
