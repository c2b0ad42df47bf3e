//! The suites that run the tests of the whole workspace.
//!
//! They share the build of `cargo run --release`, so the product is compiled once. Only the crate that a unit test binary
//! contains is compiled again, which `tests/rustc-wrapper` makes cheap.

use std::ffi::OsString;
use std::process::Command;
use std::{env, thread};

use crate::shell::{Result, Shell, root};
use crate::{selection, tools};

/// The tests of `./test ecosystem` have this module in their path.
pub(crate) const ECOSYSTEM: &str = "ecosystem::";

/// The options of every build. `protobuf-build` has no tests, and as a build dependency it would be compiled again.
const RELEASE: &str =
    "--locked --release --config tests/cargo-config.toml --workspace --exclude protobuf-build";

/// The test binaries of `./test`: the end-to-end tests, those of the command line, and the short simulation.
const END_TO_END: &str = "--test it --test binary --test short";

/// The test binaries of `./test unit`. The benchmarks are tested here and not in `./test`, because they link slowly.
const UNIT: &str = "--lib --bin compare --bin xtask --test compare --test soak";

/// The clients that `tests/clients/run` installs.
const CLIENTS: &str = "aiokafka confluent-kafka franz-go java kafka-go kafka-python kafkajs monitor platformatic-kafka sarama";

/// Injected defects that need few seeds. `./test simulation defects` finds all of them.
const DEFECTS: &str = "AcknowledgesEarly CompletesEarly AssignsBeforeRevocation SkipsReleasedRecord LeaksObjects \
                       DeliversEarly ExpiresBySystemClock MirrorsUncappedOffsets";

/// Runs the end-to-end tests that need only Rust, C and C++ compilers and make.
pub(crate) fn default(shell: &Shell) -> Result {
    build(shell, END_TO_END)?;
    shell.stage("end-to-end tests");
    // These tests spend much of their time waiting for a broker.
    run_isolated(shell, with_test_threads(cargo_test(shell, END_TO_END), 4), None)
}

/// Runs the unit tests that need no other program.
pub(crate) fn unit(shell: &Shell, filter: Option<&str>) -> Result {
    build(shell, UNIT)?;
    shell.stage("unit tests");
    if let Some(filter) = filter
        && selection::list(shell, &|| cargo_test(shell, UNIT), &[filter])?.is_empty()
    {
        return Err(selection::no_match(filter));
    }
    run_isolated(shell, cargo_test(shell, UNIT), filter)
}

/// Runs everything that `./test` and `./test ecosystem` leave out.
pub(crate) fn full(shell: &Shell, filter: Option<&str>) -> Result {
    shell.run(shell.script("tests/needs").args(["install", "full"]))?;
    let targets = format!("{END_TO_END} {UNIT}");
    if filter.is_some() {
        build(shell, &targets)?;
        return shell.run(&mut ignored_tests(shell, &targets, filter)?);
    }
    shell.beside(download, || build(shell, &targets))?;
    let unit_tests = unit(shell, None);
    // The next stage runs the tests that this one has ignored.
    shell.report().reset_not_run();
    // Clippy uses the time in which these tests wait for a broker. It locks the build directory, so it starts only
    // with their last Cargo command.
    let mut tests = ignored_tests(shell, &targets, None)?;
    unit_tests.and(shell.beside(lint, || shell.run(&mut tests)))
}

fn ignored_tests(shell: &Shell, targets: &str, filter: Option<&str>) -> Result<Command> {
    shell.stage("tests that are slow or need other programs");
    let cargo = || with_test_threads(cargo_test(shell, targets), 1);
    let names = selection::list(shell, &cargo, &["--ignored", "--skip", ECOSYSTEM])?;
    selection::command(shell, &cargo, names, filter)
}

/// Checks the formatting, the lints and the policy for dependencies.
pub(crate) fn lint(shell: &Shell) -> Result {
    for component in ["fmt", "clippy"] {
        let version = shell.read(&mut shell.cargo(&format!("{component} --version")));
        version.map_err(|_| {
            format!("`cargo {component}` is missing. Run `rustup component add rustfmt clippy`.")
        })?;
    }
    shell.stage("formatting");
    let formatting = shell.run(&mut shell.cargo("fmt --all --check"));
    shell.stage("Clippy");
    let clippy =
        shell.run(&mut shell.cargo("clippy --locked --release --config tests/cargo-config.toml --workspace --all-targets -- -D warnings"));
    shell.stage("shell, Python and Go");
    let scripts = shell.run(&mut shell.script("tests/lint/run"));
    formatting.and(clippy).and(scripts).and(tools::deny(shell, &["bans", "licenses", "sources"]))
}

