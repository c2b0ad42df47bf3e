//! Validates offset commits and fetches against member epochs.
//!
//! A member may commit with an older epoch if it has owned the partitions since that epoch (KIP-1251). For other
//! partitions, another member may already have committed later offsets.

use protocol_codec::ErrorCode;
use protocol_codec::messages::offset_commit::Request;

use super::group::{Member, ModernGroup, Protocol};
use crate::group::event::OffsetFetch;

/// The first OffsetCommit version that supports member epochs.
const VERSION_MEMBER_EPOCH: i16 = 9;

impl<P: Protocol> ModernGroup<P> {
    /// Validates a commit as a whole. `version` is the OffsetCommit version, or `None` for TxnOffsetCommit, which
    /// supports member epochs in all versions.
    pub(crate) fn admit_commit(
        &self,
        version: Option<i16>,
        request: &Request,
    ) -> Result<(), ErrorCode> {
        let epoch = request.generation_id_or_member_epoch;
        let is_anonymous = request.member_id.is_empty() && request.group_instance_id.is_none();
        // The commit comes from a consumer with manual assignment or from an admin client.
        if epoch < 0 && (self.members.is_empty() || (version.is_none() && is_anonymous)) {
            return Ok(());
        }
        let member = self.members.get(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if !member.is_classic() && version.is_some_and(|version| version < VERSION_MEMBER_EPOCH) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let current = member.assignment.epochs.current;
        let owned_all = || {
            request.topics.iter().all(|topic| {
                let mut partitions = topic.partitions.iter().map(|p| p.partition_index);
                partitions.all(|p| {
                    P::assigned_epoch(self, member, topic, p).is_some_and(|since| since <= epoch)
                })
            })
        };
        let is_older = (0..current).contains(&epoch);
        if epoch == current || (is_older && owned_all()) { Ok(()) } else { Err(stale(member)) }
    }

    /// Validates an offset fetch. A request with a member ID needs the current epoch, so that a stale member cannot
    /// resume from another member's offsets.
    pub(crate) fn admit_fetch(&self, request: &OffsetFetch) -> Result<(), ErrorCode> {
        let Some(member_id) = &request.member_id else {
            return if request.member_epoch < 0 { Ok(()) } else { Err(ErrorCode::UnknownMemberId) };
        };
        let member = self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        let is_current = request.member_epoch == member.assignment.epochs.current;
        if is_current { Ok(()) } else { Err(stale(member)) }
    }
}

fn stale<P: Protocol>(member: &Member<P>) -> ErrorCode {
    if member.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}
