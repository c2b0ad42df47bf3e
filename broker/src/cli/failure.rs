//! Command failures: a message with a suggested fix on stderr, and an exit code.

use std::fmt;
use std::io;
use std::process::ExitCode;

use broker_client::cluster::ClusterError;
use broker_records::consumer::ConsumeError;
use broker_records::lines::LineError;
use broker_records::print::PrintError;
use broker_records::producer::ProduceError;

use super::advice;
use super::output::{print_stderr, print_stderr_lines};
use super::style::Style;

/// The error of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) kind: FailureKind,
    /// Describes the problem.
    pub(super) message: String,
    /// A suggested fix, if the message does not include one.
    pub(super) advice: Option<String>,
    /// The underlying cluster error, if any.
    pub(super) cause: Option<Box<ClusterError>>,
    /// Whether line breaks are printed instead of being escaped.
    pub(super) keeps_lines: bool,
}

/// The kind of failure. The discriminant is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// The operation failed, at least in part.
    Failed = 1,
    /// The arguments are invalid.
    Usage = 2,
    /// A check ran and found a problem.
    Unhealthy = 3,
    /// The cluster is healthy, but one of its applications has a problem.
    UnhealthyApplication = 4,
    /// The reader closed stdout, which is not an error.
    Closed = 0,
}

impl Failure {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self::of_kind(FailureKind::Failed, message)
    }

    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self::of_kind(FailureKind::Usage, message)
    }

    pub(super) fn of_kind(kind: FailureKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), advice: None, cause: None, keeps_lines: false }
    }

    /// Keeps the line breaks of the message, in which the names that clients choose must already be escaped.
    pub(super) fn keep_lines(self) -> Self {
        Self { keeps_lines: true, ..self }
    }

    fn print(&self) {
        let print = if self.keeps_lines { print_stderr_lines } else { print_stderr };
        print(&Style::Bad.paint_stderr(self));
    }

    /// Prefixes the message with its subject.
    fn about(self, subject: &str) -> Self {
        Self { message: format!("{subject}: {}", self.message), ..self }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.advice {
            // The message suggests a similar name.
            Some(advice) if self.message.ends_with('?') => {
                write!(f, "{} If not, {advice}", self.message)
            }
            Some(advice) => write!(f, "{}; {advice}", self.message.trim_end_matches('.')),
            None => f.write_str(&self.message),
        }
    }
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Self {
        let advice = advice::unknown_key_hint(&error);
        let advice = advice.or_else(|| advice::advice(&error).map(str::to_owned));
        Self { advice, cause: Some(Box::new(error.clone())), ..Self::new(error.to_string()) }
    }
}

impl From<ConsumeError> for Failure {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::Cluster(error) => error.into(),
            ConsumeError::Partition { partition, offset, error } => {
                Self::from(error).about(&format!("partition {partition}, offset {offset}"))
            }
            unreadable @ ConsumeError::Unreadable { .. } => Self::new(format!(
                "{unreadable}; skip it with a later --from offset, and run barnabas storage verify on \
                 the broker to locate the corruption"
            )),
        }
    }
}

impl From<ProduceError> for Failure {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Cluster(error) => error.into(),
            ProduceError::Partition { partition, error } => {
                Self::from(error).about(&format!("partition {partition}"))
            }
            ProduceError::Build(_) | ProduceError::Batch { .. } => Self::new(error.to_string()),
        }
    }
}

impl From<PrintError> for Failure {
    fn from(error: PrintError) -> Self {
        match error {
            PrintError::Records(message) => Self::new(message),
            PrintError::Output(error) => error.into(),
        }
    }
}

impl From<LineError> for Failure {
    fn from(error: LineError) -> Self {
        match error {
            LineError::Input(message) => Self::new(message),
            LineError::Produce(error) => error.into(),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let kind = match error.kind() {
            io::ErrorKind::BrokenPipe => FailureKind::Closed,
            _ => FailureKind::Failed,
        };
        Self::of_kind(kind, error.to_string())
    }
}

/// Splits the results of independent operations into their values and an overall result, which fails if any did.
pub(super) fn collect_results<T>(
    attempts: Vec<Result<T, Failure>>,
) -> (Vec<T>, Result<(), Failure>) {
    let mut done = Vec::new();
    let mut failed = Ok(());
    for attempt in attempts {
        match attempt {
            Ok(value) => done.push(value),
            // The last failure is printed when the command exits.
            Err(failure) => {
                if let Err(earlier) = std::mem::replace(&mut failed, Err(failure)) {
                    earlier.print();
                }
            }
        }
    }
    (done, failed)
}

/// Prints a command's failure, if any, and returns its exit code.
pub(super) fn exit(result: Result<(), Failure>) -> ExitCode {
    let Err(failure) = result else { return ExitCode::SUCCESS };
    if failure.kind != FailureKind::Closed {
        failure.print();
    }
    ExitCode::from(failure.kind as u8)
}
