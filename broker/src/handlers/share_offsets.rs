//! The error messages of DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use protocol_codec::{ErrorCode, StrBytes};

use crate::group::share::states::StatesError;

/// Returns Kafka's message for an error that concerns the whole group.
pub(super) fn group_message(error: StatesError, group: &str) -> Option<StrBytes> {
    match error {
        StatesError::NotFound => Some(format!("Group {group} not found.").into()),
        StatesError::NotShareGroup => Some(format!("Group {group} is not a share group.").into()),
        StatesError::Other(code) => message(code),
    }
}

/// Returns Kafka's message for an error code. Without a message, clients show their own description of the code.
pub(super) fn message(code: ErrorCode) -> Option<StrBytes> {
    let message = match code {
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::InvalidGroupId => "The group id is invalid.",
        ErrorCode::NonEmptyGroup => "The group is not empty.",
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        _ => return None,
    };
    Some(StrBytes::from_static(message))
}
