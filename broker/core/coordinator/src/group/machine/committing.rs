//! Offset commits, fetches and expiration, and the admin APIs for groups and offsets.

use std::ops::Bound;

use protocol_codec::messages::{offset_commit, offset_delete};
use protocol_codec::{ErrorCode, ProducerId, StrBytes};
use storage::{EndTransaction, ProducerBatch};
use tracing::info;

use super::GroupMachine;
use crate::group::comparison::{Comparison, CopyMode};
use crate::group::describe;
use crate::group::event::{
    FinishedOffsets, GroupResponse, Now, OffsetFetch, Outcome, Token, TxnCommit,
};
use crate::group::kind::Group;
use crate::group::offsets;
use crate::group::offsets::new_partitions::ConsumedTopics;
use crate::group::record::{GroupRecord, INVALID_OFFSET, STRING_BYTES_MAX};
use crate::runtime::StateMachine;
use crate::runtime::machine::EntryKind;

impl GroupMachine {
    pub(super) fn commit(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        version: i16,
        request: &offset_commit::Request,
    ) {
        let mut ctx = context!(self, now, out);
        let admitted = if request.group_id.len() > STRING_BYTES_MAX {
            Err(ErrorCode::InvalidGroupId)
        } else {
            match self.groups.get(&request.group_id) {
                Some(Group::Consumer(group)) => group.admit_commit(Some(version), request),
                Some(Group::Streams(group)) => group.admit_commit(Some(version), request),
                Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
                group => {
                    let group = group.and_then(Group::classic);
                    offsets::commit::admit(&mut ctx, group, version, request)
                }
            }
        };
        let response = self.write_offsets(now, out, admitted, request);
        out.reply(token, GroupResponse::OffsetCommit(response));
    }

    pub(super) fn copy_offsets(
        &mut self,
        now: Now,
        out: &mut Outcome,
        mode: CopyMode,
        mut request: offset_commit::Request,
    ) -> Result<Comparison, ErrorCode> {
        let group = self.groups.get(&request.group_id);
        let comparison = offsets::copy::compare(group, &self.offsets, &request)?;
        if !comparison.admits(mode)? {
            return Ok(comparison);
        }
        // The clock of an earlier coordinator may have been ahead, and the copy must not seem to precede its members.
        let copied_ms = now.wall_ms.max(group.and_then(Group::empty_since_ms).unwrap_or(0));
        if mode == CopyMode::Sync {
            // Rewriting old offsets keeps them from expiring while the other cluster has them.
            let fresh_ms = now.wall_ms.saturating_sub(self.config.offsets_retention_ms / 10);
            offsets::copy::remove_unchanged(&self.offsets, fresh_ms, &mut request);
        }
        let response = self.write_offsets(now, out, Ok(()), &request);
        for record in &mut out.records {
            if let GroupRecord::Offset { value: Some(value), .. } = record {
                value.barnabas_copied = true;
                value.barnabas_last_copy = INVALID_OFFSET;
                value.commit_timestamp = copied_ms;
            }
        }
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let failed = partitions.find(|partition| partition.error_code != 0);
        failed.and_then(|it| ErrorCode::from_code(it.error_code)).map_or(Ok(comparison), Err)
    }

    /// Handles TxnOffsetCommit. The records take effect when the transaction commits.
    pub(super) fn commit_in_transaction(
        &mut self,
        now: Now,
        token: Token,
        commit: &TxnCommit,
    ) -> Outcome {
        let mut out = Outcome::default();
        let TxnCommit { producer_id, producer_epoch, version, verification, request } = commit;
        let batch = ProducerBatch::of_coordinator(ProducerId(*producer_id), *producer_epoch);
        let is_ongoing = self.offsets.has_transaction(*producer_id, *producer_epoch);
        if !is_ongoing && !self.verifications.admits(&batch, *verification) {
            out.reply(token, GroupResponse::Unverified(self.verifications.begin(&batch)));
            return out;
        }
        let admitted = if request.group_id.len() > STRING_BYTES_MAX {
            Err(ErrorCode::InvalidGroupId)
        } else {
            let admitted = match self.groups.get(&request.group_id) {
                Some(Group::Consumer(group)) => group.admit_commit(None, request),
                Some(Group::Streams(group)) => group.admit_commit(None, request),
                Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
                group => {
                    let group = group.and_then(Group::classic);
                    offsets::commit::admit_transactional(group, *version, request)
                }
            };
            admitted
                .map_err(|error| offsets::commit::in_transaction(error, *version))
                .and_then(|()| {
                    let pending = offsets::commit::pending_size(request);
                    let admitted = self.charges.admit(&request.group_id, pending);
                    admitted.map_err(|_| ErrorCode::InvalidCommitOffsetSize)
                })
                .and_then(|()| self.producers.admit_commit(batch.producer_id, *producer_epoch))
        };
        let response = self.write_offsets(now, &mut out, admitted, request);
        out.reply(token, GroupResponse::OffsetCommit(response));
        let producer_id = *producer_id;
        let producer_epoch = *producer_epoch;
        out.entry = EntryKind::InTransaction { producer_id, producer_epoch };
        if !out.records.is_empty() {
            self.verifications.end(batch.producer_id);
        }
        for record in &out.records {
            self.replay_pending(producer_id, producer_epoch, record.clone());
        }
        let replayed = out.records.len();
        self.finish(now, out, replayed)
    }

