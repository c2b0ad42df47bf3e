//! Dispatches the commands that run to completion, as opposed to starting a node.

use std::process::ExitCode;

use super::output::print_stderr_lines;
use super::storage::StorageCommand;
use super::{Command, failure, style};

/// A parsed command and the process's environment, which commands that load a node's config need.
#[derive(Debug)]
pub struct CliCommand {
    pub(super) command: Command,
    pub(super) environment: Vec<(String, String)>,
}

impl CliCommand {
    /// Runs the command and prints any error to stderr.
    pub fn run(self) -> ExitCode {
        let Self { command, environment } = self;
        if !matches!(command, Command::KafkaTool(_)) {
            style::enable();
        }
        match command {
            // Unreachable: `server` is parsed into `Invocation::Serve`.
            Command::Server(_) => ExitCode::FAILURE,
            Command::Health(check) => {
                print_result(check.run().map(|()| String::new()).map_err(|error| error.to_string()))
            }
            Command::Dev(command) => failure::exit(command.run()),
            Command::Topic(command) => failure::exit(command.run()),
            Command::Group(command) => failure::exit(command.run()),
            Command::Config(command) => failure::exit(command.run(environment)),
            Command::Produce(command) => failure::exit(command.run()),
            Command::Consume(command) => failure::exit(command.run()),
            Command::Schema(command) => failure::exit(command.run()),
            Command::Schedule(command) => failure::exit(command.run()),
            Command::Bench(command) => failure::exit(command.run()),
            Command::Completions(command) => failure::exit(command.run()),
            Command::Man(command) => failure::exit(command.run()),
            Command::KafkaTool(call) => call.run(),
            Command::Doctor(command) => failure::exit(command.run(environment)),
            Command::DebugBundle(command) => failure::exit(command.run()),
            Command::Certificate(certificate) => print_result(certificate.run()),
            Command::Cluster(command) => command.run(),
            Command::Mirror(command) => failure::exit(command.run()),
            Command::Restore(command) => failure::exit(command.run()),
            Command::Apply(command) => failure::exit(command.run()),
            Command::Export(command) => failure::exit(command.run()),
            Command::Acl(command) => command.run(),
            Command::User(command) => failure::exit(command.run()),
            Command::Feature(command) => failure::exit(command.run()),
            Command::Token(command) => failure::exit(command.run()),
            Command::Client(command) => failure::exit(command.run()),
            Command::ClientMetrics(command) => failure::exit(command.run()),
            Command::Quota(command) => failure::exit(command.run()),
            Command::Txn(command) => failure::exit(command.run()),
            Command::Profile(command) => failure::exit(command.run()),
            Command::Storage(StorageCommand::Dump(dump)) => dump.run(),
            Command::Storage(StorageCommand::Verify(verify)) => verify.run(),
            Command::Storage(StorageCommand::Info(info)) => info.run(),
            Command::Storage(StorageCommand::Repair(repair)) => repair.run(),
            Command::Storage(StorageCommand::Import(import)) => {
                print_result(import.into_import(environment).run())
            }
            Command::Storage(StorageCommand::OnlyVoter(command)) => {
                failure::exit(command.run(environment))
            }
        }
    }
}

#[allow(clippy::print_stdout, reason = "this is the command's output")]
fn print_result(result: Result<String, impl ToString>) -> ExitCode {
    match result {
        Ok(text) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            print_stderr_lines(&error.to_string());
            ExitCode::FAILURE
        }
    }
}
