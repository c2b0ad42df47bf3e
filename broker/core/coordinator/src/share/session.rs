//! Share sessions (KIP-932): the partitions that a member fetches from this broker. Requests are incremental and carry
//! an epoch, which detects lost and duplicated ones.
//!
//! A session ends on request or with its connection, and its acquired records are then released.
//!
//! A session belongs to the principal that opened it. Other principals cannot use, replace or close it.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use broker_config::share_group::SharePartitionConfig;
use node_common::fair_cache::{CacheLimits, CacheUsage, FairCache};
use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::{ErrorCode, StrBytes};

use super::key::{ShareKey, TopicIdPartition};
use super::pace::Pace;
use super::standing::{Standing, reserved_from};
use crate::runtime::owned::owned_str;

/// The epoch of a request that opens a session.
pub const INITIAL_EPOCH: i32 = 0;

/// The epoch of a request that closes a session.
pub const FINAL_EPOCH: i32 = -1;

/// The maximum number of partitions per session.
const PARTITIONS_MAX: usize = 100_000;

/// The group and member ID that identify a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionMember {
    pub group: StrBytes,
    pub id: StrBytes,
}

impl SessionMember {
    /// Copies the IDs, because a session outlives the request frame.
    pub fn new(group: &StrBytes, id: &StrBytes) -> Self {
        Self { group: owned_str(group), id: owned_str(id) }
    }
}

#[derive(Debug)]
struct Session {
    /// The expected epoch of the next request.
    epoch: i32,
    connection: u64,
    partitions: Vec<TopicIdPartition>,
    /// The rotation of the partition order, which prevents starvation.
    rotation: usize,
    /// See [`SessionPartitions::may_be_revoked`].
    may_be_revoked: bool,
    /// Whether the member has removed partitions, which [`SessionPartitions::drain_ms`] has not reported yet.
    has_forgotten: bool,
    state: MemberState,
}

/// What a session has learned about its member.
#[derive(Debug)]
pub struct MemberState {
    pub pace: Pace,
    pub standing: Standing,
}

/// All sessions of this broker.
#[derive(Debug)]
pub struct ShareSessions {
    sessions: Mutex<FairCache<SessionMember, Session>>,
}

/// The session fields of a ShareFetch request.
#[derive(Debug)]
pub struct SessionRequest<'a> {
    pub principal: &'a Principal,
    pub epoch: i32,
    pub connection: u64,
    pub added: &'a [TopicIdPartition],
    pub forgotten: &'a [TopicIdPartition],
    /// The partitions in `added` that have acknowledgements.
    pub acknowledged: &'a [TopicIdPartition],
    /// Whether `added` contains a partition that exists and that the principal may read.
    pub adds_readable: bool,
}

/// The partitions of a fetch.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SessionPartitions {
    /// All partitions, in the order in which to fetch them.
    pub all: Vec<TopicIdPartition>,
    /// The partitions that this request added.
    pub new: Vec<TopicIdPartition>,
    /// Whether a partition was added together with acknowledgements. The Java client also sends such a request for a
    /// revoked partition. It then never removes that partition again, and discards some of its acknowledgements.
    pub may_be_revoked: bool,
    /// The time that the member needs for its records, once after it has removed partitions. The Java client discards
    /// most acknowledgements for those, so their locks should not stay extended for longer.
    pub drain_ms: Option<i64>,
}

impl ShareSessions {
    /// Creates a cache with the limits `group.share.max.share.sessions` and `barnabas.session.cache.max.bytes`.
    pub fn new(max_sessions: usize, max_bytes: usize) -> Self {
        let sessions = FairCache::new(CacheLimits {
            name: "share_sessions",
            entries: max_sessions,
            bytes: max_bytes,
            // A session ends with its connection, so there are no abandoned sessions.
            idle_ms: i64::MAX,
            replaces_own: false,
            fix: "Share consumers without a session receive no records. Raise \
                  group.share.max.share.sessions or barnabas.session.cache.max.bytes.",
        });
        Self { sessions: Mutex::new(sessions) }
    }

    /// Returns the use of the cache.
    pub fn usage(&self, now_ms: i64) -> CacheUsage {
        self.sessions.lock().usage(now_ms)
    }

    /// Writes the metrics of the cache.
    pub fn collect(&self, out: &mut Exposition) {
        self.sessions.lock().collect(out);
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.sessions.lock().len()
    }

