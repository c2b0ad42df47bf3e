//! Entry points for the request handlers of share groups.

use std::collections::BTreeSet;

use protocol_codec::messages::share_group_describe::DescribedGroup;
use protocol_codec::messages::share_group_heartbeat::{Request, Response};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::reply_error;
use crate::group::GroupCoordinator;
use crate::group::event::{ClientInfo, Event, GroupResponse, ShareHeartbeat};
use crate::group::share::assigning::error_response;
use crate::group::share::heartbeat::check;
use crate::group::share_states::{Deletion, InitializedPartition, StatePartitions, StatesError};
use crate::runtime::await_reply;
use crate::runtime::owned::owned_str;

impl GroupCoordinator {
    /// Handles ShareGroupHeartbeat.
    pub async fn share_group_heartbeat(&self, client: ClientInfo, request: Request) -> Response {
        if let Err(rejected) = check(&request) {
            return error_response(&rejected);
        }
        let group_id = owned_str(&request.group_id);
        let member_id = owned_str(&request.member_id);
        let beat = Box::new(ShareHeartbeat { request, client });
        let event = |token| Event::ShareHeartbeat(token, beat);
        match self.submit_heartbeat(group_id, member_id, event).await {
            Ok(GroupResponse::ShareHeartbeat(response)) => response,
            other => error_response(&reply_error(other).into()),
        }
    }

    /// Handles a ShareGroupHeartbeat in which a leader reports partitions whose records keep failing.
    pub async fn shares_failing(&self, request: &Request) -> Response {
        let group = owned_str(&request.group_id);
        let keys = request.barnabas_failing.iter().map(|it| (it.topic_id, it.partition)).collect();
        let event = |token| Event::SharesFailing(token, group, keys);
        match await_reply(self.submit(&request.group_id, event)).await {
            Ok(GroupResponse::ShareHeartbeat(response)) => response,
            other => error_response(&reply_error(other).into()),
        }
    }

    /// Describes share groups, in the order of the request.
    pub async fn describe_share_groups(&self, group_ids: Vec<StrBytes>) -> Vec<DescribedGroup> {
        let described = |response| match response {
            GroupResponse::DescribeShares(groups) => Some(groups),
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
    ) -> Result<(i32, StatePartitions), StatesError> {
        let group = owned_str(group_id);
        let event = |token| Event::ShareStates { token, group_id: group, is_change };
        states(await_reply(self.submit_read(group_id, event)).await)
    }

    /// Records the deletion of a share group's state for `topics`.
    ///
    /// # Errors
    /// The share group does not exist, or its coordinator is unavailable.
    pub async fn delete_shares(
        &self,
        group_id: &StrBytes,
        topics: Vec<Uuid>,
        deletion: Deletion,
    ) -> Result<(i32, StatePartitions), StatesError> {
        let group = owned_str(group_id);
        let event = |token| Event::DeleteShares(token, group, topics, deletion);
        states(await_reply(self.submit(group_id, event)).await)
    }

    /// Bumps a share group's epoch before an offset reset and returns the new epoch.
    ///
    /// # Errors
    /// The group is invalid, not empty or over the memory limit, or its coordinator is unavailable.
    pub async fn bump_share_epoch(
        &self,
        group_id: &StrBytes,
        partitions: BTreeSet<(Uuid, i32)>,
    ) -> Result<i32, StatesError> {
        let group = owned_str(group_id);
        let event = |token| Event::BumpShareEpoch(token, group, partitions);
        let bumped = states(await_reply(self.submit(group_id, event)).await);
        bumped.map(|(epoch, _)| epoch)
    }

    /// Marks partitions as initialized after an offset reset.
    ///
    /// # Errors
    /// The ID is not that of a share group, or its coordinator is unavailable.
    pub async fn initialize_shares(
        &self,
        group_id: &StrBytes,
        partitions: Vec<InitializedPartition>,
    ) -> Result<(i32, StatePartitions), StatesError> {
        let group = owned_str(group_id);
        let event = |token| Event::InitializeShares(token, group, partitions);
        states(await_reply(self.submit(group_id, event)).await)
    }
}

fn states(
    response: Result<GroupResponse, ErrorCode>,
) -> Result<(i32, StatePartitions), StatesError> {
    match response {
        Ok(GroupResponse::ShareStates(states)) => states,
        other => Err(reply_error(other).into()),
    }
}
