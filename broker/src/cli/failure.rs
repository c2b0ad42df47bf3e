//! How a command ends that has not done what it was asked: one sentence on stderr that says what to do, and an
//! exit code.

use std::fmt;
use std::io;
use std::process::ExitCode;

use broker_client::cluster::ClusterError;
use broker_client::consumer::ConsumeError;
use broker_client::producer::ProduceError;

use super::advice;
use super::output::complain;

/// Why a command has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) kind: Kind,
    /// What is wrong.
    pub(super) message: String,
    /// What helps, where the message does not say it.
    pub(super) advice: Option<String>,
    /// What a cluster, or nobody, has answered.
    pub(super) cause: Option<Box<ClusterError>>,
}

/// The exit codes besides 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It could not be done, or not all of it.
    Failed = 1,
    /// It was asked for in a way that makes no sense.
    Usage = 2,
    /// It was done, and has found something wrong.
    Unhealthy = 3,
    /// Who reads what it writes has had enough. That is no failure.
    Closed = 0,
}

impl Failure {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self::of_kind(Kind::Failed, message)
    }

    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self::of_kind(Kind::Usage, message)
    }

    pub(super) fn of_kind(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), advice: None, cause: None }
    }

    /// The same, saying what it was about.
    fn about(self, subject: &str) -> Self {
        Self { message: format!("{subject}: {}", self.message), ..self }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.advice {
            Some(advice) => write!(f, "{}; {advice}", self.message.trim_end_matches('.')),
            None => f.write_str(&self.message),
        }
    }
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Self {
        let advice = advice::meant_key(&error);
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
                "{unreadable}; skip it with a later --from offset, and run barnabas log verify on \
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
            ProduceError::Build(error) => Self::new(error.to_string()),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let kind = match error.kind() {
            io::ErrorKind::BrokenPipe => Kind::Closed,
            _ => Kind::Failed,
        };
        Self::of_kind(kind, error.to_string())
    }
}

/// What several attempts have come to, each of which was made whatever became of the others. One that failed fails
/// the command.
pub(super) fn settle<T>(attempts: Vec<Result<T, Failure>>) -> (Vec<T>, Result<(), Failure>) {
    let mut done = Vec::new();
    let mut failed = Ok(());
    for attempt in attempts {
        match attempt {
            Ok(one) => done.push(one),
            // The last one is said when the command ends.
            Err(failure) => {
                if let Err(earlier) = std::mem::replace(&mut failed, Err(failure)) {
                    complain(&earlier.to_string());
                }
            }
        }
    }
    (done, failed)
}

/// Ends a command.
pub(super) fn exit(result: Result<(), Failure>) -> ExitCode {
    let Err(failure) = result else { return ExitCode::SUCCESS };
    if failure.kind != Kind::Closed {
        complain(&failure.to_string());
    }
    ExitCode::from(failure.kind as u8)
}
