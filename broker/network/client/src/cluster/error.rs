//! Errors of the cluster-level client.

use std::fmt::Write as _;
use std::time::Duration;

use node_common::address::Address;
use protocol_codec::{ApiKey, ErrorCode};

use crate::ClientError;

/// An error from a request to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClusterError {
    /// No bootstrap server or known broker is reachable. Holds the error for each address.
    #[error("no broker is reachable{}", reasons(.0))]
    NoBrokerReachable(Vec<(Address, ClientError)>),
    /// A call to one specific broker failed.
    #[error(transparent)]
    Call(#[from] ClientError),
    #[error("broker {0} is offline or does not exist")]
    NoSuchBroker(i32),
    /// The client and the broker have no version of the API in common.
    #[error("the broker at {broker} does not support {api:?}")]
    Unsupported { api: ApiKey, broker: Address },
    /// The response contains an error code.
    #[error("{}", .message.as_deref().unwrap_or(default_message(.code)))]
    Rejected { code: ErrorCode, message: Option<String> },
}

impl ClusterError {
    /// Returns the retriable error for a broker that has not responded within `timeout`.
    pub(crate) fn timed_out(timeout: Duration) -> Self {
        let message = Some(format!("no response within {timeout:?}"));
        Self::Rejected { code: ErrorCode::RequestTimedOut, message }
    }

    /// Returns the Kafka error code, if a broker returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Rejected { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Prefixes the message with the affected resource, which brokers often omit.
    #[must_use]
    pub fn with_context(self, subject: &impl std::fmt::Display) -> Self {
        match self {
            Self::Rejected { code, message } => {
                let message = message.as_deref().unwrap_or(default_message(&code));
                Self::Rejected { code, message: Some(format!("{subject}: {message}")) }
            }
            other => other,
        }
    }

    /// Returns whether a retry may succeed. Unlike in Kafka's clients, an unknown topic is not retriable, so that the
    /// user sees the error immediately. Neither is a corrupt log, as in Kafka's consumers.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Rejected {
                code: ErrorCode::UnknownTopicOrPartition | ErrorCode::CorruptMessage,
                ..
            } => false,
            Self::Rejected { code, .. } => code.is_retriable(),
            Self::Call(ClientError::Encode(_) | ClientError::Decode(_)) => false,
            Self::Call(_) => true,
            Self::NoBrokerReachable(_) | Self::NoSuchBroker(_) | Self::Unsupported { .. } => false,
        }
    }

    /// Like [`Self::is_transient`], but also true for an unknown topic. Use it for a topic that existed earlier,
    /// because a restarted broker may have stale metadata.
    pub fn is_transient_or_unknown_topic(&self) -> bool {
        self.is_unknown_topic() || self.is_transient()
    }

    /// Like [`Self::is_retriable`], but also true if brokers are unreachable. Use it once the cluster has responded
    /// before.
    pub fn is_transient(&self) -> bool {
        let is_unreachable = matches!(self, Self::NoBrokerReachable(_) | Self::NoSuchBroker(_));
        is_unreachable || self.is_retriable()
    }

    /// Returns whether a broker reported an unknown topic name or ID.
    pub fn is_unknown_topic(&self) -> bool {
        let code = self.code();
        matches!(code, Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId))
    }
}

/// Converts the error code and message of a response to a `Result`.
///
/// # Errors
/// `Rejected` for every code except 0.
pub fn check(code: i16, message: Option<&str>) -> Result<(), ClusterError> {
    let known = ErrorCode::from_code(code);
    if known == Some(ErrorCode::None) {
        return Ok(());
    }
    let unknown = || format!("error code {code}, which is unknown to this client");
    // Some brokers send an empty message instead of null.
    let message = message.filter(|message| !message.is_empty()).map(str::to_owned);
    let message = message.or_else(|| known.is_none().then(unknown));
    Err(ClusterError::Rejected { code: known.unwrap_or(ErrorCode::UnknownServerError), message })
}

/// Returns a message for common error codes that arrive without one.
fn default_message(code: &ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition => "the topic or partition does not exist",
        ErrorCode::UnknownTopicId => "the topic was deleted",
        ErrorCode::TopicAuthorizationFailed => "not authorized for this operation on the topic",
        ErrorCode::GroupAuthorizationFailed => "not authorized for this operation on the group",
        ErrorCode::ClusterAuthorizationFailed => "not authorized for this operation on the cluster",
        ErrorCode::InvalidTopicException => "invalid topic name",
        ErrorCode::OffsetOutOfRange => "the offset is out of range",
        ErrorCode::CorruptMessage => "a record batch is corrupt; see the broker's log",
        ErrorCode::MessageTooLarge => "the record exceeds the topic's maximum size",
        ErrorCode::UnsupportedForMessageFormat => {
            "the topic's message format is too old; raise message.format.version to at least 0.11.0"
        }
        ErrorCode::NotEnoughReplicas => "too few replicas are in sync",
        ErrorCode::PolicyViolation => "the request violates a cluster policy",
        ErrorCode::PreferredLeaderNotAvailable => "the preferred leader is not in sync",
        ErrorCode::EligibleLeadersNotAvailable => "no eligible replica is online",
        ErrorCode::TransactionalIdNotFound => "the transactional ID does not exist",
        ErrorCode::SecurityDisabled => "the cluster has no authorizer",
        ErrorCode::DelegationTokenAuthDisabled => "delegation tokens are disabled",
        ErrorCode::DelegationTokenRequestNotAllowed => {
            "this connection may not manage delegation tokens"
        }
        ErrorCode::DelegationTokenOwnerMismatch => "the delegation token belongs to another user",
        ErrorCode::DelegationTokenAuthorizationFailed => "not authorized for this delegation token",
        ErrorCode::DelegationTokenExpired => "the delegation token has expired",
        ErrorCode::InvalidRecordState => "the acquisition lock of the records has expired",
        ErrorCode::GroupIdNotFound => "the group does not exist",
        ErrorCode::NonEmptyGroup => "the group has members",
        ErrorCode::GroupSubscribedToTopic => "the group is subscribed to the topic",
        ErrorCode::UnknownMemberId => "the group is active, so only its members can commit offsets",
        other => other.name(),
    }
}

fn reasons(failures: &[(Address, ClientError)]) -> String {
    let mut out = String::new();
    for (index, (address, error)) in failures.iter().enumerate() {
        let separator = if index == 0 { ": " } else { "; " };
        // Writing to a string cannot fail.
        let _ = match error {
            ClientError::Unreachable { reason, .. } => {
                write!(out, "{separator}{address}: {reason}")
            }
            other => write!(out, "{separator}{other}"),
        };
    }
    out
}
