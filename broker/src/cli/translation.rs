//! Translates the command lines of rpk and kcat into Barnabas commands.
//!
//! A line is translated only if it is not a valid Barnabas command, so a translation cannot change the meaning of one.
//! If the equivalent is ambiguous or has a different effect, the result is advice instead of a command.

mod kcat;
mod rpk;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal as _};

use clap::Command;
use node_common::shell;

use super::output::print_stderr;

/// The connection flags that take a value. rpk and kcat accept them before the command or the mode.
const CONNECTION_FLAGS: [&str; 17] = [
    "-b",
    "-F",
    "-X",
    "--bootstrap",
    "--bootstrap-server",
    "--brokers",
    "--command-config",
    "--config-opt",
    "--password",
    "--profile",
    "--sasl-mechanism",
    "--sasl-password",
    "--sasl-user",
    "--tls-ca",
    "--tls-cert",
    "--tls-key",
    "--user",
];

/// The flags whose values may be secret.
const SECRET_FLAGS: [&str; 4] = ["-X", "--password", "--sasl-password", "--registry"];

/// The arguments of the equivalent command without the program name, or advice for the user.
pub(super) type Translation = Result<Vec<String>, String>;

/// Translates arguments for the commands of `root`. Returns `None` if no syntax of another tool is recognized.
pub(super) fn translate(root: &Command, arguments: &[String]) -> Option<Translation> {
    let (connection, rest) = split_connection(arguments)?;
    let translation = match rest.first()?.starts_with('-') {
        true => kcat::translate(arguments)?.and_then(|words| rpk::translate(root, &words)),
        false => {
            let rest = rename_kcat_format(rest);
            // After `--`, the connection flags would be operands, and the command would use the default cluster.
            let (command, operands) =
                rest.split_at(rest.iter().position(|word| word == "--").unwrap_or(rest.len()));
            rpk::translate(root, &[command, connection.as_slice(), operands].concat())
        }
    };
    (translation.as_deref() != Ok(arguments)).then_some(translation)
}

/// Returns whether a line that the parser accepts has kcat's `-f FORMAT`. The parser reads it as `--follow` and a
/// topic, but a topic name cannot contain `%`.
pub(super) fn has_kcat_format(arguments: &[String]) -> bool {
    rename_kcat_format(arguments) != arguments
}

fn rename_kcat_format(arguments: &[String]) -> Vec<String> {
    let is_consume = arguments.first().is_some_and(|first| first == "consume");
    let rename = |(index, word): (usize, &String)| {
        let next = arguments.get(index + 1);
        let precedes_format = next.is_some_and(|next| next.contains('%') && !next.starts_with('-'));
        if is_consume && word == "-f" && precedes_format {
            "--format".to_owned()
        } else {
            word.clone()
        }
    };
    arguments.iter().enumerate().map(rename).collect()
}

/// Splits `arguments` into the leading connection flags and the rest. Returns `None` if a value is missing.
///
/// `--user` becomes `--sasl-user`, because after `acl` or `quota` it would select the user that the command changes.
fn split_connection(arguments: &[String]) -> Option<(Vec<String>, &[String])> {
    let (mut connection, mut rest) = (Vec::new(), arguments);
    while let Some(word) = rest.first() {
        let count = match split_flag(word) {
            ("--tls" | "--tls-enabled", None) => 1,
            (flag, Some(_)) if CONNECTION_FLAGS.contains(&flag) => 1,
            (flag, None) if CONNECTION_FLAGS.contains(&flag) => 2,
            _ => break,
        };
        let (option, remaining) = rest.split_at_checked(count)?;
        let renamed = word.strip_prefix("--user").map(|value| format!("--sasl-user{value}"));
        connection.push(renamed.unwrap_or_else(|| word.clone()));
        connection.extend(option.iter().skip(1).cloned());
        rest = remaining;
    }
    Some((connection, rest))
}

/// Splits `--name=VALUE`, `-n=VALUE` or `-nVALUE` into the flag and its value. Other words have no value.
fn split_flag(word: &str) -> (&str, Option<&str>) {
    if word.starts_with("--") {
        return word.split_once('=').map_or((word, None), |(flag, value)| (flag, Some(value)));
    }
    match word.split_at_checked(2) {
        Some((flag, value)) if flag.starts_with('-') && !value.is_empty() => {
            (flag, Some(value.strip_prefix('=').unwrap_or(value)))
        }
        _ => (word, None),
    }
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Shows the translated command on a terminal, so that the user learns it.
pub(super) fn announce(arguments: &[String]) {
    if io::stderr().is_terminal() {
        print_stderr(&format!("running barnabas {}", display(arguments)));
    }
}

/// Formats arguments for a shell, without secrets.
fn display(arguments: &[String]) -> String {
    let mut follows_secret_flag = false;
    let shown = arguments.iter().map(|word| {
        let (flag, value) = split_flag(word);
        let is_secret_flag = SECRET_FLAGS.contains(&flag);
        match std::mem::replace(&mut follows_secret_flag, is_secret_flag && value.is_none()) {
            true => "...".to_owned(),
            false if is_secret_flag && value.is_some() => format!("{flag} ..."),
            false => shell::quote(word),
        }
    });
    shown.collect::<Vec<_>>().join(" ")
}
