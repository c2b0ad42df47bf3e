//! The error messages of DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use broker_coordinator::group::share_states::StatesError;
use broker_replication::error_mapping::default_message;
use protocol_codec::StrBytes;

/// Returns Kafka's message for an error that concerns the whole group.
pub(super) fn group_message(error: StatesError, group: &str) -> Option<StrBytes> {
    match error {
        StatesError::NotFound => Some(format!("Group {group} not found.").into()),
        StatesError::NotShareGroup => Some(format!("Group {group} is not a share group.").into()),
        StatesError::Other(code) => default_message(code),
    }
}
