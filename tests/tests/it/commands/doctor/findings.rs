//! Waits for a finding of `barnabas doctor`, runs the command in its message, and waits until it is gone.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use serde_json::Value;
use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::process::TEST_TIMEOUT;
use tests::tool::{ToolOutput, output_of};

use crate::commands::run_cli;

/// The punctuation and the words that can follow a command in a message.
const COMMAND_ENDS: [&str; 11] =
    [";", ", ", ". ", "`", " against ", " for ", " here", " lists ", " shows ", " then ", " to "];

/// Runs `barnabas doctor` against one cluster.
#[derive(Clone, Debug)]
pub(crate) struct Doctor {
    bootstrap: String,
    /// The options of `doctor` itself.
    options: String,
    /// The options that the suggested commands need too.
    login: String,
}

/// A finding that `doctor` has printed.
#[derive(Debug)]
#[must_use]
pub(crate) struct Finding {
    doctor: Doctor,
    /// The part of the message that identifies the finding.
    text: String,
    message: String,
}

impl Doctor {
    pub(crate) fn at(bootstrap: &str) -> Self {
        Self { bootstrap: bootstrap.to_owned(), options: String::new(), login: String::new() }
    }

    /// Passes options such as `--production` to `doctor`.
    pub(crate) fn with_options(self, options: &str) -> Self {
        Self { options: options.to_owned(), ..self }
    }

    /// Authenticates with the client configs in `file`.
    pub(crate) fn with_login(self, file: &Path) -> Self {
        Self { login: format!("--command-config {}", file.display()), ..self }
    }

    /// Waits for a finding whose message contains `text`.
    pub(crate) fn find(&self, text: &str) -> Finding {
        let message = self.poll(&format!("doctor reports {text:?}"), |it| message_with(it, text));
        Finding { doctor: self.clone(), text: text.to_owned(), message }
    }

    /// Waits for a finding, runs its command as [`Finding::run`] does, and waits until the finding is gone.
    pub(crate) fn fix(&self, text: &str, subcommand: &str, args: &str) {
        let finding = self.find(text);
        finding.run(subcommand, args);
        finding.wait_until_gone();
    }

    /// Like [`wait_until`], but shows the last report on timeout.
    fn poll<T>(&self, condition: &str, evaluate: impl Fn(&Value) -> Option<T>) -> T {
        let deadline = Instant::now() + TEST_TIMEOUT.mul_f64(0.9);
        let args = format!("doctor --json {} {}", self.options, self.login);
        wait_until(condition, || {
            let output = run_cli(&self.bootstrap, &args);
            let report = serde_json::from_str::<Value>(&output.stdout).ok();
            let found = report.and_then(|report| evaluate(&report));
            assert!(found.is_some() || Instant::now() < deadline, "{condition}: {output:?}");
            found
        })
    }
}

impl Finding {
    /// Replaces a placeholder in the message, such as `TOPIC`.
    pub(crate) fn fill(self, placeholder: &str, value: &str) -> Self {
        assert!(self.message.contains(placeholder), "{placeholder}: {}", self.message);
        Self { message: self.message.replace(placeholder, value), ..self }
    }

    /// Runs the first command in the message that begins with `barnabas SUBCOMMAND`, with the additional `args`.
    /// Asserts that it succeeds, and returns its output.
    pub(crate) fn run(&self, subcommand: &str, args: &str) -> String {
        self.try_run_at(&self.doctor.bootstrap, subcommand, args).ok()
    }

    /// Like [`Finding::run`], for a command that may fail or that is meant for another cluster.
    pub(crate) fn try_run_at(&self, bootstrap: &str, subcommand: &str, args: &str) -> ToolOutput {
        let Some((_, rest)) = self.message.split_once(&format!("barnabas {subcommand}")) else {
            panic!("the finding does not suggest barnabas {subcommand}: {}", self.message)
        };
        let end = COMMAND_ENDS.iter().filter_map(|end| rest.find(*end)).min();
        let rest = &rest[..end.unwrap_or(rest.len())];
        // A shell interprets the quotes, as it does for an operator.
        let login = &self.doctor.login;
        let script = format!("\"$0\" {subcommand}{rest} {args} {login} -b {bootstrap}");
        output_of(Command::new("bash").args(["-c", &script]).arg(barnabas_binary()), "")
    }

    /// Waits for a report without this finding. A skipped check or an offline node could hide the finding, so the
    /// report must have neither.
    pub(crate) fn wait_until_gone(self) {
        self.doctor.poll(&format!("doctor no longer reports {:?}", self.text), |report| {
            (is_complete(report) && message_with(report, &self.text).is_none()).then_some(())
        });
    }
}

fn entries<'a>(report: &'a Value, key: &str) -> &'a [Value] {
    report[key].as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Searches the findings, and the unmet items of the cluster's production checklist.
fn message_with(report: &Value, text: &str) -> Option<String> {
    let unmet = entries(report, "cluster")
        .iter()
        .filter(|item| item["status"] == "problem" || item["status"] == "advice");
    let all = entries(report, "findings").iter().chain(unmet);
    all.filter_map(|it| it["message"].as_str()).find(|it| it.contains(text)).map(str::to_owned)
}

fn is_complete(report: &Value) -> bool {
    let is_outage = |it: &Value| it["check"] == "cluster" && it["level"] == "problem";
    entries(report, "not_checked").is_empty()
        && entries(report, "cluster").iter().all(|item| item["status"] != "not_checked")
        && !entries(report, "findings").iter().any(is_outage)
}