    fn write_offsets(
        &mut self,
        now: Now,
        out: &mut Outcome,
        admitted: Result<(), ErrorCode>,
        request: &offset_commit::Request,
    ) -> offset_commit::Response {
        if let Err(error) = admitted {
            return offsets::commit::error_response(request, error);
        }
        let committed = self.offsets.group(&request.group_id);
        let is_new_group = committed.is_none() && !self.groups.contains_key(&request.group_id);
        offsets::commit::commit(&mut context!(self, now, out), is_new_group, committed, request)
    }

    pub(super) fn end_transaction(&mut self, out: &mut Outcome, token: Token, end: EndTransaction) {
        let admitted = self.producers.admit_end(&end);
        if admitted.is_ok() {
            self.verifications.end(end.producer_id);
            self.replay_end(end.producer_id.0, end.marker.committed);
            out.entry = EntryKind::End(end);
        }
        out.reply(token, GroupResponse::TransactionEnded(admitted));
    }

    pub(super) fn fetch(&self, request: &OffsetFetch) -> GroupResponse {
        let admitted = match self.groups.get(&request.group_id) {
            Some(Group::Consumer(group)) => group.admit_fetch(request),
            Some(Group::Streams(group)) => group.admit_fetch(request),
            _ => Ok(()),
        };
        let mut response = match admitted {
            Ok(()) => offsets::fetch::fetch(&self.offsets, request),
            Err(error) => offsets::fetch::error_response(&request.group_id, error),
        };
        // Only a request that names its partitions can come from a consumer that is about to fetch them.
        let initial = request
            .topics
            .is_some()
            .then(|| self.consumed_topics(&request.group_id).complete(&mut response));
        GroupResponse::OffsetFetch(response, initial.unwrap_or_default())
    }

    pub(crate) fn consumed_topics<'a>(&'a self, group_id: &'a StrBytes) -> ConsumedTopics<'a> {
        ConsumedTopics::new(&self.image, &self.offsets, group_id, self.groups.get(group_id))
    }

    pub(super) fn describe_groups(&self, version: i16, group_ids: &[StrBytes]) -> GroupResponse {
        let describe =
            |id| describe::describe(&self.config, &self.image, self.groups.get(id), id, version);
        GroupResponse::DescribeGroups(group_ids.iter().map(describe).collect())
    }

    pub(super) fn list_groups(&self) -> GroupResponse {
        GroupResponse::ListGroups(describe::list(self.groups.values()))
    }

    pub(super) fn delete_offsets(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        request: &offset_delete::Request,
    ) {
        let group = self.groups.get(&request.group_id);
        let mut ctx = context!(self, now, out);
        let response = offsets::delete::delete(&mut ctx, group, &self.offsets, request);
        out.reply(token, GroupResponse::OffsetDelete(response));
    }

    pub(super) fn delete_groups(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        group_ids: &[StrBytes],
    ) {
        let mut ctx = context!(self, now, out);
        let mut results = Vec::with_capacity(group_ids.len());
        for group_id in group_ids {
            let error = describe::may_delete(self.groups.get(group_id));
            if error == ErrorCode::None {
                offsets::delete::delete_all(&mut ctx, &self.offsets, group_id);
                let group = self.groups.get(group_id);
                ctx.out.records.extend(group.map(Group::tombstones).unwrap_or_default());
                let habit = self.habits.get(group_id);
                ctx.out.records.extend(habit.map(|_| GroupRecord::habit(group_id, None)));
                info!("The group {group_id} was deleted");
            }
            results.push(describe::delete_result(group_id, error));
        }
        out.reply(token, GroupResponse::DeleteGroups(results));
    }

    /// Expires offsets, and removes groups that have neither members nor offsets left.
    pub(super) fn clean_up(&mut self, now: Now, out: &mut Outcome) {
        let ctx = context!(self, now, out);
        self.overdue = offsets::expire::select_overdue(&ctx, self.groups.values(), &self.offsets);
        self.expire_groups(now, out, (Bound::Unbounded, Bound::Unbounded));
    }

    /// Expires the overdue offsets of a group if all of them are `finished`. Otherwise, the next cleanup asks again.
    pub(super) fn expire_finished(
        &mut self,
        now: Now,
        out: &mut Outcome,
        group_id: &StrBytes,
        finished: &FinishedOffsets,
    ) {
        let Some(group) = self.groups.get(group_id) else { return };
        let overdue = offsets::expire::overdue(&context!(self, now, out), group, &self.offsets);
        let is_finished = overdue.into_iter().all(|(topic, index, offset)| {
            let partition = self.image.topics.by_name(topic).and_then(|it| it.partition(index));
            finished
                .get(&(topic.clone(), index))
                .map_or(partition.is_none(), |it| *it == offset.offset)
        });
        if self.overdue.remove(group_id) && is_finished {
            self.expire_groups(now, out, (Bound::Included(group_id), Bound::Included(group_id)));
        }
    }

    fn expire_groups(
        &mut self,
        now: Now,
        out: &mut Outcome,
        ids: (Bound<&StrBytes>, Bound<&StrBytes>),
    ) {
        let mut ctx = context!(self, now, out);
        for (id, group) in self.groups.range::<StrBytes, _>(ids) {
            let keeps_overdue = self.overdue.contains(id);
            let nothing_left =
                offsets::expire::expire(&mut ctx, group, &self.offsets, keeps_overdue);
            if nothing_left && group.is_idle() {
                ctx.out.records.extend(group.tombstones());
                let habit = self.habits.get(id);
                ctx.out.records.extend(habit.map(|_| GroupRecord::habit(id, None)));
            }
        }
    }
}
