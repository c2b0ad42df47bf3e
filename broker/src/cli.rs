//! The command line.
//!
//! `barnabas` without arguments runs a single node with no configuration, and `barnabas server` configures one from a
//! file and the environment. Most other commands manage a running cluster. `barnabas storage` works on the directories
//! of a stopped node.
//!
//! Data goes to stdout and everything else to stderr. The exit code is 0 for success, 1 for failure, 2 for invalid
//! usage, 3 if a check found a problem, 4 if only an application has one, and 78 if a node has an invalid configuration.

mod access;
mod acl;
mod advice;
mod apply;
mod bench;
mod bootstrap;
mod certificate;
mod client;
mod client_metrics;
mod cluster;
mod config;
mod config_risks;
mod confirm;
mod consume;
mod debug_bundle;
mod dev;
mod doctor;
mod failure;
mod feature;
mod group;
mod health;
mod help;
mod kafka_tools;
mod listener;
mod local_node;
mod manual;
mod mirror;
mod output;
mod partition_selector;
mod pattern_list;
mod position;
mod produce;
mod profile;
mod prompt;
mod quota;
mod restore;
mod run;
mod runtime;
mod schedule;
mod schema;
mod session;
mod storage;
mod style;
mod table;
mod token;
mod topic;
mod txn;
mod unreachable;
mod usage_error;
mod user;
mod zone;

use std::ffi::OsString;
use std::path::PathBuf;

use broker_config::Sources;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use self::acl::AclCommand;
use self::apply::{ApplyArgs, ExportArgs};
use self::bench::BenchCommand;
use self::certificate::CertificateArgs;
use self::client::ClientCommand;
use self::client_metrics::ClientMetricsCommand;
use self::cluster::ClusterCommand;
use self::config::ConfigCommand;
use self::consume::ConsumeArgs;
use self::debug_bundle::DebugBundleArgs;
use self::dev::DevArgs;
use self::doctor::DoctorArgs;
use self::feature::FeatureCommand;
use self::group::GroupCommand;
use self::health::HealthArgs;
use self::manual::{CompletionsArgs, ManArgs};
use self::mirror::MirrorCommand;
use self::produce::ProduceArgs;
use self::profile::ProfileCommand;
use self::quota::QuotaCommand;
use self::restore::RestoreArgs;
use self::schedule::ScheduleCommand;
use self::schema::SchemaCommand;
use self::storage::StorageCommand;
use self::token::TokenCommand;
use self::topic::TopicCommand;
use self::txn::TxnCommand;
use self::user::UserCommand;

pub use self::run::CliCommand;

/// The Kafka release whose protocol, tools and configuration Barnabas follows.
pub const KAFKA_VERSION: &str = "4.4.0";

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (speaks the protocol of Kafka 4.4.0)");

const EXAMPLES: &str = "Examples:\n  barnabas\n      Run a single node on localhost:9092 with its data in \
     ./barnabas-data.\n  barnabas server server.properties --override log.dirs=/srv/kafka\n      \
     Run a node from a config file, overriding its log directory.\n  KAFKA_LOG_DIRS=/srv/kafka \
     barnabas server\n      Run a node configured by KAFKA_* variables, as in a container.\n  \
     barnabas storage verify /srv/kafka\n      Check a log directory for corruption.\n  echo hello | \
     barnabas produce greetings; barnabas consume greetings\n      Produce a record to the local \
     node and consume it.\n  kafka-topics.sh --bootstrap-server localhost:9092 --list\n      Use \
     the standard Kafka tools.\n\nExit codes: 0 success, 1 failure, 2 invalid usage, 3 a check \
     found a problem, 4 only an application has a problem, 78 a node has an invalid configuration.";

