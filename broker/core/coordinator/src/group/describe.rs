//! DescribeGroups, ListGroups and DeleteGroups.

use controller::MetadataImage;
use protocol_codec::messages::delete_groups::DeletableGroupResult;
use protocol_codec::messages::describe_groups::DescribedGroup;
use protocol_codec::messages::list_groups::ListedGroup;
use protocol_codec::{ErrorCode, StrBytes};

use super::GroupConfig;
use super::classic::state::GroupState;
use super::kind::Group;

/// The first version that returns an error for an unknown group (KIP-1043).
const VERSION_GROUP_ID_NOT_FOUND: i16 = 6;

/// Describes a group. An unknown group has the state `Dead` and, since version 6, an error.
///
/// Older versions describe every group as a classic group, so that old monitoring tools see its members. Clients that
/// send version 6 know about group types, and rely on the error to distinguish them.
pub(super) fn describe(
    config: &GroupConfig,
    image: &MetadataImage,
    group: Option<&Group>,
    group_id: &StrBytes,
    version: i16,
) -> DescribedGroup {
    let group = match group {
        Some(Group::Classic(group)) => group,
        Some(_) if version >= VERSION_GROUP_ID_NOT_FOUND => {
            return describe_unknown(group_id, version, "is not a classic group");
        }
        Some(Group::Consumer(group)) => return group.describe_as_classic(config, image),
        Some(Group::Streams(group)) => return group.describe_as_classic(image),
        Some(Group::Share(group)) => return group.describe_as_classic(image),
        None => return describe_unknown(group_id, version, "not found"),
    };
    // The protocol and member metadata belong to a generation, so only a stable group shows them.
    let protocol = group.protocol.clone().filter(|_| group.is_in(GroupState::Stable));
    DescribedGroup {
        group_id: group_id.clone(),
        group_state: StrBytes::from_static(group.state.name()),
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        protocol_data: protocol.clone().unwrap_or_default(),
        members: group.members.values().map(|m| m.describe(protocol.as_deref())).collect(),
        ..Default::default()
    }
}

fn describe_unknown(group_id: &StrBytes, version: i16, reason: &str) -> DescribedGroup {
    let mut described = DescribedGroup {
        group_id: group_id.clone(),
        group_state: StrBytes::from_static(GroupState::Dead.name()),
        ..Default::default()
    };
    if version >= VERSION_GROUP_ID_NOT_FOUND {
        described.error_code = ErrorCode::GroupIdNotFound.into();
        described.error_message = Some(StrBytes::from(format!("Group {group_id} {reason}.")));
    }
    described
}

pub(super) fn list<'g>(groups: impl Iterator<Item = &'g Group>) -> Vec<ListedGroup> {
    groups
        .map(|group| ListedGroup {
            group_id: group.id().clone(),
            protocol_type: group.protocol_type(),
            group_state: StrBytes::from_static(group.state_name()),
            group_type: StrBytes::from_static(group.type_name()),
        })
        .collect()
}

/// Checks that a group exists and has no members.
pub(super) fn may_delete(group: Option<&Group>) -> ErrorCode {
    group.map_or(ErrorCode::GroupIdNotFound, Group::may_delete)
}

pub(super) fn delete_result(group_id: &StrBytes, error: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult {
        group_id: group_id.clone(),
        error_code: error.into(),
        ..Default::default()
    }
}
