//! Code shared by ShareFetch and ShareAcknowledge: member validation, partition lookup and acknowledgements.

use std::collections::HashMap;
use std::sync::Arc;

use broker_coordinator::share::key::{ShareKey, TopicIdPartition};
use broker_coordinator::share::partition::acknowledge::{Ack, AckType};
use broker_coordinator::share::session::{MemberState, SessionMember};
use broker_coordinator::share::standing::reserved_from;
use broker_replication::Leadership;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::MetadataImage;
use controller::image::features::SHARE_VERSION;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::absent::absent;
use crate::broker::Broker;
use crate::share::failing;
use crate::share::leader::{AckFailure, AckReceiver, ShareLeader};

/// An acknowledgement batch as it appears in the request, before validation.
#[derive(Debug, Clone)]
pub(crate) struct AckBatch {
    pub first: i64,
    pub last: i64,
    pub types: Vec<i8>,
}

/// Converts the acknowledgement batches of either request type.
macro_rules! ack_batches {
    ($batches:expr) => {
        $batches
            .iter()
            .map(|batch| $crate::handlers::share_partition::AckBatch {
                first: batch.first_offset,
                last: batch.last_offset,
                types: batch.acknowledge_types.clone(),
            })
            .collect::<Vec<_>>()
    };
}
pub(crate) use ack_batches;

/// The longest member id that Kafka accepts: the length of a UUID with hyphens.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// Returns whether `id` is a valid ID for a member of a share group.
pub(crate) fn is_valid_member_id(id: &str) -> bool {
    (1..=MEMBER_ID_CHARS_MAX).contains(&id.chars().count())
}

/// Checks that share groups are enabled and that the client may perform `operation` on the group.
///
/// # Errors
/// `UnsupportedVersion` or `GroupAuthorizationFailed`.
pub fn check_group_access(
    broker: &Broker,
    context: &RequestContext,
    operation: Operation,
    group: &str,
) -> Result<(), ErrorCode> {
    let group = Resource::Group(group);
    if broker.image().features.level(SHARE_VERSION) == 0 {
        Err(ErrorCode::UnsupportedVersion)
    } else if broker.allows(context, operation, group) {
        Ok(())
    } else {
        Err(group.denied())
    }
}

/// Validates and authorizes the group id and the member id of a request.
///
/// # Errors
/// `InvalidRequest` if an id is missing or invalid, or the error of [`check_group_access`].
pub fn member(
    broker: &Broker,
    context: &RequestContext,
    group: Option<&StrBytes>,
    member: Option<&StrBytes>,
) -> Result<SessionMember, ErrorCode> {
    let group = group.ok_or(ErrorCode::InvalidRequest)?;
    check_group_access(broker, context, Operation::Read, group)?;
    let member = member.filter(|id| is_valid_member_id(id));
    Ok(SessionMember::new(group, member.ok_or(ErrorCode::InvalidRequest)?))
}

/// Looks up share partitions and caches authorization results for one request.
#[derive(Debug)]
pub(crate) struct ShareLookup<'a> {
    pub broker: &'a Broker,
    pub context: &'a RequestContext,
    pub image: Arc<MetadataImage>,
    /// The cached Read permission for each topic looked up so far.
    may_read: HashMap<Uuid, bool>,
    /// Whether [`ShareLookup::reauthorize`] has checked the group since `image` was loaded.
    may_read_group: bool,
    /// The group's acquisition lock duration, once one of its partitions has been looked up.
    lock_ms: Option<i64>,
    /// The time by which the locks of the records in the response exceed that duration.
    pub extra_lock_ms: i64,
    /// Whether the group delivers in key order. It is `false` until one of its partitions has been looked up.
    pub is_key_ordered: bool,
    /// Whether the member may have left records to others.
    pub has_yielded: bool,
}

impl<'a> ShareLookup<'a> {
    /// Creates a lookup on the current metadata image.
    pub(super) fn new(broker: &'a Broker, context: &'a RequestContext) -> Self {
        let image = broker.image();
        let may_read = HashMap::new();
        Self {
            broker,
            context,
            image,
            may_read,
            may_read_group: false,
            lock_ms: None,
            extra_lock_ms: 0,
            is_key_ordered: false,
            has_yielded: false,
        }
    }

    /// Loads the current metadata after a wait, and discards the authorization results if it has changed.
    ///
    /// This must precede the acquisition of records, because an acquisition raises their delivery count even if the
    /// response is never sent.
    ///
    /// # Errors
    /// `GroupAuthorizationFailed` if the client may no longer read the group, or its credential was revoked. In the
    /// second case the connection is closed instead of receiving the response.
    pub(crate) fn reauthorize(&mut self, group: &str) -> Result<(), ErrorCode> {
        let broker = self.broker;
        let group = Resource::Group(group);
        let connection = &self.context.connection;
        let confirmed = broker.authenticator().confirm(connection, || broker.clock().wall_ms());
        confirmed.map_err(|_| group.denied())?;
        // The authorizer applies a change before its image is published.
        let image = broker.image();
        if !Arc::ptr_eq(&image, &self.image) {
            self.image = image;
            self.may_read.clear();
            self.may_read_group = false;
        }
        if !self.may_read_group && !broker.allows(self.context, Operation::Read, group) {
            return Err(group.denied());
        }
        self.may_read_group = true;
        Ok(())
    }

