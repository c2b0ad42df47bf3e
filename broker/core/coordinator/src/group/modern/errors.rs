//! Errors of KIP-848 style requests: an error code and Kafka's message, which clients log.

use controller::ApiError;
use protocol_codec::ErrorCode;

use crate::runtime::budget::StateLimitExceeded;

pub(super) fn unknown_member(member_id: &str, group_id: &str) -> ApiError {
    let message = format!("Member {member_id} is not a member of group {group_id}.");
    ApiError::new(ErrorCode::UnknownMemberId, message)
}

pub(super) fn fenced_instance(member_id: &str, instance_id: &str, owner: &str) -> ApiError {
    let message = format!(
        "Static member {member_id} with instance id {instance_id} was fenced by member {owner}."
    );
    ApiError::new(ErrorCode::FencedInstanceId, message)
}

pub(super) fn unreleased_instance(member_id: &str, instance_id: &str, owner: &str) -> ApiError {
    let message = format!(
        "Static member {member_id} with instance id {instance_id} cannot join the group because the instance \
         id is owned by {owner} member."
    );
    ApiError::new(ErrorCode::UnreleasedInstanceId, message)
}

pub(super) fn unknown_instance(instance_id: &str) -> ApiError {
    ApiError::new(ErrorCode::UnknownMemberId, format!("Instance id {instance_id} is unknown."))
}

impl From<StateLimitExceeded> for ApiError {
    fn from(error: StateLimitExceeded) -> Self {
        Self::new(ErrorCode::GroupMaxSizeReached, error.to_string())
    }
}
