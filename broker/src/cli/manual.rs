//! Generates shell completions and man pages from the definitions behind `--help`.

use std::fs;
use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::{Args, CommandFactory as _};
use clap_complete::Shell;

use super::Cli;
use super::failure::Failure;

const COMPLETIONS_EXAMPLES: &str = "Examples:\n  source <(barnabas completions bash)\n      Enable completions in this shell. \
     Add the line to ~/.bashrc to make it permanent.\n  barnabas completions fish > \
     ~/.config/fish/completions/barnabas.fish\n  barnabas completions zsh > \
     \"${fpath[1]}/_barnabas\"";

const MAN_EXAMPLES: &str = "\
Example:
  barnabas man ~/.local/share/man/man1 && man barnabas-topic-create";

#[derive(Debug, Args)]
#[command(after_help = COMPLETIONS_EXAMPLES)]
pub(super) struct CompletionsArgs {
    /// The shell to generate completions for.
    shell: Shell,
}

#[derive(Debug, Args)]
#[command(after_help = MAN_EXAMPLES)]
pub(super) struct ManArgs {
    /// Output directory, which is created if necessary.
    directory: PathBuf,
}

impl CompletionsArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        // Buffer the script, because `clap_complete` panics on a closed pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut Cli::command(), "barnabas", &mut script);
        Ok(io::stdout().write_all(&script)?)
    }
}

impl ManArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let path = self.directory.display();
        let written = fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(Cli::command(), &self.directory));
        written.map_err(|error| Failure::new(format!("cannot write to {path}: {error}")))
    }
}