    /// Returns whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Applies a ShareFetch request to its session and returns the partitions to fetch. Appends the members whose
    /// sessions end as a result to `ended`, also if it returns an error. The caller must release their records.
    ///
    /// If the session is empty and the request adds only unauthorized or unknown partitions, the session is dropped.
    /// The response contains the partition errors. The next request fails with `SHARE_SESSION_NOT_FOUND`, so the client
    /// sends its partitions again. A session that already has partitions is kept, because the client needs it to
    /// acknowledge their records.
    ///
    /// # Errors
    /// `SHARE_SESSION_LIMIT_REACHED` if the cache is full. `SHARE_SESSION_NOT_FOUND` if the session is missing or
    /// belongs to another principal. `INVALID_SHARE_SESSION_EPOCH` or `INVALID_REQUEST` if the request is out of
    /// sequence.
    pub fn fetch(
        &self,
        member: &SessionMember,
        request: &SessionRequest<'_>,
        now_ms: i64,
        ended: &mut Vec<SessionMember>,
    ) -> Result<SessionPartitions, ErrorCode> {
        let mut sessions = self.sessions.lock();
        let owner = request.principal;
        let existing = sessions.owner(member).map(|known| known == owner);
        let mut fresh = None;
        let session = match request.epoch {
            FINAL_EPOCH if existing == Some(true) => return Ok(SessionPartitions::default()),
            FINAL_EPOCH => return Err(ErrorCode::ShareSessionNotFound),
            INITIAL_EPOCH if !request.acknowledged.is_empty() => {
                return Err(ErrorCode::InvalidRequest);
            }
            INITIAL_EPOCH if existing == Some(false) => {
                return Err(ErrorCode::ShareSessionNotFound);
            }
            INITIAL_EPOCH => {
                let pace =
                    Pace::joining(of_group(&sessions, &member.group).map(|it| &it.2.state.pace));
                sessions.remove(owner, member);
                fresh.insert(Session {
                    epoch: 1,
                    connection: 0,
                    partitions: Vec::new(),
                    rotation: 0,
                    may_be_revoked: false,
                    has_forgotten: false,
                    state: MemberState { pace, standing: Standing::new(now_ms) },
                })
            }
            epoch => advance(sessions.get_mut(owner, member, now_ms), epoch)?,
        };
        let is_invalid =
            session.partitions.is_empty() && !request.added.is_empty() && !request.adds_readable;
        let partitions = session.update(request);
        let bytes = member.group.len()
            + member.id.len()
            + session.partitions.capacity() * size_of::<TopicIdPartition>();
        if !is_invalid {
            let admission = match fresh {
                Some(session) => sessions.insert(owner, (member.clone(), session), bytes, now_ms),
                None => sessions.resize(owner, member, bytes, now_ms),
            };
            ended.extend(admission.evicted);
            if admission.is_granted {
                return Ok(partitions);
            }
        }
        if existing.is_some() {
            sessions.remove(owner, member);
            ended.push(member.clone());
        }
        if is_invalid { Ok(partitions) } else { Err(ErrorCode::ShareSessionLimitReached) }
    }

    /// Validates the epoch of a ShareAcknowledge request and advances its session.
    ///
    /// # Errors
    /// The request is not the next one of a session that belongs to `owner`.
    pub fn acknowledge(
        &self,
        owner: &Principal,
        member: &SessionMember,
        epoch: i32,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        let mut sessions = self.sessions.lock();
        let session = sessions.get_mut(owner, member, now_ms);
        match epoch {
            INITIAL_EPOCH => Err(ErrorCode::InvalidShareSessionEpoch),
            FINAL_EPOCH => session.map(|_| ()).ok_or(ErrorCode::ShareSessionNotFound),
            _ => advance(session, epoch).map(|_| ()),
        }
    }

    /// Returns the number of partitions in a session, or 0 if `owner` has no such session.
    pub fn partition_count(&self, owner: &Principal, member: &SessionMember, now_ms: i64) -> usize {
        self.sessions
            .lock()
            .get_mut(owner, member, now_ms)
            .map_or(0, |session| session.partitions.len())
    }

    /// Calls `act` with the state of a member. Returns `None` if `owner` has no such session.
    pub fn with_member<T>(
        &self,
        owner: &Principal,
        member: &SessionMember,
        now_ms: i64,
        act: impl FnOnce(&mut MemberState) -> T,
    ) -> Option<T> {
        self.sessions.lock().get_mut(owner, member, now_ms).map(|session| act(&mut session.state))
    }

