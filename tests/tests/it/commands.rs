//! The CLI commands that operate on a cluster. Most tests require the same output against Barnabas and Apache Kafka.

mod access;
mod apply;
mod client;
mod cluster;
mod config;
mod connecting;
mod conventions;
mod debug_bundle;
mod doctor;
mod group;
mod kafka_tools;
mod mirror;
mod operations;
mod produce_input;
pub(crate) mod records;
mod subscriptions;
mod system;
mod text_files;
mod topic;
mod workers;

use std::process::Command;

use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::tool::{ToolOutput, output_of};

pub(crate) use self::doctor::findings::Doctor;

/// Runs `barnabas` with `args` against a cluster, without a terminal for confirmations.
pub(crate) fn run_cli(bootstrap: &str, args: &str) -> ToolOutput {
    let mut command = Command::new(barnabas_binary());
    output_of(command.args(args.split_whitespace()).args(["-b", bootstrap]), "")
}

/// Repeats a command until its output contains `text`, because brokers apply changes asynchronously.
pub(crate) fn run_cli_until(bootstrap: &str, args: &str, text: &str) -> String {
    wait_until(&format!("{text} in the output of {args}"), || {
        Some(run_cli(bootstrap, args).stdout).filter(|output| output.contains(text))
    })
}

/// Removes the time lag from tables and JSON, and the cause next to it, because they vary and Kafka does not report them.
fn without_time_lag(output: &str) -> String {
    let mut kept = String::new();
    let mut column = None;
    for line in output.split_inclusive('\n').filter(|line| !line.contains("  \"time_lag_ms\"")) {
        column = line.find("TIME LAG").map(|start| (start, line.find("MEMBER"))).or(column);
        match column.filter(|(start, _)| *start < line.len()) {
            Some((start, Some(end))) => kept.extend([&line[..start], &line[end..]]),
            Some((start, None)) => kept.extend([line[..start].trim_end(), "\n"]),
            None => kept += line,
        }
    }
    kept
}

/// Runs a command and appends it, its output and its status to `transcript`.
pub(crate) fn record_cli(transcript: &mut String, bootstrap: &str, args: &str) {
    let ToolOutput { stdout, stderr, success } = run_cli(bootstrap, args);
    let stdout = without_time_lag(&stdout);
    let status = if success { "" } else { "failed\n" };
    *transcript += &format!("$ {args}\n{stdout}{stderr}{status}");
}
