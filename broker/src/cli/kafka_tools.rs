//! Drop-in replacements for Kafka's command line tools, for existing compose files, health checks and scripts.
//!
//! When run through a link such as `kafka-topics.sh`, or as `barnabas kafka-topics`, the binary accepts the tool's
//! options and produces the same stdout and exit code. That includes failures, some of which Kafka's tools print to
//! stdout or exit 0 for. An unsupported option fails with a pointer to the native command.
//!
//! There are four deliberate differences. Deprecation warnings, which Kafka's console tools mix into the records, are
//! omitted. Unordered listings are sorted. The producer's exit code reports lost records. Control characters in names
//! and config values are escaped, so that a client cannot forge a line.

mod acls;
mod api_versions;
mod cluster;
mod config_changes;
mod configs;
mod console_consumer;
mod console_producer;
mod cub;
mod get_offsets;
mod group_delete;
mod group_plan;
mod group_reset;
mod group_tables;
mod groups;
mod lines;
mod metadata_quorum;
mod nodes;
mod quotas;
mod storage;
mod topics;
mod topics_describe;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::process::ExitCode;

use broker_client::cluster::ClusterError;
use clap::error::{ContextKind, ErrorKind};
use clap::{Command, Parser};

use super::KAFKA_VERSION;
use super::failure::{self, Failure, FailureKind};
use super::style::escape_lines;

/// An emulated Kafka tool.
struct Tool {
    name: &'static str,
    /// The equivalent `barnabas` command.
    native: &'static str,
    run: fn(&ToolCall) -> Result<(), Failure>,
}

const TOOLS: &[Tool] = &[
    Tool { name: "cub", native: "health", run: parse_and_run::<cub::Cub> },
    Tool { name: "kafka-acls", native: "acl", run: parse_and_run::<acls::Acls> },
    Tool {
        name: "kafka-broker-api-versions",
        native: "health",
        run: parse_and_run::<api_versions::ApiVersions>,
    },
    Tool { name: "kafka-cluster", native: "cluster", run: parse_and_run::<cluster::ClusterTool> },
    Tool { name: "kafka-configs", native: "config", run: parse_and_run::<configs::Configs> },
    Tool {
        name: "kafka-console-consumer",
        native: "consume",
        run: parse_and_run::<console_consumer::ConsoleConsumer>,
    },
    Tool {
        name: "kafka-console-producer",
        native: "produce",
        run: parse_and_run::<console_producer::ConsoleProducer>,
    },
    Tool { name: "kafka-consumer-groups", native: "group", run: parse_and_run::<groups::Groups> },
    Tool {
        name: "kafka-get-offsets",
        native: "topic offsets",
        run: parse_and_run::<get_offsets::GetOffsets>,
    },
    Tool {
        name: "kafka-metadata-quorum",
        native: "cluster",
        run: parse_and_run::<metadata_quorum::MetadataQuorum>,
    },
    Tool { name: "kafka-storage", native: "storage", run: parse_and_run::<storage::Storage> },
    Tool { name: "kafka-topics", native: "topic", run: parse_and_run::<topics::Topics> },
];

/// The options with which the tools of Kafka 3 and earlier connect to ZooKeeper.
const ZOOKEEPER_OPTIONS: [&str; 2] = ["--zookeeper", "--authorizer-properties"];

/// The parsed options of a tool.
trait ToolOptions: Parser {
    /// Rewrites the arguments before parsing, for tools in which their order matters.
    fn prepare(arguments: Vec<OsString>) -> Vec<OsString> {
        arguments
    }

    fn run(self) -> Result<(), Failure>;
}

/// An invocation of a Kafka tool.
pub(super) struct ToolCall {
    tool: &'static Tool,
    arguments: Vec<OsString>,
}

impl ToolCall {
    /// Recognizes a tool by the program name or the first argument.
    pub(super) fn of(words: &[OsString]) -> Option<Self> {
        let called = |word: &OsString| {
            let name = Path::new(word).file_name()?.to_str()?;
            TOOLS.iter().find(|tool| tool.name == name.strip_suffix(".sh").unwrap_or(name))
        };
        let (program, rest) = words.split_first()?;
        let (tool, arguments) = match called(program) {
            Some(tool) => (tool, rest),
            None => {
                let (first, rest) = rest.split_first()?;
                (called(first)?, rest)
            }
        };
        Some(Self { tool, arguments: arguments.to_vec() })
    }

    pub(super) fn run(&self) -> ExitCode {
        let result = match self.arguments.iter().any(|word| word == "--version") {
            true => print(&format!("{KAFKA_VERSION}\n")),
            false => (self.tool.run)(self),
        };
        failure::exit(result.map_err(|failure| match failure.kind {
            // Kafka's tools use exit code 1 for all errors.
            FailureKind::Usage => Failure { kind: FailureKind::Failed, ..failure },
            FailureKind::Failed
            | FailureKind::Unhealthy
            | FailureKind::UnhealthyApplication
            | FailureKind::Closed => failure,
        }))
    }

