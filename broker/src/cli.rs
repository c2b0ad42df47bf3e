//! The command line.
//!
//! `barnabas` alone runs one node with no configuration at all; `barnabas server` reads a file and
//! the environment; `barnabas health` asks a running node whether it is alive or ready;
//! `barnabas topic`, `group`, `config` and `txn` look after a cluster, `barnabas cluster` after all its nodes
//! together, `barnabas acl`, `user` and `quota` after who may do what;
//! `barnabas storage` works on the directories of a node that is stopped. Data goes to stdout,
//! everything else to stderr. Exit codes: 0 fine, 1 failed, 2 wrong usage, 3 something is
//! wrong that was looked for.

mod access;
mod acl;
mod advice;
mod away;
mod bench;
mod certificate;
mod chosen;
mod cluster;
mod config;
mod consent;
mod consume;
mod doctor;
mod failure;
mod group;
mod health;
mod kafka_tools;
mod log;
mod manual;
mod once;
mod output;
mod position;
mod produce;
mod quota;
mod repair;
mod running;
mod session;
mod storage;
mod table;
mod topic;
mod txn;
mod user;
mod whom;
mod zone;

use std::path::PathBuf;

use broker_config::Sources;
use clap::{Args, Parser, Subcommand};

use self::acl::AclCommand;
use self::bench::BenchCommand;
use self::certificate::CertificateArgs;
use self::cluster::ClusterCommand;
use self::config::ConfigCommand;
use self::consume::ConsumeArgs;
use self::doctor::DoctorArgs;
use self::group::GroupCommand;
use self::health::HealthArgs;
use self::log::LogCommand;
use self::manual::{CompletionsArgs, ManArgs};
use self::produce::ProduceArgs;
use self::quota::QuotaCommand;
use self::storage::StorageCommand;
use self::topic::TopicCommand;
use self::txn::TxnCommand;
use self::user::UserCommand;

pub use self::once::Once;

/// The Kafka release whose protocol, tools and configuration this one follows.
pub const KAFKA_VERSION: &str = "4.4.0";

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (speaks the protocol of Kafka 4.4.0)");

const EXAMPLES: &str = "Examples:\n  barnabas\n      Run a single node on localhost:9092 with its data in \
     ./barnabas-data.\n  barnabas server server.properties --override log.dirs=/srv/kafka\n      \
     Run a node from a config file, overriding its log directory.\n  KAFKA_LOG_DIRS=/srv/kafka \
     barnabas server\n      Run a node configured by KAFKA_* variables, as in a container.\n  \
     barnabas log verify /srv/kafka\n      Check a log directory for corruption.\n  echo hello | \
     barnabas produce greetings; barnabas consume greetings\n      Produce a record to the local \
     node and consume it.\n  kafka-topics.sh --bootstrap-server localhost:9092 --list\n      Use \
     the standard Kafka tools.\n\nExit codes: 0 success, 1 failure, 2 invalid usage, 3 barnabas \
     doctor found a problem.";