/// Runs the slow tests with third-party software, and compares the transcripts with a real Kafka.
pub(crate) fn ecosystem(shell: &Shell, filter: Option<&str>) -> Result {
    shell.run(shell.script("tests/needs").args(["install", "ecosystem"]))?;
    if filter.is_none() {
        shell.beside(download, || documentation(shell).and(injected_defects(shell)))?;
    }
    let targets = "--test it --test soak";
    build(shell, targets)?;
    with_kafka(
        shell,
        targets,
        "check",
        |name| name.contains(ECOSYSTEM) || has_transcript(name),
        filter,
    )
}

/// Records Kafka's responses. A new test has no transcript yet, so only a filter can select it.
pub(crate) fn transcripts(shell: &Shell, filter: Option<&str>) -> Result {
    shell.run(shell.script("tests/needs").args(["install", "Java"]))?;
    build(shell, "--test it")?;
    with_kafka(
        shell,
        "--test it",
        "record",
        |name| filter.is_some() || has_transcript(name),
        filter,
    )
}

/// Counts the instructions per request.
pub(crate) fn instructions(shell: &Shell, arguments: &[&str]) -> Result {
    shell.run(shell.script("tests/needs").args(["install", "Valgrind"]))?;
    shell.stage("instruction counts");
    shell.run(&mut shell.cargo(&format!("build {RELEASE} --bin barnabas --bin instructions")))?;
    shell.run(shell.command(crate::shell::target().join("release/instructions")).args(arguments))
}

/// Lets a test binary run `extra` more tests at once than there are cores, unless `RUST_TEST_THREADS` is set.
pub(crate) fn with_test_threads(mut command: Command, extra: usize) -> Command {
    let threads = thread::available_parallelism().map_or(1, usize::from) + extra;
    let default = || OsString::from(threads.min(16).to_string());
    command.env("RUST_TEST_THREADS", env::var_os("RUST_TEST_THREADS").unwrap_or_else(default));
    command
}

fn cargo_test(shell: &Shell, targets: &str) -> Command {
    let mut cargo = shell.cargo(&format!("test {RELEASE} {targets}"));
    // The variable would replace `tests/rustc-wrapper`.
    cargo.env_remove("RUSTC_WRAPPER");
    cargo
}

/// Builds the broker and the test binaries.
fn build(shell: &Shell, targets: &str) -> Result {
    for program in ["cc", "c++", "make"] {
        let version = shell.read(shell.command(program).arg("--version"));
        version.map_err(|_| {
            format!("`{program}` is missing. Install C and C++ compilers and make.")
        })?;
    }
    shell.stage("build");
    shell.run(&mut shell.cargo("build --locked --release"))?;
    shell.run(cargo_test(shell, targets).arg("--no-run"))
}

/// Runs the tests that are not ignored, with a `PATH` in which they cannot find a program that they do not declare.
fn run_isolated(shell: &Shell, mut cargo: Command, filter: Option<&str>) -> Result {
    let runner = format!("target.'cfg(unix)'.runner=[{:?}]", root().join("tests/isolate"));
    shell.run(cargo.args(["--no-fail-fast", "--config", &runner]).args(filter))
}

/// Runs the selected tests with `BARNABAS_TRANSCRIPTS` set to `mode`, which makes them start a real Kafka.
fn with_kafka(
    shell: &Shell,
    targets: &str,
    mode: &str,
    is_selected: impl Fn(&str) -> bool,
    filter: Option<&str>,
) -> Result {
    shell.stage("tests");
    let cargo = || {
        let mut cargo = with_test_threads(cargo_test(shell, targets), 1);
        cargo.env("BARNABAS_TRANSCRIPTS", mode);
        cargo
    };
    let mut names = selection::list(shell, &cargo, &[])?;
    names.retain(|name| is_selected(name));
    shell.run(&mut selection::command(shell, &cargo, names, filter)?)
}

fn has_transcript(test: &str) -> bool {
    root().join(format!("tests/transcripts/{}.txt", test.replace("::", "/"))).is_file()
}

/// Downloads Kafka's jars, the third-party clients and an S3 server. Otherwise, each test downloads what it uses.
fn download(shell: &Shell) -> Result {
    shell.stage("downloads");
    shell.run(&mut shell.script("tests/java/fetch-jars"))?;
    for client in CLIENTS.split(' ') {
        shell.run(shell.script("tests/clients/run").arg(client))?;
    }
    shell.run(shell.script("tests/buckets/run").args(["install", "moto"]))
}

fn documentation(shell: &Shell) -> Result {
    shell.stage("API documentation");
    // Private items are included for contributors.
    let mut rustdoc = shell.cargo("doc --locked --workspace --no-deps --document-private-items");
    shell.run(rustdoc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private-intra-doc-links"))?;
    shell.run(&mut cargo_test(shell, "--doc"))
}

fn injected_defects(shell: &Shell) -> Result {
    // The simulation replaces functions of glibc.
    if !cfg!(all(target_os = "linux", target_env = "gnu")) {
        return Ok(());
    }
    shell.stage("injected defects");
    let arguments = format!("defects --from 1 --seeds 100 {DEFECTS}");
    tools::simulate(shell, &arguments.split_whitespace().collect::<Vec<_>>())
}
