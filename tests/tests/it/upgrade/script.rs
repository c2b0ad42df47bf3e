//! Runs the sections of `script.txt`, which stores and checks the data of the features through the CLI.

use std::fs;
use std::process::Command;
use std::time::Instant;

use tests::barnabas::{Barnabas, Node};
use tests::clock::Clock;
use tests::cluster::wait_until;
use tests::environment::{barnabas_binary, workspace};
use tests::mirror::Sources;
use tests::process::TEST_TIMEOUT;
use tests::tool::{ToolOutput, output_of};

/// Runs `barnabas` against one cluster.
pub(super) struct Cli {
    /// The words before the binary, which start with `env` unless they are empty.
    runner: Vec<String>,
    options: String,
}

impl Cli {
    pub(super) fn new(runner: Vec<String>, options: String) -> Self {
        Self { runner, options }
    }

    pub(super) fn run(&self, args: &str, input: &str) -> ToolOutput {
        let mut command = Command::new("env");
        command.args(self.runner.iter().skip(1)).arg(barnabas_binary());
        output_of(
            command.args(args.split_whitespace().chain(self.options.split_whitespace())),
            input,
        )
    }
}

/// The running cluster that the mirrors of the script copy.
pub(super) struct Source<'a> {
    _broker: Barnabas,
    node: Node,
    cli: Cli,
    files: &'a Sources,
}

impl<'a> Source<'a> {
    pub(super) fn start(clock: &Clock, files: &'a Sources) -> Self {
        let node = configured(Node::new(), clock);
        let cli = Cli::new(clock.runner(), format!("-b {}", node.bootstrap()));
        Self { _broker: node.start(), node, cli, files }
    }
}

/// Returns the lines of a section, without comments and empty lines.
fn section(name: &str) -> Vec<String> {
    let text = fs::read_to_string(workspace().join("tests/tests/it/upgrade/script.txt")).unwrap();
    let (_, rest) = text.split_once(&format!("\n[{name}]\n")).expect("the section exists");
    let lines = rest.lines().take_while(|line| !line.starts_with('['));
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

/// Returns the broker configs that the script needs.
pub(super) fn configs() -> Vec<(String, String)> {
    let split = |line: &String| line.split_once('=').map(|(key, value)| (key.into(), value.into()));
    section("configs").iter().map(|line| split(line).expect("a config has a value")).collect()
}

/// Returns parts of the warnings that a node may log for a fixture.
pub(super) fn expected_warnings() -> Vec<String> {
    section("expected warnings")
}

/// Gives a single node the [`configs`] and a clock.
pub(super) fn configured(node: Node, clock: &Clock) -> Node {
    let runner = clock.runner();
    let node = node.run_by(&runner.iter().map(String::as_str).collect::<Vec<_>>());
    configs().iter().fold(node, |node, (key, value)| node.with(key, value))
}

/// Runs the commands of a section, with `round` in place of `{n}`.
pub(super) fn run(name: &str, round: usize, cli: &Cli, source: Option<&Source<'_>>) {
    if let Some(source) = source {
        source.files.set(&format!("mirror-{round}"), &source.node.bootstrap(), &[]);
    }
    let lines: Vec<_> =
        section(name).iter().map(|line| line.replace("{n}", &round.to_string())).collect();
    for step in lines.chunk_by(|_, next| next.starts_with(['<', '>', '='])) {
        let (target, args) = step[0].split_once("$ ").expect("a step starts with a command");
        let cli = if target.is_empty() { cli } else { &source.expect("a source is running").cli };
        let marked = |mark| step.iter().filter_map(move |line| line.strip_prefix(mark));
        let input: String = marked("< ").flat_map(|line| [line, "\n"]).collect();
        let is_repeated = marked("> ").chain(marked("= ")).count() > 0;
        let start = Instant::now();
        wait_until(args, || {
            let output = cli.run(args, &input);
            let text = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
            let is_met = output.success
                && marked("> ").all(|part| text.contains(part))
                && marked("= ").all(|whole| text == whole);
            let may_retry = is_repeated && start.elapsed() < TEST_TIMEOUT.mul_f64(0.9);
            assert!(is_met || may_retry, "{step:#?} has the result {output:#?}");
            is_met.then_some(())
        });
    }
}
