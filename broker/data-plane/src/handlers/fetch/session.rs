//! Resolves a Fetch request and its fetch session to a list of partitions (KIP-227).

use broker_coordinator::runtime::owned::owned_str;
use broker_replication::HostedPartition;
use broker_replication::fetch_session::{
    FINAL_EPOCH, FetchKey, FetchPosition, FetchSession, INITIAL_EPOCH, SessionOwner, next_epoch,
};
use broker_replication::fetch_tags::FollowerTags;
use protocol_codec::messages::fetch::{FetchPartition, ForgottenTopic, Request};
use protocol_codec::topic_partition::TOPIC_NAME_BYTES_MAX;
use protocol_codec::{ErrorCode, LeaderEpoch, Offset, StrBytes, Uuid};

use super::read::PartitionRead;
use crate::broker::Broker;
use crate::handlers::absent::absent;

/// The first version that identifies topics by id.
const TOPIC_IDS_FROM: i16 = 13;

/// The first version with fetch sessions.
const SESSIONS_FROM: i16 = 7;

/// The maximum number of partitions in a consumer's session that have never existed. Each response repeats their errors,
/// so more would let a small request cause a large response.
const UNKNOWN_PARTITIONS_MAX: usize = 1_000;

/// How a request uses fetch sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchKind {
    /// The request lists all partitions, and no session is kept.
    Sessionless,
    /// The request lists all partitions, and the client wants a session for them.
    Full,
    /// The partitions come from an existing session.
    Incremental,
}

/// The session of a fetch in progress. A session taken from the cache is always returned, either on close or when the
/// request is dropped.
#[derive(Debug)]
pub(super) struct FetchContext<'a> {
    broker: &'a Broker,
    owner: SessionOwner<'a>,
    pub(super) kind: FetchKind,
    session: FetchSession,
}

/// Creates or looks up the session for a request and applies the request's partition changes.
pub(super) fn open<'a>(
    broker: &'a Broker,
    owner: SessionOwner<'a>,
    version: i16,
    request: Request,
) -> Result<FetchContext<'a>, ErrorCode> {
    let by_id = version >= TOPIC_IDS_FROM;
    let sessions = broker.fetch_sessions();
    if !is_incremental(version, &request) {
        if request.session_id != 0 {
            sessions.remove(owner, request.session_id);
        }
        let wants_none = version < SESSIONS_FROM || request.session_epoch == FINAL_EPOCH;
        let mut session = FetchSession::new(by_id);
        if has_duplicate_partitions(&request) {
            for_each_partition(request, |key, wanted| session.set(key, wanted));
        } else {
            for_each_partition(request, |key, wanted| _ = session.push(key, wanted));
        }
        let kind = if wants_none { FetchKind::Sessionless } else { FetchKind::Full };
        return Ok(FetchContext { broker, owner, kind, session });
    }
    let mut opened = resume(broker, owner, version, (request.session_id, request.session_epoch))?;
    opened.update(request);
    Ok(opened)
}

/// Returns whether the request continues a session.
pub(super) fn is_incremental(version: i16, request: &Request) -> bool {
    version >= SESSIONS_FROM && ![INITIAL_EPOCH, FINAL_EPOCH].contains(&request.session_epoch)
}

/// Takes the session with this ID and epoch out of the cache.
pub(super) fn resume<'a>(
    broker: &'a Broker,
    owner: SessionOwner<'a>,
    version: i16,
    position: (i32, i32),
) -> Result<FetchContext<'a>, ErrorCode> {
    let by_id = version >= TOPIC_IDS_FROM;
    let now_ms = broker.clock().monotonic_ms();
    let mut session = broker.fetch_sessions().take(owner, position, by_id, now_ms)?;
    session.sweep(now_ms);
    Ok(FetchContext { broker, owner, kind: FetchKind::Incremental, session })
}

/// Looks up the active partitions that are new, were not found, or whose lookup may be stale.
pub(super) fn resolve(broker: &Broker, session: &mut FetchSession) {
    if session.active().all(|entry| entry.is_resolved) {
        return;
    }
    let topics = broker.replicas().topics();
    let image = broker.image();
    let by_id = session.uses_topic_ids;
    session.update_active(|entry| {
        if entry.is_resolved {
            return;
        }
        let FetchKey { topic, topic_id, partition } = &entry.key;
        let found = if by_id { topics.by_id(topic_id) } else { topics.by_name(topic) };
        let metadata = || {
            let metadata =
                if by_id { image.topics.by_id(topic_id) } else { image.topics.by_name(topic) };
            metadata.map(|topic| &**topic)
        };
        entry.partition = match (found, &entry.name) {
            (Some(topic), _) => {
                if by_id {
                    entry.name = Some(topic.name.clone());
                }
                topic.partition(*partition).cloned().ok_or_else(|| absent(metadata(), *partition))
            }
            // The session knows this topic's name, so it can detect that the topic was recreated with a new id.
            (None, Some(name))
                if matches!(topics.partition(name, *partition), HostedPartition::Local(_)) =>
            {
                Err(ErrorCode::InconsistentTopicId)
            }
            (None, None) if by_id => match metadata() {
                Some(topic) => {
                    entry.name = Some(topic.name.clone());
                    Err(absent(Some(topic), *partition))
                }
                None => Err(ErrorCode::UnknownTopicId),
            },
            (None, _) => Err(absent(metadata(), *partition)),
        };
        entry.is_resolved = entry.partition.is_ok();
    });
}

