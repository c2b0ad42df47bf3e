//! Entry points for the request handlers of share groups.

use std::collections::BTreeSet;

use protocol_codec::messages::share_group_describe::DescribedGroup;
use protocol_codec::messages::share_group_heartbeat::{Request, Response};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::group::States;
use super::heartbeat::{Beat, check, refusal};
use super::states::{Begun, Deletion, StatesError};
use crate::group::GroupCoordinator;
use crate::group::api::unexpected;
use crate::group::event::{Answer, Client, Event};
use crate::runtime::owned::owned_str;
use crate::runtime::parked;

impl GroupCoordinator {
    /// Handles ShareGroupHeartbeat.
    pub async fn share_group_heartbeat(&self, client: Client, request: Request) -> Response {
        if let Err(refused) = check(&request) {
            return refusal(&refused);
        }
        let (group_id, member_id) = (owned_str(&request.group_id), owned_str(&request.member_id));
        let beat = Box::new(Beat { request, client });
        let event = |token| Event::ShareHeartbeat(token, beat);
        match self.beat(group_id, member_id, event).await {
            Ok(Answer::ShareHeartbeat(response)) => response,
            other => refusal(&unexpected(other).into()),
        }
    }

    /// Describes share groups, in the order of the request.
    pub async fn describe_share_groups(&self, group_ids: Vec<StrBytes>) -> Vec<DescribedGroup> {
        let described = |answer| match answer {
            Answer::DescribeShares(groups) => Some(groups),
            _ => None,
        };
        self.describe_each(group_ids, Event::DescribeShares, described).await
    }

    /// Returns a share group's next epoch and its share partitions.
    ///
    /// # Errors
    /// The share group or its coordinator is unavailable, or `is_change` is set and the group has members.
    pub async fn share_states(
        &self,
        group_id: &StrBytes,
        is_change: bool,
    ) -> Result<(i32, States), StatesError> {
        let group = owned_str(group_id);
        let event = |token| Event::ShareStates { token, group_id: group, is_change };
        states(parked(self.ask(group_id, event)).await)
    }

    /// Records the deletion of a share group's state for `topics`.
    ///
    /// # Errors
    /// The share group does not exist, or its coordinator is unavailable.
    pub async fn forget_shares(
        &self,
        group_id: &StrBytes,
        topics: Vec<Uuid>,
        deletion: Deletion,
    ) -> Result<(i32, States), StatesError> {
        let group = owned_str(group_id);
        let event = |token| Event::ForgetShares(token, group, topics, deletion);
        states(parked(self.submit(group_id, event)).await)
    }

    /// Bumps a share group's epoch before an offset reset and returns the new epoch.
    ///
    /// # Errors
    /// The group is invalid, not empty or over the memory limit, or its coordinator is unavailable.
    pub async fn raise_share_epoch(
        &self,
        group_id: &StrBytes,
        partitions: BTreeSet<(Uuid, i32)>,
    ) -> Result<i32, StatesError> {
        let group = owned_str(group_id);
        let event = |token| Event::RaiseShareEpoch(token, group, partitions);
        let raised = states(parked(self.submit(group_id, event)).await);
        raised.map(|(epoch, _)| epoch)
    }

    /// Marks partitions as initialized after an offset reset.
    ///
    /// # Errors
    /// The ID is not that of a share group, or its coordinator is unavailable.
    pub async fn begin_shares(
        &self,
        group_id: &StrBytes,
        places: Vec<Begun>,
    ) -> Result<(i32, States), StatesError> {
        let group = owned_str(group_id);
        let event = |token| Event::BeginShares(token, group, places);
        states(parked(self.submit(group_id, event)).await)
    }
}

fn states(answer: Result<Answer, ErrorCode>) -> Result<(i32, States), StatesError> {
    match answer {
        Ok(Answer::ShareStates(states)) => states,
        other => Err(unexpected(other).into()),
    }
}
