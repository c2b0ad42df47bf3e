//! Reads a password from a file, stdin or a prompt. It is never an argument, because other users can read those.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::Args;

use crate::cli::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct PasswordArgs {
    /// Read the password from the first line of this file [default: prompt, or the first line of stdin].
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

impl PasswordArgs {
    pub(super) fn read(&self, user: &str) -> Result<String, Failure> {
        let password = match &self.password_file {
            Some(file) => {
                let text = std::fs::read_to_string(file).map_err(|error| {
                    Failure::new(format!("cannot read {}: {error}", file.display()))
                })?;
                text.lines().next().unwrap_or_default().to_owned()
            }
            None if io::stdin().is_terminal() => prompt_twice(user)?,
            None => line()?,
        };
        if password.is_empty() {
            return Err(Failure::usage("the password must not be empty; nothing was changed"));
        }
        Ok(password)
    }
}

fn line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    line.truncate(line.trim_end_matches(['\r', '\n']).len());
    Ok(line)
}

fn prompt_twice(user: &str) -> Result<String, Failure> {
    let _hidden = EchoGuard::new()?;
    let prompt = |label: &str| {
        write!(io::stderr(), "{label}: ")?;
        let input = line();
        // With echo off, the terminal did not print the newline either.
        writeln!(io::stderr())?;
        input
    };
    let password = prompt(&format!("Password for {user}"))?;
    if prompt("Repeat the password")? != password {
        return Err(Failure::new("the passwords do not match; nothing was changed"));
    }
    Ok(password)
}

/// Disables terminal echo until it is dropped.
struct EchoGuard;

impl EchoGuard {
    fn new() -> Result<Self, Failure> {
        let is_hidden = stty("-echo").is_ok_and(|status| status.success());
        let message = "cannot hide the password because stty is unavailable; pass it on stdin or with --password-file";
        if is_hidden { Ok(Self) } else { Err(Failure::new(message)) }
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        // There is no way to recover if this fails, and the user will notice.
        let _ = stty("echo");
    }
}

fn stty(setting: &str) -> io::Result<std::process::ExitStatus> {
    Command::new("stty").arg(setting).stdin(Stdio::inherit()).stderr(Stdio::null()).status()
}
