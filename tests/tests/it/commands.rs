//! The commands that work on a cluster, as people type them: Barnabas and Apache Kafka give them the same answers.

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

/// Runs `barnabas` on the cluster behind an address. Nobody is there to be asked.
pub(crate) fn ask(bootstrap: &str, words: &str) -> Answer {
    let mut command = Command::new(barnabas_binary());
    output_of(command.args(words.split_whitespace()).args(["-b", bootstrap]), "")
}

/// Repeats a question until the answer has this in it: not every broker has heard at once of a change, or of a new
/// member.
pub(crate) fn ask_until(bootstrap: &str, words: &str, text: &str) -> String {
    wait_until(&format!("{text} in the output of {words}"), || {
        Some(ask(bootstrap, words).stdout).filter(|said| said.contains(text))
    })
}

/// What was typed, and all that came of it.
pub(crate) fn note(transcript: &mut String, bootstrap: &str, words: &str) {
    let Answer { stdout, stderr, success } = ask(bootstrap, words);
    let ended = if success { "" } else { "failed\n" };
    *transcript += &format!("$ {words}\n{stdout}{stderr}{ended}");
}