    /// Returns the number of failed deliveries from which a member leaves the records of a partition to the others of its
    /// group, or `i16::MAX` if it may acquire them all. It scans all sessions.
    pub fn deliveries_max(
        &self,
        owner: &Principal,
        member: &SessionMember,
        partition: TopicIdPartition,
        now_ms: i64,
        config: &SharePartitionConfig,
    ) -> i16 {
        let mut sessions = self.sessions.lock();
        let own = sessions.get_mut(owner, member, now_ms).map(|session| session.state.standing);
        let Some(own) = own else { return reserved_from(config) };
        let limits = of_group(&sessions, &member.group).filter_map(|(.., other)| {
            let is_shared = || other.partitions.contains(&partition);
            own.yields_to(&other.state.standing, is_shared, now_ms, config)
        });
        limits.min().unwrap_or(i16::MAX)
    }

    /// Returns the number of sessions that fetch a share partition. It scans all sessions.
    pub fn count_of(&self, key: &ShareKey) -> usize {
        let partition = (key.topic_id, key.partition);
        let sessions = self.sessions.lock();
        of_group(&sessions, &key.group).filter(|it| it.2.partitions.contains(&partition)).count()
    }

    /// Tells the members of a group that the locks of `holders` in one of its partitions expire now.
    pub fn locks_expire(
        &self,
        key: &ShareKey,
        holders: &BTreeSet<Arc<str>>,
        now_ms: i64,
        config: &SharePartitionConfig,
    ) {
        let mut sessions = self.sessions.lock();
        // The Java client discards the acknowledgements for a partition that it has lost in a rebalance.
        let is_late = |member: &SessionMember, session: &Session| {
            holders.contains(&*member.id)
                && session.partitions.contains(&(key.topic_id, key.partition))
        };
        let members: Vec<_> = of_group(&sessions, &key.group)
            .map(|(member, owner, it)| (member.clone(), owner.clone(), is_late(member, it)))
            .collect();
        if !members.iter().any(|(.., is_late)| *is_late) {
            return;
        }
        for (member, owner, is_late) in members {
            let Some(session) = sessions.get_mut(&owner, &member, now_ms) else { continue };
            session.state.pace.lock_expired(now_ms, config, is_late);
            if is_late {
                session.state.standing.lock_expired(now_ms);
            }
        }
    }

    /// Returns whether any member of the group has a session on this broker.
    pub fn has_group(&self, group: &StrBytes) -> bool {
        of_group(&self.sessions.lock(), group).next().is_some()
    }

    /// Ends a session, if there is one and it belongs to `owner`.
    pub fn end(&self, owner: &Principal, member: &SessionMember) {
        self.sessions.lock().remove(owner, member);
    }

    /// Ends all sessions of a connection.
    pub fn end_all(&self, connection: u64) -> Vec<SessionMember> {
        self.sessions.lock().remove_if(|session| session.connection == connection)
    }
}

impl Session {
    /// Adds and removes the partitions of a request, and returns the partitions to fetch.
    fn update(&mut self, request: &SessionRequest<'_>) -> SessionPartitions {
        self.connection = request.connection;
        let before = self.partitions.len();
        if !request.added.is_empty() {
            let mut known: HashSet<TopicIdPartition> = self.partitions.iter().copied().collect();
            for partition in request.added {
                if self.partitions.len() < PARTITIONS_MAX && known.insert(*partition) {
                    self.partitions.push(*partition);
                }
            }
        }
        let mut new = self.partitions[before..].to_vec();
        if !request.forgotten.is_empty() {
            let forgotten: HashSet<&TopicIdPartition> = request.forgotten.iter().collect();
            self.partitions.retain(|partition| !forgotten.contains(partition));
            new.retain(|partition| !forgotten.contains(partition));
            self.has_forgotten = true;
        }
        let drain_ms =
            self.state.pace.drain_ms().filter(|_| std::mem::take(&mut self.has_forgotten));
        if !new.is_empty() {
            let acknowledged: HashSet<&TopicIdPartition> = request.acknowledged.iter().collect();
            self.may_be_revoked |= new.iter().any(|partition| acknowledged.contains(partition));
        }
        self.partitions.shrink_to_fit();
        self.rotation += 1;
        let mut all = self.partitions.clone();
        let rotation = self.rotation % all.len().max(1);
        all.rotate_left(rotation);
        SessionPartitions { all, new, may_be_revoked: self.may_be_revoked, drain_ms }
    }
}

fn of_group<'a>(
    sessions: &'a FairCache<SessionMember, Session>,
    group: &'a str,
) -> impl Iterator<Item = (&'a SessionMember, &'a Principal, &'a Session)> {
    sessions.iter().filter(move |(member, ..)| *member.group == *group)
}

fn advance(session: Option<&mut Session>, epoch: i32) -> Result<&mut Session, ErrorCode> {
    let session = session.ok_or(ErrorCode::ShareSessionNotFound)?;
    if session.epoch != epoch {
        return Err(ErrorCode::InvalidShareSessionEpoch);
    }
    session.epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
    Ok(session)
}

