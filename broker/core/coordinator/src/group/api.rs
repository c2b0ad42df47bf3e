//! The group coordinator's entry points for request handlers. Every request gets a response, including on errors.
//!
//! This layer does the checks that need no group (empty IDs, timeout bounds) and hides version differences from the
//! state machine. Handlers resolve topics and authorize requests first. Protocol-specific entry points are in
//! [`consumer`], [`streams`] and [`share`].

mod consumer;
mod share;
mod streams;

use std::collections::BTreeSet;

use protocol_codec::coordinator_records::consumer_offsets::GroupHabitValue;
use protocol_codec::messages::{
    delete_groups, describe_groups, heartbeat, join_group, leave_group, list_groups, offset_commit,
    offset_delete, offset_fetch, sync_group,
};
use protocol_codec::{ErrorCode, StrBytes};
use storage::{EndTransaction, VerificationGuard};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::GroupCoordinator;
use super::comparison::{Comparison, CopyMode};
use super::describe;
use super::described::GroupDescription;
use super::event::{
    ClientInfo, Event, GroupResponse, InitialOffsets, JoinRequest, OffsetFetch, Token, TxnCommit,
};
use super::offsets;
use crate::lag::GroupSample;
use crate::runtime::owned::owned_str;
use crate::runtime::{Reply, await_reply};

impl GroupCoordinator {
    /// Handles JoinGroup, which may wait for the other members. `member_id_suffix` is a UUID for a new member's ID.
    pub async fn join_group(
        &self,
        version: i16,
        client: ClientInfo,
        member_id_suffix: StrBytes,
        mut request: join_group::Request,
    ) -> join_group::Response {
        if version == 0 {
            // Version 0 has no separate rebalance timeout.
            request.rebalance_timeout_ms = request.session_timeout_ms;
        }
        let config = self.config();
        let session_bounds = config.session_timeout_ms_min..=config.session_timeout_ms_max;
        let mut response = if request.group_id.is_empty() {
            join_error(request.member_id, ErrorCode::InvalidGroupId)
        } else if !session_bounds.contains(&request.session_timeout_ms) {
            join_error(request.member_id, ErrorCode::InvalidSessionTimeout)
        } else {
            // Copy the ID, so that a long wait does not keep the request frame in memory.
            let group_id = owned_str(&request.group_id);
            let join = Box::new(JoinRequest { request, version, client, member_id_suffix });
            let waiter = self.submit(&group_id, |token| Event::Join(token, join));
            match await_reply(waiter).await {
                Ok(GroupResponse::Join(response)) => *response,
                other => join_error(StrBytes::default(), reply_error(other)),
            }
        };
        // "No protocol" is null since version 7, and empty before.
        let name = response.protocol_name.take().filter(|name| !name.is_empty());
        response.protocol_name = if version < 7 { Some(name.unwrap_or_default()) } else { name };
        response
    }