/// A Kafka-compatible message broker in one small binary.
///
/// Without a command, runs a single node that needs no configuration: it listens on localhost:9092, stores its data in
/// ./barnabas-data and formats that directory automatically.
#[derive(Debug, Parser)]
#[command(name = "barnabas", version = VERSION, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node configured by a server.properties file and KAFKA_* variables.
    ///
    /// The config keys are the same as Kafka's. The order of precedence is --override, KAFKA_* variables, the file, and
    /// then the defaults.
    Server(ServerArgs),
    /// Run a temporary broker for the tests of an application.
    ///
    /// The broker listens on free ports and prints its addresses to stdout as one line of JSON when it is ready. It
    /// never fsyncs, and it exits and deletes its data when its parent process exits. KAFKA_* variables are ignored.
    Dev(DevArgs),
    /// Check whether a running node is alive or ready for clients.
    ///
    /// Intended for container and service health checks: the exit code is the result. A node is alive if it responds,
    /// even while it is waiting for the rest of its cluster or has lost contact with it.
    Health(HealthArgs),
    /// Create, alter, list and delete topics.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Inspect consumer groups and reset their offsets.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Show, change and explain configs.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Produce records to a topic from lines, files or JSON.
    ///
    /// Exit code 0 means that the cluster acknowledged every record. Each record is written exactly once, and the input
    /// order is preserved within each partition.
    Produce(ProduceArgs),
    /// Consume existing or new records from one or more topics.
    Consume(Box<ConsumeArgs>),
    /// Inspect and cancel the scheduled deliveries of schedule topics.
    ///
    /// A topic that is created with barnabas.schedule.target=TARGET is a schedule topic. The broker delivers each of its
    /// records to the target at the time that produce --schedule has set.
    #[command(subcommand)]
    Schedule(ScheduleCommand),
    /// Manage the Avro, Protobuf and JSON schemas of the built-in schema registry.
    #[command(subcommand)]
    Schema(Box<SchemaCommand>),
    /// Benchmark a cluster's produce and consume performance from this machine.
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Create a TLS key and certificate, signed by your own certificate authority (CA).
    ///
    /// The first run creates the CA as ca.pem and ca.key next to the output file. Clients trust ca.pem. Keep ca.key
    /// secret, because it can sign a certificate for any identity.
    Certificate(CertificateArgs),
    /// Diagnose problems with a cluster, a config file or this machine, and suggest fixes.
    ///
    /// Run it where your clients run, with the same -b address: it tests every address that the brokers advertise. The
    /// exit code is 3 if the cluster has a problem, 4 if only its applications have one, and otherwise 0.
    Doctor(DoctorArgs),
    /// Write an archive with the state of a cluster, for a bug report.
    ///
    /// It has the version, configs, metrics and last log lines of each node, the topics, and the findings of barnabas
    /// doctor. It has no secrets and no records. The command needs Alter on the cluster.
    #[command(after_help = "Example:\n  barnabas debug-bundle -b kafka-1:9092")]
    DebugBundle(DebugBundleArgs),
    /// Inspect and manage the nodes of a cluster.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Migrate from another cluster, or keep a standby copy of it.
    ///
    /// A mirror copies topics with their offsets, and the committed offsets of groups. Run these commands against the
    /// destination. Each of its brokers reads the source's address and credentials from NAME.properties in
    /// barnabas.mirror.config.dir, which is /etc/barnabas/mirrors by default.
    #[command(subcommand, after_help = mirror::EXAMPLES)]
    Mirror(Box<MirrorCommand>),
    /// Restore a lost cluster from its tiered storage bucket.
    ///
    /// Start a new cluster of any size with empty disks and the same barnabas.tier.url. This command recreates the topics,
    /// configs, ACLs, users, quotas and committed offsets, and tiered records stay in the bucket. It also fences the
    /// previous cluster. If it fails, run it again.
    Restore(RestoreArgs),
    /// Show, upgrade and downgrade the feature levels of a cluster.
    #[command(subcommand)]
    Feature(FeatureCommand),
    /// Create and update topics, users, ACLs, quotas and topic policies from a YAML file.
    ///
    /// The command validates the whole file and shows a plan before it changes anything. It never deletes a topic or a
    /// user.
    Apply(Box<ApplyArgs>),
    /// Print the topics, users, ACLs, quotas and topic policies of a cluster as a file for barnabas apply.
    Export(Box<ExportArgs>),
    /// Manage ACLs and explain authorization decisions.
    #[command(subcommand)]
    Acl(AclCommand),
    /// Manage SCRAM users.
    #[command(subcommand)]
    User(UserCommand),
    /// Manage delegation tokens, with which an application acts as a user for a limited time.
    #[command(subcommand)]
    Token(TokenCommand),
    /// List clients with their traffic, errors and throttling.
    #[command(subcommand)]
    Client(ClientCommand),
    /// Manage quotas for users, client IDs and IP addresses.
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Manage the subscriptions that make clients push their metrics to the brokers.
    #[command(subcommand)]
    ClientMetrics(ClientMetricsCommand),
    /// Inspect transactions and abort those that block consumers.
    #[command(subcommand)]
    Txn(TxnCommand),
    /// Save and select the addresses and credentials of clusters.
    #[command(subcommand)]
    Profile(ProfileCommand),
    /// Inspect, verify, repair and import log directories.
    #[command(subcommand)]
    Storage(StorageCommand),
    /// Generate a shell completion script.
    Completions(CompletionsArgs),
    /// Generate a man page for each command.
    Man(ManArgs),
    /// A `kafka-*.sh` tool, which parses its own arguments.
    #[command(skip)]
    KafkaTool(kafka_tools::ToolCall),
}