impl FetchContext<'_> {
    pub(super) fn session(&mut self) -> &mut FetchSession {
        &mut self.session
    }

    /// Returns the session ID and the session epoch of the request that continues the session.
    pub(super) fn position(&self) -> (i32, i32) {
        (self.session.id, self.session.epoch)
    }

    /// Applies the partition changes of the request that continues the session.
    pub(super) fn update(&mut self, request: Request) {
        let session = &mut self.session;
        session.remove_all(request.forgotten_topics_data.iter().flat_map(|forgotten| {
            let ForgottenTopic { topic, topic_id, partitions } = forgotten;
            partitions.iter().map(move |partition| key(topic.clone(), *topic_id, *partition))
        }));
        for_each_partition(request, |key, wanted| session.set(key, wanted));
        session.epoch = next_epoch(session.epoch);
        if session.is_empty() {
            // As in Kafka, a session without partitions is closed.
            self.broker.fetch_sessions().remove(self.owner, session.id);
            session.id = 0;
            self.kind = FetchKind::Sessionless;
        }
    }

    /// Discards a consumer's session if it has a denied partition, or too many that have never existed. An unknown topic
    /// ID has no name to authorize, so unknown partitions count as denied unless the client `may_read_any` topic.
    ///
    /// Removing only that partition would hide its error, because the client does not name it again. Without a session,
    /// the client sends full requests, and it gets a new session once all of its partitions are valid.
    pub(super) fn discard_if_invalid(
        &mut self,
        reads: &[PartitionRead],
        may_read_any: impl FnOnce() -> bool,
    ) {
        if self.owner.is_follower || self.kind == FetchKind::Sessionless {
            return;
        }
        let mut reads = reads.iter();
        let mut is_valid = true;
        let mut unknown = 0;
        self.session.update_active(|entry| {
            let Some(read) = reads.next() else { return };
            entry.has_existed |= !matches!(
                read.error,
                ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition
            );
            is_valid &= read.error != ErrorCode::TopicAuthorizationFailed;
            if !entry.has_existed {
                unknown += 1;
                is_valid &= entry.key.topic.len() <= TOPIC_NAME_BYTES_MAX;
            }
        });
        if is_valid && (unknown == 0 || unknown <= UNKNOWN_PARTITIONS_MAX && may_read_any()) {
            return;
        }
        if self.kind == FetchKind::Incremental {
            // The client sees an ordinary eviction: its next request gets FETCH_SESSION_ID_NOT_FOUND.
            self.broker.fetch_sessions().remove(self.owner, self.session.id);
        } else {
            self.kind = FetchKind::Sessionless;
        }
    }

    /// Returns the id of the session that existed before this request, or 0.
    pub(super) fn session_id(&self) -> i32 {
        if self.kind == FetchKind::Incremental { self.session.id } else { 0 }
    }

    /// Ends the request. Returns the session's id for the response, 0 for none.
    pub(super) fn close(mut self) -> i32 {
        match self.kind {
            FetchKind::Sessionless => 0,
            FetchKind::Incremental => self.session.id,
            FetchKind::Full => {
                let session = std::mem::take(&mut self.session);
                self.broker.fetch_sessions().create(
                    self.owner,
                    session,
                    self.broker.clock().monotonic_ms(),
                )
            }
        }
    }
}

impl Drop for FetchContext<'_> {
    fn drop(&mut self) {
        if self.kind == FetchKind::Incremental {
            let session = std::mem::take(&mut self.session);
            self.broker.fetch_sessions().put_back(
                self.owner,
                session,
                self.broker.clock().monotonic_ms(),
            );
        }
    }
}

/// Returns whether the request lists a partition twice. No real client does, and this check is cheaper than a lookup
/// per partition.
fn has_duplicate_partitions(request: &Request) -> bool {
    let keys = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|entry| (&*topic.topic, topic.topic_id, entry.partition))
    });
    if keys.clone().is_sorted_by(|a, b| a < b) {
        return false;
    }
    let mut keys: Vec<_> = keys.collect();
    keys.sort_unstable();
    keys.windows(2).any(|pair| pair.first() == pair.last())
}

/// Calls `each` for every requested partition. Names are copied so that a delayed fetch does not keep its request
/// buffer alive.
fn for_each_partition(request: Request, mut each: impl FnMut(FetchKey, FetchPosition)) {
    for topic in request.topics {
        let name = owned_str(&topic.topic);
        for partition in topic.partitions {
            let key = key(name.clone(), topic.topic_id, partition.partition);
            each(key, fetch_position(&partition));
        }
    }
}

fn key(topic: StrBytes, topic_id: Uuid, partition: i32) -> FetchKey {
    FetchKey { topic, topic_id, partition }
}

fn fetch_position(partition: &FetchPartition) -> FetchPosition {
    FetchPosition {
        fetch_offset: Offset(partition.fetch_offset),
        max_bytes: partition.partition_max_bytes,
        current_leader_epoch: LeaderEpoch::from_wire(partition.current_leader_epoch),
        last_fetched_epoch: LeaderEpoch::from_wire(partition.last_fetched_epoch),
        log_start_offset: Offset::from_wire(partition.log_start_offset),
        tags: FollowerTags::decode(partition),
    }
}