    /// Handles SyncGroup: stores the leader's assignment, or waits for it.
    pub async fn sync_group(
        &self,
        version: i16,
        request: sync_group::Request,
    ) -> sync_group::Response {
        let lacks_protocol =
            version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none());
        let error = if lacks_protocol {
            ErrorCode::InconsistentGroupProtocol
        } else if request.group_id.is_empty() {
            ErrorCode::InvalidGroupId
        } else {
            let group_id = owned_str(&request.group_id);
            let waiter = self.submit(&group_id, |token| Event::Sync(token, request));
            match await_reply(waiter).await {
                Ok(GroupResponse::Sync(response)) => return response,
                other => reply_error(other),
            }
        };
        sync_group::Response { error_code: error.into(), ..Default::default() }
    }

    /// Submits a heartbeat of a KIP-848 style group. The response may wait for a running assignor.
    async fn submit_heartbeat(
        &self,
        group_id: StrBytes,
        member_id: StrBytes,
        event: impl FnOnce(Token) -> Event,
    ) -> Reply<GroupResponse> {
        let waiter = self.submit(&group_id, event);
        if matches!(waiter, Err(ErrorCode::CoordinatorNotAvailable)) {
            // Keep the member's session alive although the log accepts no writes.
            let id = group_id.clone();
            drop(self.submit_read(&group_id, |token| Event::RenewSession {
                token,
                group_id: id,
                member_id,
            }));
        }
        await_reply(waiter).await
    }

    /// Handles a heartbeat of the classic protocol.
    pub async fn heartbeat(&self, request: heartbeat::Request) -> heartbeat::Response {
        let error = if request.group_id.is_empty() {
            ErrorCode::InvalidGroupId
        } else {
            let group_id = request.group_id.clone();
            let waiter = self.submit_read(&group_id, |token| Event::Heartbeat(token, request));
            match await_reply(waiter).await {
                Ok(GroupResponse::Heartbeat(response)) => return response,
                // Treat the member as alive while the group is loading.
                Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
                other => reply_error(other),
            }
        };
        heartbeat::Response { error_code: error.into(), ..Default::default() }
    }

    /// Handles LeaveGroup. Before version 3, a top-level field names the single member.
    pub async fn leave_group(
        &self,
        version: i16,
        mut request: leave_group::Request,
    ) -> leave_group::Response {
        if version < 3 {
            let member_id = request.member_id.clone();
            request.members = vec![leave_group::MemberIdentity { member_id, ..Default::default() }];
        }
        let response = if request.group_id.is_empty() {
            leave_error(ErrorCode::InvalidGroupId)
        } else {
            let group_id = request.group_id.clone();
            let waiter = self.submit(&group_id, |token| Event::Leave(token, request));
            match await_reply(waiter).await {
                Ok(GroupResponse::Leave(response)) => response,
                other => leave_error(reply_error(other)),
            }
        };
        if version >= 3 {
            return response;
        }
        let member_error = response.members.first().map_or(0, |member| member.error_code);
        let error_code = if response.error_code == 0 { member_error } else { response.error_code };
        leave_group::Response { error_code, ..Default::default() }
    }

    /// Handles OffsetCommit. Each topic must exist and have both its name and its ID set.
    pub async fn offset_commit(
        &self,
        version: i16,
        request: offset_commit::Request,
    ) -> offset_commit::Response {
        let group_id = request.group_id.clone();
        // Keep the partitions for an error response.
        let partitions =
            offset_commit::Request { topics: request.topics.clone(), ..Default::default() };
        let waiter = self.submit(&group_id, |token| Event::OffsetCommit(token, version, request));
        // A timeout is safe here: the record may still be written, but a retried commit is idempotent.
        let reply = timeout(self.config().offsets_commit_timeout, await_reply(waiter)).await;
        match reply.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)) {
            Ok(GroupResponse::OffsetCommit(response)) => response,
            other => offsets::commit::error_response(&partitions, reply_error(other)),
        }
    }

    /// Compares the offsets that a group has committed in another cluster with its offsets here, and writes them if `mode`
    /// permits it. Each topic must exist and have both its name and its ID set.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` for a share group, or the first error of the commit.
    pub async fn copy_offsets(
        &self,
        mode: CopyMode,
        request: offset_commit::Request,
    ) -> Result<Comparison, ErrorCode> {
        let group_id = request.group_id.clone();
        let waiter = self.submit(&group_id, |token| Event::CopyOffsets { token, mode, request });
        let reply = timeout(self.config().offsets_commit_timeout, await_reply(waiter)).await;
        match reply.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)) {
            Ok(GroupResponse::Copied(result)) => result,
            other => Err(reply_error(other)),
        }
    }

    /// Stores the habit of a group, without waiting. If that fails, the next sample has the previous habit.
    pub fn set_habit(&self, group_id: &StrBytes, habit: GroupHabitValue) {
        drop(self.submit(group_id, |token| Event::SetHabit(token, group_id.clone(), habit)));
    }

    /// Expires the overdue offsets that have no unread records according to `samples`, without waiting. A leader that has not
    /// responded keeps them. An offset below the log start offset is out of range, so clients reset it as if it had expired.
    pub fn expire_finished_offsets(&self, samples: &[GroupSample]) {
        let mut overdue = BTreeSet::new();
        self.visit_machines(|machine| overdue.extend(machine.overdue.iter().cloned()));
        for GroupSample { id, partitions, .. } in
            samples.iter().filter(|it| overdue.contains(&it.id))
        {
            let finished = partitions.iter().filter_map(|(key, partition)| {
                let (offset, leader) = partition.committed.zip(partition.leader.as_ref())?;
                let is_finished = leader.lag.records == 0 || offset < leader.log.start_offset;
                is_finished.then(|| (key.clone(), offset))
            });
            let finished = finished.collect();
            drop(self.submit(id, |token| Event::OffsetsFinished(token, id.clone(), finished)));
        }
    }

    /// Handles TxnOffsetCommit. The offsets take effect when the transaction commits.
    ///
    /// # Errors
    /// The caller must first verify with the transaction coordinator that the transaction is ongoing.
    pub async fn txn_offset_commit(
        &self,
        commit: TxnCommit,
    ) -> Result<offset_commit::Response, VerificationGuard> {
        let group_id = commit.request.group_id.clone();
        let topics = commit.request.topics.clone();
        let partitions = offset_commit::Request { topics, ..Default::default() };
        let waiter = self.submit(&group_id, |token| Event::TxnOffsetCommit(token, commit));
        match await_reply(waiter).await {
            Ok(GroupResponse::OffsetCommit(response)) => Ok(response),
            Ok(GroupResponse::Unverified(guard)) => Err(guard),
            other => Ok(offsets::commit::error_response(&partitions, reply_error(other))),
        }
    }

    /// Writes a transaction marker to one partition of `__consumer_offsets`.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` if this broker does not lead the partition, or `COORDINATOR_LOAD_IN_PROGRESS` while it loads.
    /// `COORDINATOR_NOT_AVAILABLE` during shutdown, if the write queue is full, or if the ISR is too small.
    pub fn end_transaction(
        &self,
        partition: i32,
        end: EndTransaction,
    ) -> Result<oneshot::Receiver<Reply<GroupResponse>>, ErrorCode> {
        self.submit_to(partition, |token| Event::EndTransaction(token, end))
    }

    /// Handles OffsetFetch. Returns one result per group, in request order, with the named
    /// partitions that are at their initial offset.
    pub async fn offset_fetch(
        &self,
        groups: Vec<OffsetFetch>,
    ) -> Vec<(offset_fetch::OffsetFetchResponseGroup, InitialOffsets)> {
        let mut waiters = Vec::with_capacity(groups.len());
        for group in groups {
            let group_id = group.group_id.clone();
            let waiter = self.submit_read(&group_id, |token| Event::OffsetFetch(token, group));
            waiters.push((group_id, waiter));
        }
        let mut responses = Vec::with_capacity(waiters.len());
        for (group_id, waiter) in waiters {
            responses.push(match await_reply(waiter).await {
                Ok(GroupResponse::OffsetFetch(response, initial)) => (response, initial),
                other => {
                    // Consumers before 3.9 do not retry OffsetFetch after COORDINATOR_NOT_AVAILABLE.
                    let error = match reply_error(other) {
                        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
                        error => error,
                    };
                    (offsets::fetch::error_response(&group_id, error), InitialOffsets::new())
                }
            });
        }
        responses
    }

    /// Handles OffsetDelete.
    pub async fn offset_delete(&self, request: offset_delete::Request) -> offset_delete::Response {
        if request.group_id.is_empty() {
            return offsets::delete::error_response(ErrorCode::InvalidGroupId);
        }
        let group_id = request.group_id.clone();
        let waiter = self.submit(&group_id, |token| Event::OffsetDelete(token, request));
        match await_reply(waiter).await {
            Ok(GroupResponse::OffsetDelete(response)) => response,
            other => offsets::delete::error_response(reply_error(other)),
        }
    }

    /// Describes groups, in the order of the request.
    pub async fn describe_groups(
        &self,
        version: i16,
        group_ids: Vec<StrBytes>,
    ) -> Vec<describe_groups::DescribedGroup> {
        let event = |token, ids| Event::DescribeGroups(token, version, ids);
        let described = |response| match response {
            GroupResponse::DescribeGroups(groups) => Some(groups),
            _ => None,
        };
        self.describe_each(group_ids, event, described).await
    }

    /// Describes each group through its shard, in request order.
    async fn describe_each<D: GroupDescription>(
        &self,
        group_ids: Vec<StrBytes>,
        event: impl Fn(Token, Vec<StrBytes>) -> Event,
        described: impl Fn(GroupResponse) -> Option<Vec<D>>,
    ) -> Vec<D> {
        let submit = |group_id: StrBytes| {
            let waiter = self.submit_read(&group_id, |token| event(token, vec![group_id.clone()]));
            (group_id, waiter)
        };
        let waiters: Vec<_> = group_ids.into_iter().map(submit).collect();
        let mut groups = Vec::with_capacity(waiters.len());
        for (group_id, waiter) in waiters {
            match await_reply(waiter).await.map(&described) {
                Ok(Some(found)) => groups.extend(found),
                Ok(None) => groups.push(D::rejected(group_id, ErrorCode::UnknownServerError)),
                Err(error) => groups.push(D::rejected(group_id, error)),
            }
        }
        groups
    }

    /// Lists the groups of all loaded partitions. The response has `COORDINATOR_LOAD_IN_PROGRESS` if a partition is loading
    /// or is unloaded during the listing, or if a `required` partition is not loaded.
    pub async fn list_groups(&self, required: &[i32]) -> list_groups::Response {
        let error = |error: ErrorCode| list_groups::Response {
            error_code: error.into(),
            ..Default::default()
        };
        let waiters = match self.submit_read_all(required, Event::ListGroups) {
            Ok(waiters) => waiters,
            Err(code) => return error(code),
        };
        let mut groups = Vec::new();
        for waiter in waiters {
            match await_reply(Ok(waiter)).await {
                Ok(GroupResponse::ListGroups(listed)) => groups.extend(listed),
                // The shard may be reloading here, in which case no other broker lists its groups.
                Err(ErrorCode::NotCoordinator) => {
                    return error(ErrorCode::CoordinatorLoadInProgress);
                }
                other => return error(reply_error(other)),
            }
        }
        list_groups::Response { groups, ..Default::default() }
    }

    /// Deletes groups. `group_ids` must not contain duplicates.
    pub async fn delete_groups(
        &self,
        group_ids: Vec<StrBytes>,
    ) -> Vec<delete_groups::DeletableGroupResult> {
        let submit = |group_id: StrBytes| {
            let ids = vec![group_id.clone()];
            let waiter = self.submit(&group_id, |token| Event::DeleteGroups(token, ids));
            (group_id, waiter)
        };
        let waiters: Vec<_> = group_ids.into_iter().map(submit).collect();
        let mut results = Vec::with_capacity(waiters.len());
        for (group_id, waiter) in waiters {
            match await_reply(waiter).await {
                Ok(GroupResponse::DeleteGroups(deleted)) => results.extend(deleted),
                other => results.push(describe::delete_result(&group_id, reply_error(other))),
            }
        }
        results
    }
}

/// Returns the error code for a failed reply or a response of the wrong type.
fn reply_error(reply: Reply<GroupResponse>) -> ErrorCode {
    match reply {
        Err(error) => error,
        Ok(_) => ErrorCode::UnknownServerError,
    }
}

fn join_error(member_id: StrBytes, error: ErrorCode) -> join_group::Response {
    join_group::Response { error_code: error.into(), member_id, ..Default::default() }
}

fn leave_error(error: ErrorCode) -> leave_group::Response {
    leave_group::Response { error_code: error.into(), ..Default::default() }
}