/// A Kafka-compatible message broker in one small binary.
///
/// Without a command it runs one node that asks for no configuration: it listens on localhost:9092,
/// keeps its data in ./barnabas-data and formats that directory itself.
#[derive(Debug, Parser)]
#[command(name = "barnabas", version = VERSION, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node as a server.properties file and KAFKA_* variables say.
    ///
    /// Settings are layered: --override beats KAFKA_* variables, these beat the file, the file
    /// beats the built-in settings. The keys are Kafka's.
    Server(ServerArgs),
    /// Ask a running node whether it is alive, or ready for clients; the exit code says so.
    ///
    /// Made for health checks of containers and services. Alive is a node that answers, also while it
    /// waits for the other nodes of its cluster or has lost them; one that hangs is not.
    Health(HealthArgs),
    /// Make, change, list and delete topics.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Look at groups of consumers, and have them go on somewhere else.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Look at configs and change them, or find out what a key does.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Write records to a topic: lines, files or JSON.
    ///
    /// Exit code 0 means that the cluster has acknowledged every record. Each is written once, and those of a
    /// partition in the order in which they were read.
    Produce(ProduceArgs),
    /// Read records of a topic: those that are there, or those that come.
    Consume(ConsumeArgs),
    /// Find out how fast a cluster writes and reads, from here.
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Make a key and a certificate for TLS, with an authority of your own.
    ///
    /// The authority is ca.pem, which clients trust, with ca.key, beside the file; both are made at the
    /// first time. Whoever has ca.key can pass for anybody.
    Certificate(CertificateArgs),
    /// Find out what is wrong with a cluster, a node's file or its machine, and what mends it.
    ///
    /// Run it where your clients run, with -b as they have it: it tries every address that the brokers tell them.
    /// Exit code 3 means that something is wrong; advice alone leaves it at 0.
    Doctor(DoctorArgs),
    /// Look after the nodes of a cluster together, by asking any of them.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Say who may do what, or find out why somebody may not.
    #[command(subcommand)]
    Acl(AclCommand),
    /// Say who logs in with a password.
    #[command(subcommand)]
    User(UserCommand),
    /// Say how much users, clients and addresses may do.
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Look at transactions, and end those that keep others from reading.
    #[command(subcommand)]
    Txn(TxnCommand),
    /// Look into the files of logs: show them, or check every byte.
    #[command(subcommand)]
    Log(LogCommand),
    /// Work on log directories as a whole.
    #[command(subcommand)]
    Storage(StorageCommand),
    /// Write what a shell needs to complete these commands and their options by Tab.
    Completions(CompletionsArgs),
    /// Write manual pages, one for each command.
    Man(ManArgs),
    /// One of Kafka's tools, which has a syntax of its own.
    #[command(skip)]
    KafkaTool(kafka_tools::Call),
}

#[derive(Debug, Args)]
struct ServerArgs {
    /// A server.properties file; without one, built-in settings for one node on this machine.
    file: Option<PathBuf>,
    /// Sets one key, whatever the file and the environment say. May be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

/// What the command line asks for.
#[derive(Debug)]
pub enum Invocation {
    /// Run a node, configured from these sources.
    Serve(Sources),
    /// Do one thing and end.
    Once(Box<Once>),
}

/// Reads the command line of this process. Help, version and wrong usage end the process here.
pub fn parse() -> Invocation {
    let words: Vec<_> = std::env::args_os().collect();
    if let Some(call) = kafka_tools::Call::of(&words) {
        let command = Command::KafkaTool(call);
        return Invocation::Once(Box::new(Once { command, environment: Vec::new() }));
    }
    invocation(Cli::parse(), std::env::vars_os().filter_map(as_text).collect())
}

/// A variable, if it is text; others cannot be ours.
fn as_text((name, value): (std::ffi::OsString, std::ffi::OsString)) -> Option<(String, String)> {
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
    Invocation::Once(Box::new(Once { command, environment }))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn parsed(arguments: &[&str]) -> Invocation {
        let environment = vec![("KAFKA_LISTENERS".to_owned(), "PLAINTEXT://:19092".to_owned())];
        invocation(Cli::try_parse_from(arguments).unwrap(), environment)
    }

    #[test]
    fn the_definition_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn nothing_at_all_reads_no_environment() {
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

    /// Whoever comes from Kafka's tools types it.
    #[test]
    fn kafkas_name_for_the_nodes_to_ask_is_taken() {
        let words = ["--bootstrap-server", "h:1"];
        for command in [&["health"][..], &["cluster", "status"], &["topic", "list"]] {
            assert!(matches!(
                parsed(&[&["barnabas"], command, &words].concat()),
                Invocation::Once(_)
            ));
        }
    }

    #[test]
    fn help_shows_the_commands_and_examples() {
        let help = Cli::command().render_long_help().to_string();
        for part in ["server", "health", "localhost:9092", "--override log.dirs"] {
            assert!(help.contains(part), "{part}: {help}");
        }
    }
}
