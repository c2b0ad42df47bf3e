//! Errors of KIP-848 style requests: an error code and Kafka's message, which clients log.

use protocol_codec::{ErrorCode, StrBytes};

use crate::runtime::budget::StateLimitExceeded;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) code: ErrorCode,
    /// Null on the wire if it is empty.
    message: String,
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    pub(crate) fn fenced(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::FencedMemberEpoch, message)
    }

    pub(crate) fn unknown_member(member_id: &str, group_id: &str) -> Self {
        let message = format!("Member {member_id} is not a member of group {group_id}.");
        Self::new(ErrorCode::UnknownMemberId, message)
    }

    pub(crate) fn fenced_instance(member_id: &str, instance_id: &str, owner: &str) -> Self {
        let message = format!(
            "Static member {member_id} with instance id {instance_id} was fenced by member {owner}."
        );
        Self::new(ErrorCode::FencedInstanceId, message)
    }

    pub(crate) fn unreleased_instance(member_id: &str, instance_id: &str, owner: &str) -> Self {
        let message = format!(
            "Static member {member_id} with instance id {instance_id} cannot join the group because the instance \
             id is owned by {owner} member."
        );
        Self::new(ErrorCode::UnreleasedInstanceId, message)
    }

    pub(crate) fn unknown_instance(instance_id: &str) -> Self {
        Self::new(ErrorCode::UnknownMemberId, format!("Instance id {instance_id} is unknown."))
    }

    pub(crate) fn message(&self) -> Option<StrBytes> {
        (!self.message.is_empty()).then(|| StrBytes::from(self.message.as_str()))
    }
}

impl From<StateLimitExceeded> for Refusal {
    fn from(error: StateLimitExceeded) -> Self {
        Self::new(ErrorCode::GroupMaxSizeReached, error.to_string())
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, "")
    }
}
