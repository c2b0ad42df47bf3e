//! Reads a new password from a file, stdin or a prompt. It is never an argument, because other users can read those.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use clap::Args;
use node_common::bounded_file;

use crate::cli::failure::Failure;
use crate::cli::prompt::HiddenInput;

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
                let text = bounded_file::read_utf8_argument(file, bounded_file::BYTES_MAX);
                let text = text.map_err(|error| {
                    Failure::new(format!("cannot read {}: {error}", file.display()))
                })?;
                text.lines().next().unwrap_or_default().to_owned()
            }
            None if io::stdin().is_terminal() => prompt_twice(user)?,
            None => bounded_file::read_first_line(io::stdin()).map_err(|error| {
                Failure::new(format!("cannot read the password from stdin: {error}"))
            })?,
        };
        if password.is_empty() {
            return Err(Failure::usage("the password must not be empty; nothing was changed"));
        }
        Ok(password)
    }
}

fn prompt_twice(user: &str) -> Result<String, Failure> {
    let mut input = HiddenInput::open().map_err(|error| {
        Failure::new(format!(
            "cannot prompt for the password: {error}; pass it on stdin or with --password-file"
        ))
    })?;
    let password = input.read(&format!("New password for {user}"))?;
    if input.read("Repeat the password")? != password {
        return Err(Failure::new("the passwords do not match; nothing was changed"));
    }
    Ok(password)
}
