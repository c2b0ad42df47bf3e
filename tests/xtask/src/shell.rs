//! Runs commands in the repository root, in the foreground or beside other work.

use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::{env, thread};

use crate::report::Report;

/// The result of a step. The error is a sentence for the user.
pub(crate) type Result<T = ()> = std::result::Result<T, String>;

/// The tests' librdkafka ignores Cargo's profile and is built by make with `-O2 -g`, which takes five times as long.
const MAKE_FLAGS: &str = r"--eval=CFLAGS+=-O0\ -g0 --eval=CXXFLAGS+=-O0\ -g0";

/// Returns the root of the repository.
pub(crate) fn root() -> PathBuf {
    // Cargo does not compile this program again in a copy of the repository, so `env!` would name the original.
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    package.ancestors().nth(2).unwrap_or(Path::new(".")).to_owned()
}

/// Returns Cargo's target directory.
pub(crate) fn target() -> PathBuf {
    root().join(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Runs commands and adds the results of their tests to a [`Report`].
pub(crate) struct Shell {
    report: Arc<Report>,
    /// The output of a background job, which is printed when the job has ended.
    held_output: Option<Mutex<Vec<u8>>>,
}

impl Shell {
    pub(crate) fn new() -> Self {
        Self { report: Arc::new(Report::new()), held_output: None }
    }

    pub(crate) fn report(&self) -> &Report {
        &self.report
    }

    /// Prints the heading of the next commands.
    pub(crate) fn stage(&self, name: &str) {
        self.print(format!("\n=== {name} (at {} s)\n", self.report.seconds()).as_bytes());
    }

    pub(crate) fn print(&self, text: &[u8]) {
        match self.held_output.as_ref().and_then(|output| output.lock().ok()) {
            Some(mut output) => output.extend(text),
            // A closed pipe, as in `./test | head`, is not a failure of the tests.
            None => drop(io::stdout().write_all(text)),
        }
    }

    /// Returns a command with the environment of the tests. In a background job, it has the lowest priority.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command;
        if self.held_output.is_some() {
            command = Command::new("nice");
            command.args(["-n", "19"]).arg(program);
        } else {
            command = Command::new(program);
        }
        // `cargo run` sets these variables for this program. Build scripts that watch them would run again.
        let is_own =
            |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        for (name, _) in env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_own)) {
            command.env_remove(name);
        }
        // The tests must not use the developer's selected CLI profile or credentials.
        command.env("BARNABAS_PROFILE", "").env("BARNABAS_USER", "");
        command.env("GNUMAKEFLAGS", MAKE_FLAGS).current_dir(root()).stdin(Stdio::null());
        command
    }

    /// Returns a Cargo command with the given arguments, which are separated by spaces.
    pub(crate) fn cargo(&self, arguments: &str) -> Command {
        let mut command = self.command("cargo");
        command.args(arguments.split_whitespace());
        command
    }

    /// Returns a command for a script, given its path in the repository.
    pub(crate) fn script(&self, path: &str) -> Command {
        self.command(root().join(path))
    }

    /// Runs a command and prints its output.
    pub(crate) fn run(&self, command: &mut Command) -> Result {
        let status = self.relay_output(command);
        check(command, status)
    }

    fn relay_output(&self, command: &mut Command) -> io::Result<ExitStatus> {
        let (reader, writer) = io::pipe()?;
        // In the foreground, Cargo needs the terminal for its progress bar.
        if self.held_output.is_some() {
            command.stderr(writer.try_clone()?);
        }
        let mut child = command.stdout(writer).spawn()?;
        // The output ends only when `command` has released its ends of the pipe.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut reader = BufReader::new(reader);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line)? > 0 {
            self.report.observe(&String::from_utf8_lossy(&line));
            self.print(&line);
            line.clear();
        }
        child.wait()
    }

    /// Runs a command and returns its standard output. Its other output is printed only if it fails.
    pub(crate) fn read(&self, command: &mut Command) -> Result<String> {
        let output = command.output();
        if let Some(failed) = output.as_ref().ok().filter(|output| !output.status.success()) {
            self.print(&failed.stderr);
        }
        let text =
            output.as_ref().map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
        let text = text.unwrap_or_default();
        check(command, output.map(|output| output.status)).map(|()| text)
    }

    /// Runs `background` at the lowest priority while `foreground` runs, and prints its output afterwards. Both run to
    /// their end, even if one of them fails.
    pub(crate) fn beside(
        &self,
        background: impl FnOnce(&Self) -> Result + Send,
        foreground: impl FnOnce() -> Result,
    ) -> Result {
        let job = Self { report: self.report.clone(), held_output: Some(Mutex::default()) };
        let (first, second) = thread::scope(|scope| {
            let running = scope.spawn(|| background(&job));
            (foreground(), running.join())
        });
        let output = job.held_output.and_then(|output| output.into_inner().ok());
        self.print(&output.unwrap_or_default());
        first.and(second.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }
}

/// Returns an error that names the command, unless it has succeeded.
fn check(command: &Command, status: io::Result<ExitStatus>) -> Result {
    // The remaining arguments can be the names of thousands of tests.
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let words = words.map(OsStr::to_string_lossy).take_while(|word| word != "--");
    let line = words.collect::<Vec<_>>().join(" ");
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("`{line}` failed ({status}).")),
        Err(error) => Err(format!("Cannot run `{line}`: {error}.")),
    }
}