#[cfg(test)]
mod tests {
    use protocol_codec::Uuid;

    use std::sync::LazyLock;

    use super::*;

    static ALICE: LazyLock<Principal> = LazyLock::new(|| Principal::user("alice"));

    fn fetch(
        sessions: &ShareSessions,
        member: &SessionMember,
        request: &SessionRequest<'_>,
    ) -> Result<SessionPartitions, ErrorCode> {
        sessions.fetch(member, request, 0, &mut Vec::new())
    }

    fn request(epoch: i32, added: &[TopicIdPartition]) -> SessionRequest<'_> {
        SessionRequest {
            principal: &ALICE,
            epoch,
            connection: 1,
            added,
            forgotten: &[],
            acknowledged: &[],
            adds_readable: true,
        }
    }

    #[test]
    fn byte_limit_bounds_total_partitions() {
        let sessions = ShareSessions::new(2_000, 81_000_000);
        let partitions: Vec<TopicIdPartition> =
            (0..100_000).map(|index| (Uuid::ONE, index)).collect();
        let open = |number: i32| {
            let member = SessionMember { group: "g".into(), id: number.to_string().into() };
            fetch(&sessions, &member, &request(0, &partitions)).err()
        };
        assert_eq!((0..50).find_map(open), Some(ErrorCode::ShareSessionLimitReached));
        assert_eq!(sessions.len(), 40);
    }

    #[test]
    fn session_epochs_must_be_sequential() {
        let sessions = ShareSessions::new(1, 1_000);
        let member = SessionMember { group: "g".into(), id: "m".into() };
        let partitions = [(Uuid::ONE, 0), (Uuid::ONE, 1)];
        let error = |epoch| fetch(&sessions, &member, &request(epoch, &[])).err();
        assert_eq!(error(1), Some(ErrorCode::ShareSessionNotFound));
        assert_eq!(error(FINAL_EPOCH), Some(ErrorCode::ShareSessionNotFound));
        assert_eq!(
            fetch(&sessions, &member, &request(0, &partitions))
                .map(|partitions| partitions.new.len()),
            Ok(2)
        );
        assert_eq!(error(2), Some(ErrorCode::InvalidShareSessionEpoch));
        // The partition order rotates.
        let first = |epoch| fetch(&sessions, &member, &request(epoch, &[])).unwrap().all[0];
        assert_ne!(first(1), first(2));
        assert_eq!(sessions.acknowledge(&ALICE, &member, 3, 0), Ok(()));
        assert_eq!(
            sessions.acknowledge(&ALICE, &member, 0, 0),
            Err(ErrorCode::InvalidShareSessionEpoch)
        );
        let removing = SessionRequest { forgotten: &partitions[..1], ..request(4, &[]) };
        assert_eq!(
            fetch(&sessions, &member, &removing),
            Ok(SessionPartitions { all: vec![partitions[1]], ..SessionPartitions::default() })
        );
        let early = SessionRequest { acknowledged: &partitions, ..request(0, &partitions) };
        assert_eq!(fetch(&sessions, &member, &early), Err(ErrorCode::InvalidRequest));
        let other = SessionMember { group: "g".into(), id: "n".into() };
        let full = fetch(&sessions, &other, &request(0, &partitions));
        assert_eq!(full, Err(ErrorCode::ShareSessionLimitReached));
        assert_eq!(sessions.end_all(2), []);
        assert_eq!(sessions.end_all(1), [member]);
    }

    #[test]
    fn evicted_and_outgrown_sessions_are_reported_as_ended() {
        let sessions = ShareSessions::new(2, 10_000);
        let bob = Principal::user("bob");
        let [a, b, c] =
            ["a", "b", "c"].map(|id| SessionMember { group: "g".into(), id: id.into() });
        let mut ended = Vec::new();
        assert!(sessions.fetch(&a, &request(0, &[]), 0, &mut ended).is_ok());
        assert!(sessions.fetch(&b, &request(0, &[]), 1, &mut ended).is_ok());
        let of_bob = SessionRequest { principal: &bob, ..request(0, &[]) };
        assert!(sessions.fetch(&c, &of_bob, 2, &mut ended).is_ok());
        let many: Vec<TopicIdPartition> = (0..1_000).map(|index| (Uuid::ONE, index)).collect();
        let grown = sessions.fetch(&b, &request(1, &many), 3, &mut ended);
        assert_eq!(grown, Err(ErrorCode::ShareSessionLimitReached));
        assert_eq!((ended, sessions.len()), (vec![a, b], 1));
    }
}