    fn usage_error(&self, command: &Command, error: &clap::Error) -> Failure {
        let Tool { name, native, .. } = self.tool;
        let hint = format!("see barnabas {native} --help for the native command");
        let precedes_subcommand = |option: &str| {
            let mut longs = command.get_arguments().filter_map(|known| known.get_long());
            command.has_subcommands() && longs.any(|long| option.strip_prefix("--") == Some(long))
        };
        let message = match (error.kind(), error.get(ContextKind::InvalidArg)) {
            (ErrorKind::UnknownArgument, Some(argument))
                if precedes_subcommand(&argument.to_string()) =>
            {
                format!("{argument} must come before the subcommand, directly after {name}")
            }
            (ErrorKind::UnknownArgument, Some(argument))
                if ZOOKEEPER_OPTIONS.contains(&&*argument.to_string()) =>
            {
                format!(
                    "{name} does not support {argument}, because Barnabas has no ZooKeeper; use \
                     --bootstrap-server HOST:PORT with the address of a broker"
                )
            }
            (ErrorKind::UnknownArgument, Some(argument))
                if argument.to_string().starts_with('-') =>
            {
                format!("{name} does not support {argument} in Barnabas; {hint}")
            }
            // Do not print the argument, because it may be part of a password.
            (ErrorKind::UnknownArgument, _) => {
                format!(
                    "{name} takes no positional arguments (quote values that contain spaces); {hint}"
                )
            }
            _ => {
                let text = error.to_string();
                let summary = text.split("\n\n").next().unwrap_or_default();
                let summary = summary.strip_prefix("error: ").unwrap_or(summary);
                let summary = summary.split_whitespace().collect::<Vec<_>>().join(" ");
                format!("{summary}; {hint}")
            }
        };
        Failure::new(message)
    }
}

impl std::fmt::Debug for ToolCall {
    /// Omits the arguments, which may contain passwords.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ToolCall").field("tool", &self.tool.name).finish_non_exhaustive()
    }
}

fn parse_and_run<O: ToolOptions>(call: &ToolCall) -> Result<(), Failure> {
    let command = O::command();
    let arguments = call.arguments.iter().map(|word| with_two_dashes(&command, word));
    let arguments = O::prepare(arguments.collect());
    let words = [OsString::from(call.tool.name)].into_iter().chain(arguments);
    match O::try_parse_from(words) {
        Ok(options) => options.run(),
        Err(error) if error.use_stderr() => Err(call.usage_error(&command, &error)),
        // The user passed `--help`.
        Err(help) => print(&help.to_string()),
    }
}

/// Converts `-topic` to `--topic`, because the parser of most of Kafka's tools accepts both.
fn with_two_dashes(command: &Command, word: &OsString) -> OsString {
    let Some(option) = word.to_str().and_then(|text| text.strip_prefix('-')) else {
        return word.clone();
    };
    let name = option.split_once('=').map_or(option, |(name, _)| name);
    let is_long = command.get_arguments().any(|known| {
        known.get_long() == Some(name)
            || known.get_all_aliases().is_some_and(|aliases| aliases.contains(&name))
    });
    if is_long { format!("--{option}").into() } else { word.clone() }
}

/// Writes lines in which the caller has escaped the names. Only the CSV of `--export` has exact names, because it is read
/// back, so a terminal needs further escaping.
fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout();
    let text = if out.is_terminal() { escape_lines(text) } else { text.to_owned() };
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}

/// Strips the `subject: ` prefix from an error message, to match the output of Kafka's tools.
fn without_subject(error: ClusterError, subject: &str) -> ClusterError {
    match error {
        ClusterError::Rejected { code, message: Some(message) } => {
            let rest = message.strip_prefix(subject).and_then(|rest| rest.strip_prefix(": "));
            ClusterError::Rejected { code, message: Some(rest.unwrap_or(&message).to_owned()) }
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn called(line: &str) -> Option<(&'static str, usize)> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        ToolCall::of(&words).map(|call| (call.tool.name, call.arguments.len()))
    }

    #[test]
    fn recognizes_tool_by_program_name_or_first_argument() {
        assert_eq!(called("/opt/kafka/bin/kafka-topics.sh --list"), Some(("kafka-topics", 1)));
        assert_eq!(called("kafka-topics --list -x"), Some(("kafka-topics", 2)));
        assert_eq!(called("barnabas kafka-topics --list"), Some(("kafka-topics", 1)));
        assert_eq!(called("barnabas topic list"), None);
        assert_eq!(called("barnabas server kafka-topics"), None);
        assert_eq!(called("barnabas"), None);
    }

    #[test]
    fn unsupported_option_points_to_native_command() {
        let words = ["kafka-topics", "--list", "--bootstrap-server", "x", "--rack", "y"];
        let call = ToolCall::of(&words.map(OsString::from)).unwrap();
        let summary = parse_and_run::<topics::Topics>(&call).unwrap_err().message;
        assert_eq!(
            summary,
            "kafka-topics does not support --rack in Barnabas; see barnabas topic --help for \
             the native command"
        );
        let call = ToolCall::of(&["kafka-topics", "--list"].map(OsString::from)).unwrap();
        let summary = parse_and_run::<topics::Topics>(&call).unwrap_err().message;
        assert!(summary.contains("--bootstrap-server") && !summary.contains('\n'), "{summary}");
    }

    #[test]
    fn misplaced_option_names_its_place() {
        let words = ["kafka-metadata-quorum", "describe", "--status", "--bootstrap-server", "x"];
        let call = ToolCall::of(&words.map(OsString::from)).unwrap();
        let summary = parse_and_run::<metadata_quorum::MetadataQuorum>(&call).unwrap_err().message;
        assert!(summary.starts_with("--bootstrap-server must come before"), "{summary}");
    }

    #[test]
    fn clap_definitions_are_valid() {
        acls::Acls::command().debug_assert();
        api_versions::ApiVersions::command().debug_assert();
        cluster::ClusterTool::command().debug_assert();
        configs::Configs::command().debug_assert();
        console_consumer::ConsoleConsumer::command().debug_assert();
        console_producer::ConsoleProducer::command().debug_assert();
        cub::Cub::command().debug_assert();
        get_offsets::GetOffsets::command().debug_assert();
        groups::Groups::command().debug_assert();
        metadata_quorum::MetadataQuorum::command().debug_assert();
        storage::Storage::command().debug_assert();
        topics::Topics::command().debug_assert();
    }
}
