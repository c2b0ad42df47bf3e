//! Confirms destructive operations, with a prompt on a terminal or with `--yes` in scripts.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use clap::Args;

use super::failure::Failure;
use super::session::{OutputArgs, Printable};
use super::style::{escape_cell, print_dry_run};

#[derive(Debug, Args)]
pub(super) struct ConfirmArgs {
    /// Do not prompt for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Show the planned changes without applying them.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
}

impl ConfirmArgs {
    /// Returns whether `--yes` was given.
    pub(super) fn is_confirmed(&self) -> bool {
        self.yes
    }

    /// Returns whether `--dry-run` was given.
    pub(super) fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// Returns whether [`Self::confirm`] fails because it cannot ask.
    pub(super) fn cannot_ask(&self) -> bool {
        !(self.yes || self.dry_run || (io::stdin().is_terminal() && io::stderr().is_terminal()))
    }

    /// Prints a harmless plan without prompting, and returns whether to apply it.
    pub(super) fn announce(
        &self,
        plan: &impl Printable,
        output: &OutputArgs,
    ) -> Result<bool, Failure> {
        output.show(plan)?;
        if self.dry_run {
            print_dry_run();
        }
        Ok(!self.dry_run)
    }

    /// Prints a destructive plan and returns whether to apply it. `prompt` names the loss, as in "Delete them?".
    ///
    /// # Errors
    /// The user declines, or there is no terminal to prompt on, in which case nothing is printed.
    pub(super) fn confirm(
        &self,
        plan: &impl Printable,
        output: &OutputArgs,
        prompt: &str,
    ) -> Result<bool, Failure> {
        if !self.cannot_ask() && !self.announce(plan, output)? {
            return Ok(false);
        }
        self.ask(prompt).map(|()| true)
    }

    /// Prompts for a change whose effect the caller has printed, unless `--yes` was given.
    ///
    /// # Errors
    /// The user declines, or there is no terminal to prompt on.
    pub(super) fn ask(&self, prompt: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if self.cannot_ask() {
            return Err(Failure::usage(
                "confirmation required, but stdin or stderr is not a terminal; pass --yes to \
                 proceed, or --dry-run to preview the changes",
            ));
        }
        write!(io::stderr(), "{} [y/N] ", escape_cell(prompt))?;
        let mut reply = String::new();
        io::stdin().lock().read_line(&mut reply)?;
        match reply.trim() {
            "y" | "Y" | "yes" => Ok(()),
            _ => Err(Failure::new("cancelled; nothing was changed")),
        }
    }
}
