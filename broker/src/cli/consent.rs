//! Whether to go on where something is lost: a person is asked, a program has to say so beforehand.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use clap::Args;

use super::failure::Failure;
use super::session::{OutputArgs, Shown};

#[derive(Debug, Args)]
pub(super) struct ConsentArgs {
    /// Do it without asking.
    #[arg(short, long)]
    yes: bool,
    /// Only show what would happen.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
}

impl ConsentArgs {
    /// Shows what is going to happen where nothing can be lost by it, and says whether to do it.
    pub(super) fn tell(&self, plan: &impl Shown, output: &OutputArgs) -> Result<bool, Failure> {
        output.show(plan)?;
        Ok(!self.dry_run)
    }

    /// Shows what is going to happen, and says whether to do it. `question` names the loss, as in "Delete them?".
    ///
    /// # Errors
    /// The answer is no, or nobody is there to be asked: then nothing is shown either.
    pub(super) fn ask(
        &self,
        plan: &impl Shown,
        output: &OutputArgs,
        question: &str,
    ) -> Result<bool, Failure> {
        let is_decided = self.yes || self.dry_run;
        let is_anybody_here = io::stdin().is_terminal() && io::stderr().is_terminal();
        if !(is_decided || is_anybody_here) {
            return Err(Failure::usage(
                "confirmation required, but stdin or stderr is not a terminal; pass --yes to \
                 proceed, or --dry-run to preview the changes",
            ));
        }
        output.show(plan)?;
        if is_decided {
            return Ok(self.yes);
        }
        write!(io::stderr(), "{question} [y/N] ")?;
        let mut answer = String::new();
        io::stdin().lock().read_line(&mut answer)?;
        match answer.trim() {
            "y" | "Y" | "yes" => Ok(true),
            _ => Err(Failure::new("cancelled; nothing was changed")),
        }
    }
}