    /// Returns the group's share partition.
    ///
    /// # Errors
    /// The partition is unknown, unauthorized or not led by this broker, or its share state cannot be created.
    pub(super) fn leader(
        &mut self,
        group: &StrBytes,
        partition_key: TopicIdPartition,
    ) -> Result<Arc<ShareLeader>, ErrorCode> {
        let (topic_id, index) = partition_key;
        let Self { broker, context, image, may_read, lock_ms, is_key_ordered, .. } = self;
        let topic = image.topics.by_id(&topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let resource = Resource::Topic(&topic.name);
        let cached = may_read.entry(topic_id);
        if !*cached.or_insert_with(|| broker.allows(context, Operation::Read, resource)) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        let topics = broker.replicas().topics();
        let local = topics.by_id(&topic_id).and_then(|topic| topic.partition(index));
        let partition = local.ok_or_else(|| absent(Some(topic), index))?;
        if !partition.is_leader() || partition.is_suspended() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let key = ShareKey::new(group, topic_id, index);
        let leader =
            broker.shares().leader(context.connection.principal(), image, key, partition)?;
        let config = leader.group.load().partition;
        *lock_ms = Some(config.lock_ms);
        *is_key_ordered = config.is_key_ordered;
        Ok(leader)
    }

    /// Returns the `acquisition_lock_timeout_ms` for a response to a member of this group.
    pub(crate) fn lock_timeout_ms(&self, group: &StrBytes) -> i32 {
        let configured = || self.broker.config().share_group(&self.image, group).partition.lock_ms;
        i32::try_from(self.lock_ms.unwrap_or_else(configured) + self.extra_lock_ms)
            .unwrap_or(i32::MAX)
    }

    /// Calls `act` with the member's state and the time. Returns `None` if its session has ended.
    pub(super) fn with_member<T>(
        &self,
        member: &SessionMember,
        act: impl FnOnce(&mut MemberState, i64) -> T,
    ) -> Option<T> {
        let now_ms = self.broker.clock().monotonic_ms();
        let owner = self.context.connection.principal();
        self.broker.shares().sessions().with_member(owner, member, now_ms, |it| act(it, now_ms))
    }

    /// Returns the number of failed deliveries from which the member leaves the records of `leader` to other members.
    pub(super) fn deliveries_max(&mut self, member: &SessionMember, leader: &ShareLeader) -> i16 {
        let config = leader.group.load().partition;
        let reserved = reserved_from(&config);
        if !leader.has_delivered(reserved) {
            // The lowest limit excludes no record, so the sessions need not be scanned.
            return reserved;
        }
        let now_ms = self.broker.clock().monotonic_ms();
        let owner = self.context.connection.principal();
        let partition = (leader.key.topic_id, leader.key.partition);
        let sessions = self.broker.shares().sessions();
        let deliveries_max = sessions.deliveries_max(owner, member, partition, now_ms, &config);
        self.has_yielded |= deliveries_max < i16::MAX;
        let from = self.with_member(member, |it, _| it.standing.hands_over_from(&config));
        let from = from.unwrap_or(reserved);
        if leader.has_failed(from) {
            let count = sessions.count_of(&leader.key);
            if !leader.handover.lock().waits(now_ms, count, &config) {
                return deliveries_max;
            }
            self.has_yielded = true;
        }
        deliveries_max.min(from)
    }

    /// Reports the partitions whose failed records this member should not get before other members have had a chance.
    /// Returns whether it has waited for the group coordinator.
    pub(super) async fn report_failing(
        &mut self,
        member: &SessionMember,
        partitions: &[TopicIdPartition],
    ) -> bool {
        let standing = self.with_member(member, |it, _| it.standing);
        let Some(standing) = standing.filter(|it| !it.is_working()) else { return false };
        let now_ms = self.broker.clock().monotonic_ms();
        let mut due = Vec::new();
        for leader in partitions.iter().filter_map(|key| self.leader(&member.group, *key).ok()) {
            let config = leader.group.load().partition;
            let from = standing.hands_over_from(&config);
            if !leader.has_delivered(reserved_from(&config)) {
                leader.handover.lock().end();
            } else if leader.has_failed(from) && leader.handover.lock().begin_report(now_ms) {
                due.push(leader);
            }
        }
        if !due.is_empty() {
            // Boxed, so that the future of every other fetch stays small.
            Box::pin(failing::report(self.broker.share_context(), &member.group, &due)).await;
        }
        !due.is_empty()
    }

    /// Returns the partition's current leader, for clients that contacted the wrong broker.
    pub(super) fn leadership(&self, (topic_id, index): TopicIdPartition) -> Option<Leadership> {
        let partition = self.image.topics.by_id(&topic_id)?.partition(index)?;
        Some(Leadership { leader: partition.leader, epoch: partition.leader_epoch })
    }

    /// Applies a member's acknowledgements for a partition. Returns a future that completes when they are persisted, or
    /// `None` if there is nothing to wait for.
    ///
    /// # Errors
    /// The batches are invalid, the partition is not available here, or the member does not hold the records.
    pub(super) fn acknowledge(
        &mut self,
        member: &SessionMember,
        partition_key: TopicIdPartition,
        batches: &[AckBatch],
        may_renew: bool,
    ) -> Result<Option<AckReceiver>, AckFailure> {
        self.image.topics.by_id(&partition_key.0).ok_or(ErrorCode::UnknownTopicId)?;
        let acks = parse_acks(batches, may_renew)?;
        self.with_member(member, |it, now_ms| it.pace.acknowledged(now_ms, partition_key, &acks));
        let leader = self.leader(&member.group, partition_key)?;
        if acks.is_empty() {
            return Ok(None);
        }
        let now_ms = self.broker.clock().monotonic_ms();
        let persisted = leader.acknowledge(now_ms, &member.id, &acks);
        if persisted.is_ok() {
            self.broker.shares().metrics().acknowledged(&acks);
            self.with_member(member, |it, now_ms| {
                it.standing.acknowledged(now_ms, partition_key, &acks);
                if acks.iter().any(|ack| ack.kind == AckType::Renew) {
                    let until_ms = now_ms + leader.group.load().partition.lock_ms;
                    it.pace.renewed(until_ms);
                    it.standing.locked(until_ms);
                }
            });
        } else {
            self.broker.shares().metrics().refused();
        }
        self.broker.shares().follow_up(&leader);
        persisted
    }
}

/// Waits until the acknowledgements are persisted. Returns the error code and the error message for the response.
pub(crate) async fn await_acks(
    pending: Result<Option<AckReceiver>, AckFailure>,
) -> (ErrorCode, Option<StrBytes>) {
    let written = match pending {
        Ok(Some(persisted)) => persisted.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)),
        Ok(None) => Ok(()),
        Err(failure) => return (failure.code(), failure.message()),
    };
    (written.err().unwrap_or(ErrorCode::None), None)
}

