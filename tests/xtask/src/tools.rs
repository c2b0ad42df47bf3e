//! The checks that other programs perform: the simulation, cargo-deny, cargo-fuzz and cargo-mutants.

use std::ffi::OsString;
use std::path::Path;
use std::{env, fs};

use crate::shell::{Result, Shell, root, target};

/// Runs the simulation, on a copy of the sources with the injected defects and the counters if `arguments` need them.
pub(crate) fn simulate(shell: &Shell, arguments: &[&str]) -> Result {
    let needs_hooks =
        |it: &&str| matches!(*it, "defects" | "--all-branches") || it.starts_with("--defect");
    let mut cargo = shell.cargo("run --profile simulation --package simulation");
    if arguments.iter().any(needs_hooks) {
        let hooks = target().join("hooks");
        let source = hooks.join("source");
        shell
            .run(shell.cargo("run --quiet --locked --package simulation-hooks --").arg(&source))?;
        // The copy has additional dependencies between its crates, so its lock file changes.
        cargo.arg("--manifest-path").arg(source.join("Cargo.toml")).arg("--target-dir").arg(hooks);
    } else {
        cargo.arg("--locked");
    }
    shell.run(cargo.arg("--").args(arguments))
}

/// Runs the unit tests of a crate against a sample of its mutants.
pub(crate) fn mutants(shell: &Shell, arguments: &[&str]) -> Result {
    let path = install(shell, "cargo-mutants", "27.1.0", &[])?;
    shell.run(shell.script("tests/mutants").args(arguments).env("PATH", path))
}

/// Runs the named checks of `deny.toml`.
pub(crate) fn deny(shell: &Shell, checks: &[&str]) -> Result {
    shell.stage(&format!("dependencies: {}", checks.join(", ")));
    let path = install(shell, "cargo-deny", "0.19.0", &["--no-default-features"])?;
    shell
        .run(shell.command("cargo-deny").args(["--locked", "check"]).args(checks).env("PATH", path))
}

/// Runs each target of `tests/fuzz` for a minute. The unit tests run similar inputs from fixed seeds.
pub(crate) fn fuzz(shell: &Shell) -> Result {
    let path = install(shell, "cargo-fuzz", "0.13.2", &[])?;
    let cargo_fuzz = |arguments: &str| {
        let mut command = shell.cargo(&format!("fuzz {arguments}"));
        command.current_dir(root().join("tests")).env("PATH", &path);
        command.env("CARGO_TARGET_DIR", target().join("fuzz"));
        command
    };
    for name in shell.read(&mut cargo_fuzz("list"))?.lines() {
        shell.stage(&format!("fuzzing {name}"));
        let corpus = target().join("fuzz/corpus").join(name);
        fs::create_dir_all(&corpus)
            .map_err(|error| format!("Cannot create {}: {error}.", corpus.display()))?;
        // The targets look for panics and excessive allocations in safe Rust, which needs no sanitizer.
        let mut command = cargo_fuzz(&format!("run --sanitizer none {name}"));
        let limits =
            ["-max_total_time=60", "-rss_limit_mb=1024", "-verbosity=0", "-print_final_stats=1"];
        shell.run(command.arg(corpus).arg("--").args(limits))?;
    }
    Ok(())
}

/// Installs a Cargo tool into `target/tools`, and returns a `PATH` that contains it.
///
/// The tool comes from conda-forge if micromamba is installed, and otherwise from source, which takes minutes.
fn install(shell: &Shell, name: &str, version: &str, options: &[&str]) -> Result<OsString> {
    let prefix = target().join("tools").join(name);
    if !prefix.join("bin").join(name).exists() {
        let mut micromamba = shell.command("micromamba");
        micromamba.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        micromamba.arg(&prefix).arg(format!("{name}={version}"));
        if !micromamba.output().is_ok_and(|output| output.status.success()) {
            let _ = fs::remove_dir_all(&prefix);
            build(shell, &prefix, &[&[name, "--version", version], options].concat())?;
        }
    }
    let inherited = env::var_os("PATH").unwrap_or_default();
    let directories = std::iter::once(prefix.join("bin")).chain(env::split_paths(&inherited));
    env::join_paths(directories).map_err(|error| format!("Cannot add {name} to PATH: {error}."))
}

fn build(shell: &Shell, prefix: &Path, arguments: &[&str]) -> Result {
    let mut cargo = shell.cargo("install --quiet --locked --root");
    cargo.arg(prefix).args(arguments).env("CARGO_TARGET_DIR", prefix.join("build"));
    for (setting, value) in [("LTO", "off"), ("OPT_LEVEL", "1"), ("CODEGEN_UNITS", "16")] {
        cargo.env(format!("CARGO_PROFILE_RELEASE_{setting}"), value);
    }
    shell.run(&mut cargo)?;
    let _ = fs::remove_dir_all(prefix.join("build"));
    Ok(())
}