#[derive(Debug, Args)]
struct ServerArgs {
    /// A server.properties file [default: built-in configs for a single local node].
    file: Option<PathBuf>,
    /// Set a config, overriding the file and the environment. May be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

/// The action that the command line selects.
#[derive(Debug)]
pub enum Invocation {
    /// Run a node, configured from these sources.
    Serve(Sources),
    /// Run a command and exit.
    Run(Box<CliCommand>),
}

/// Returns the definition of all commands.
fn definition() -> clap::Command {
    help::with_groups(Cli::command())
}

/// Parses the process's command line. Exits the process for `--help`, `--version` and usage errors.
pub fn parse() -> Invocation {
    let words: Vec<_> = std::env::args_os().collect();
    if let Some(call) = kafka_tools::ToolCall::of(&words) {
        let command = Command::KafkaTool(call);
        return Invocation::Run(Box::new(CliCommand { command, environment: Vec::new() }));
    }
    let matches = definition().try_get_matches_from(&words);
    let cli = matches.and_then(|matches| Cli::from_arg_matches(&matches));
    let cli = cli.unwrap_or_else(|error| usage_error::exit(&error, &words, &definition()));
    invocation(cli, std::env::vars_os().filter_map(as_text).collect())
}

/// Converts an environment variable to UTF-8. A variable that is not UTF-8 cannot be one of ours.
fn as_text((name, value): (OsString, OsString)) -> Option<(String, String)> {
    Some((name.into_string().ok()?, value.into_string().ok()?))
}

fn invocation(cli: Cli, environment: Vec<(String, String)>) -> Invocation {
    let command = match cli.command {
        None => return Invocation::Serve(Sources::default()),
        Some(Command::Server(ServerArgs { file, overrides })) => {
            return Invocation::Serve(Sources { file, overrides, environment });
        }
        Some(command) => command,
    };
    Invocation::Run(Box::new(CliCommand { command, environment }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(arguments: &[&str]) -> Invocation {
        let environment = vec![("KAFKA_LISTENERS".to_owned(), "PLAINTEXT://:19092".to_owned())];
        invocation(Cli::try_parse_from(arguments).unwrap(), environment)
    }

    #[test]
    fn clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn no_arguments_ignores_the_environment() {
        let Invocation::Serve(sources) = parsed(&["barnabas"]) else { panic!() };
        assert!(sources.file.is_none() && sources.environment.is_empty());
    }

    #[test]
    fn server_reads_file_overrides_and_environment() {
        let line = ["barnabas", "server", "f", "--override", "a=b", "--override", "c=d"];
        let Invocation::Serve(sources) = parsed(&line) else { panic!() };
        assert_eq!(sources.file, Some(PathBuf::from("f")));
        assert_eq!(sources.overrides, ["a=b", "c=d"]);
        assert_eq!(sources.environment.len(), 1);
    }

    /// Users of Kafka's tools expect this flag.
    #[test]
    fn accepts_bootstrap_server_alias() {
        let words = ["--bootstrap-server", "h:1"];
        for command in [&["health"][..], &["cluster", "status"], &["topic", "list"]] {
            assert!(matches!(
                parsed(&[&["barnabas"], command, &words].concat()),
                Invocation::Run(_)
            ));
        }
    }

    #[test]
    fn help_shows_the_commands_and_examples() {
        let help = definition().render_long_help().to_string();
        for part in ["Run a node:\n  server ", "health", "localhost:9092", "--override log.dirs"] {
            assert!(help.contains(part), "{part}: {help}");
        }
    }
}