/// Converts batches to ranges with one acknowledgement type each. Offsets must increase, and a batch must have either
/// one type or one per offset.
fn parse_acks(batches: &[AckBatch], may_renew: bool) -> Result<Vec<Ack>, ErrorCode> {
    let mut acks = Vec::<Ack>::new();
    let mut previous_last = -1;
    for batch in batches {
        let count =
            usize::try_from(batch.last.saturating_sub(batch.first).saturating_add(1)).unwrap_or(0);
        let is_valid = count > 0
            && batch.first >= previous_last
            && (batch.types.len() == 1 || batch.types.len() == count);
        if !is_valid {
            return Err(ErrorCode::InvalidRequest);
        }
        previous_last = batch.last;
        if let [only] = *batch.types {
            acks.push(Ack {
                first: batch.first,
                last: batch.last,
                kind: ack_type(only, may_renew)?,
            });
            continue;
        }
        for (offset, code) in (batch.first..).zip(&batch.types) {
            let kind = ack_type(*code, may_renew)?;
            let continues = |before: &&mut Ack| before.kind == kind && before.last + 1 == offset;
            match acks.last_mut().filter(continues) {
                Some(before) => before.last = offset,
                None => acks.push(Ack { first: offset, last: offset, kind }),
            }
        }
    }
    Ok(acks)
}

fn ack_type(id: i8, may_renew: bool) -> Result<AckType, ErrorCode> {
    match id {
        0 => Ok(AckType::Gap),
        1 => Ok(AckType::Accept),
        2 => Ok(AckType::Release),
        3 => Ok(AckType::Reject),
        4 if may_renew => Ok(AckType::Renew),
        _ => Err(ErrorCode::InvalidRequest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merges_ack_ranges_and_rejects_invalid_batches() {
        let batch = |first, last, types: &[i8]| AckBatch { first, last, types: types.to_vec() };
        let rows = |batches: &[AckBatch], may_renew| {
            let acks = parse_acks(batches, may_renew)?;
            Ok(acks.iter().map(|ack| (ack.first, ack.last, ack.kind)).collect::<Vec<_>>())
        };
        let good = [batch(3, 6, &[1]), batch(7, 10, &[2, 2, 0, 4])];
        let expected = [
            (3, 6, AckType::Accept),
            (7, 8, AckType::Release),
            (9, 9, AckType::Gap),
            (10, 10, AckType::Renew),
        ];
        assert_eq!(rows(&good, true), Ok(expected.to_vec()));
        assert_eq!(rows(&good, false), Err(ErrorCode::InvalidRequest));
        let bad = [
            vec![batch(3, 2, &[1])],
            vec![batch(3, 4, &[])],
            vec![batch(3, 5, &[1, 1])],
            vec![batch(3, 3, &[9])],
            vec![batch(3, 5, &[1]), batch(4, 6, &[1])],
            vec![batch(i64::MIN, i64::MAX, &[1])],
        ];
        for batches in bad {
            assert_eq!(rows(&batches, true), Err(ErrorCode::InvalidRequest), "{batches:?}");
        }
    }
}
