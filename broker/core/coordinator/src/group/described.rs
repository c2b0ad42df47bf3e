//! Code shared by the describe APIs of all group types.

use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::data::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use protocol_codec::messages::{
    consumer_group_describe, describe_groups, share_group_describe, streams_group_describe,
};
use protocol_codec::{ErrorCode, StrBytes};

use super::subscription::encode;

/// The version of the consumer protocol's structures that every tool reads.
const CONSUMER_PROTOCOL_VERSION: i16 = 0;

/// The `DescribedGroup` of any describe API.
pub trait GroupDescription: Sized {
    /// Builds an error entry.
    fn rejected(group_id: StrBytes, error: ErrorCode) -> Self;
    /// Builds an error entry with a message.
    fn because(group_id: StrBytes, error: ErrorCode, message: &str) -> Self;
    /// Returns the group ID.
    fn group_id(&self) -> &StrBytes;
    /// Returns whether the entry has no error.
    fn is_shown(&self) -> bool;
    /// Sets the bit field of the operations that the client may perform (KIP-430).
    fn set_authorized_operations(&mut self, operations: i32);
}

/// Builds the DescribeGroups entry of a member of a KIP-848 style group, for older tools.
pub fn classic_member(
    member_id: &StrBytes,
    (client_id, client_host): (&StrBytes, &StrBytes),
    topics: Vec<StrBytes>,
    assigned_partitions: Vec<TopicPartition>,
) -> describe_groups::DescribedGroupMember {
    let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
    let assignment = ConsumerProtocolAssignment { assigned_partitions, ..Default::default() };
    let version = CONSUMER_PROTOCOL_VERSION;
    describe_groups::DescribedGroupMember {
        member_id: member_id.clone(),
        client_id: client_id.clone(),
        client_host: client_host.clone(),
        member_metadata: encode(&subscription, version),
        member_assignment: encode(&assignment, version),
        ..Default::default()
    }
}

macro_rules! described {
    ($($api:ident),*) => {
        $(impl GroupDescription for $api::DescribedGroup {
            fn rejected(group_id: StrBytes, error: ErrorCode) -> Self {
                Self { group_id, error_code: error.into(), ..Self::default() }
            }

            fn because(group_id: StrBytes, error: ErrorCode, message: &str) -> Self {
                let error_message = Some(StrBytes::from(message));
                Self { error_message, ..Self::rejected(group_id, error) }
            }

            fn group_id(&self) -> &StrBytes {
                &self.group_id
            }

            fn is_shown(&self) -> bool {
                self.error_code == 0
            }

            fn set_authorized_operations(&mut self, operations: i32) {
                self.authorized_operations = operations;
            }
        })*
    };
}

described!(consumer_group_describe, describe_groups, share_group_describe, streams_group_describe);
