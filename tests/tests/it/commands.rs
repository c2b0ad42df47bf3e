//! The CLI commands that operate on a cluster. Most tests require the same output against Barnabas and Apache Kafka.

mod access;
mod cluster;
mod config;
mod doctor;
mod group;
mod kafka_tools;
pub(crate) mod records;
mod system;
mod topic;
mod workers;

use std::process::Command;

use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::tool::{Answer, output_of};

/// Runs `barnabas` with `args` against a cluster, without a terminal for confirmations.
pub(crate) fn ask(bootstrap: &str, words: &str) -> Answer {
    let mut command = Command::new(barnabas_binary());
    output_of(command.args(words.split_whitespace()).args(["-b", bootstrap]), "")
}

/// Repeats a command until its output contains `text`, because brokers apply changes asynchronously.
pub(crate) fn ask_until(bootstrap: &str, words: &str, text: &str) -> String {
    wait_until(&format!("{text} in the output of {words}"), || {
        Some(ask(bootstrap, words).stdout).filter(|said| said.contains(text))
    })
}

/// Runs a command and appends it, its output and its status to `transcript`.
pub(crate) fn note(transcript: &mut String, bootstrap: &str, words: &str) {
    let Answer { stdout, stderr, success } = ask(bootstrap, words);
    let ended = if success { "" } else { "failed\n" };
    *transcript += &format!("$ {words}\n{stdout}{stderr}{ended}");
}
