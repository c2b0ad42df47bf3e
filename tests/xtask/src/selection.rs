//! Selects tests by name, and leaves out those whose prerequisites this machine lacks.

use std::process::Command;

use crate::shell::{Result, Shell};

/// Returns a `cargo test` command for some test binaries, without the arguments of the binaries.
pub(crate) type CargoTest<'a> = &'a dyn Fn() -> Command;

/// Returns the names of the tests. `arguments` are those of a test binary, such as `--ignored`.
pub(crate) fn list(shell: &Shell, cargo: CargoTest<'_>, arguments: &[&str]) -> Result<Vec<String>> {
    let listing = shell.read(cargo().args(["--", "--list"]).args(arguments))?;
    Ok(listing.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

/// Returns a command that runs those of the tests in `names` that contain `filter`, even if they are ignored.
///
/// Prints the tests that this machine cannot run. They are an error if `CI` is `true`.
pub(crate) fn command(
    shell: &Shell,
    cargo: CargoTest<'_>,
    mut names: Vec<String>,
    filter: Option<&str>,
) -> Result<Command> {
    let filter = filter.unwrap_or_default();
    names.retain(|name| name.contains(filter));
    if names.is_empty() {
        return Err(no_match(filter));
    }
    let unmet = unmet_needs(shell, cargo, &names)?;
    if !unmet.is_empty() {
        shell.print(format!("\nThese tests cannot run here:\n{unmet}\n").as_bytes());
        shell.report().leave_out(unmet.lines().count());
        if std::env::var_os("CI").is_some_and(|value| value == "true") {
            return Err(
                "CI must run every test. Install the prerequisites listed above.".to_owned()
            );
        }
        names.retain(|name| !unmet.lines().any(|line| line.split(' ').next() == Some(name)));
        if names.is_empty() {
            return Err(
                "No selected test can run. Install the prerequisites listed above.".to_owned()
            );
        }
    }
    let mut command = cargo();
    command.args(["--no-fail-fast", "--", "--include-ignored", "--exact"]).args(names);
    Ok(command)
}

/// Returns the error for a filter that selects no test.
pub(crate) fn no_match(filter: &str) -> String {
    format!("No test of this suite matches '{filter}'. `./test help` lists the others.")
}

/// Returns a line with the name and the needs of each test that cannot run here.
fn unmet_needs(shell: &Shell, cargo: CargoTest<'_>, names: &[String]) -> Result<String> {
    let mut ignored = list(shell, cargo, &["--ignored"])?;
    ignored.retain(|name| names.contains(name));
    if ignored.is_empty() {
        return Ok(String::new());
    }
    // A test binary prints the reason for ignoring a test only in a run, not in a list.
    let run = shell.read(cargo().args(["--", "--exact"]).args(ignored))?;
    let reasons =
        run.lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... ignored,"));
    let reasons = reasons.map(|(name, reason)| format!("{name}{reason}"));
    // The script prints what it installs.
    shell.read(shell.script("tests/needs").arg("unmet").args(reasons).stderr(std::io::stderr()))
}
