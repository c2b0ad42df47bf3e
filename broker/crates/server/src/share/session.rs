//! Share sessions (KIP-932): the partitions that a member fetches from this broker. Requests are incremental and carry
//! an epoch, which detects lost and duplicated ones.
//!
//! A session ends on request or with its connection, and its acquired records are then released.
//!
//! A session belongs to the principal that opened it. Other principals cannot use, replace or close it.

use std::collections::HashSet;

use broker_common::fair_cache::{FairCache, Limits};
use broker_common::principal::Principal;
use broker_common::prometheus::exposition::Exposition;
use broker_coordinator::runtime::owned::owned_str;
use parking_lot::Mutex;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

/// The epoch of a request that opens a session.
pub const INITIAL_EPOCH: i32 = 0;

/// The epoch of a request that closes a session.
pub const FINAL_EPOCH: i32 = -1;

/// The maximum number of partitions per session.
const PARTITIONS_MAX: usize = 100_000;

/// A topic ID and a partition index.
pub type Place = (Uuid, i32);

/// The group and member ID that identify a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    pub group: StrBytes,
    pub id: StrBytes,
}

impl Member {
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
    partitions: Vec<Place>,
    /// The rotation of the partition order, which prevents starvation.
    turn: usize,
}

/// All sessions of this broker.
#[derive(Debug)]
pub struct ShareSessions {
    sessions: Mutex<FairCache<Member, Session>>,
}

/// The session fields of a ShareFetch request.
#[derive(Debug)]
pub struct Asked<'a> {
    pub principal: &'a Principal,
    pub epoch: i32,
    pub connection: u64,
    pub added: &'a [Place],
    pub forgotten: &'a [Place],
    pub has_acks: bool,
    /// Whether `added` contains a partition that exists and that the principal may read.
    pub adds_readable: bool,
}

/// The partitions of a fetch.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Places {
    /// All partitions, in the order in which to fetch them.
    pub all: Vec<Place>,
    /// The partitions that this request added.
    pub new: Vec<Place>,
}

impl ShareSessions {
    /// Creates a cache with the limits `group.share.max.share.sessions` and `barnabas.session.cache.max.bytes`.
    pub fn new(max_sessions: usize, max_bytes: usize) -> Self {
        let sessions = FairCache::new(Limits {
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
    /// A session is not kept if it would contain only denied or unknown partitions that this request adds. The client
    /// gets their errors, and then `SHARE_SESSION_NOT_FOUND`, which makes it name them again. A session with other
    /// partitions must stay, because the client could not acknowledge their records without it.
    ///
    /// # Errors
    /// `SHARE_SESSION_LIMIT_REACHED` if the cache is full. `SHARE_SESSION_NOT_FOUND` if the session is missing or
    /// belongs to another principal. `INVALID_SHARE_SESSION_EPOCH` or `INVALID_REQUEST` if the request is out of
    /// sequence.
    pub fn fetch(
        &self,
        member: &Member,
        asked: &Asked<'_>,
        now_ms: i64,
        ended: &mut Vec<Member>,
    ) -> Result<Places, ErrorCode> {
        let (mut sessions, owner) = (self.sessions.lock(), asked.principal);
        let existing = sessions.owner(member).map(|known| known == owner);
        let mut fresh = None;
        let session = match asked.epoch {
            FINAL_EPOCH if existing == Some(true) => return Ok(Places::default()),
            FINAL_EPOCH => return Err(ErrorCode::ShareSessionNotFound),
            INITIAL_EPOCH if asked.has_acks => return Err(ErrorCode::InvalidRequest),
            INITIAL_EPOCH if existing == Some(false) => {
                return Err(ErrorCode::ShareSessionNotFound);
            }
            INITIAL_EPOCH => {
                sessions.remove(owner, member);
                fresh.insert(Session { epoch: 1, connection: 0, partitions: Vec::new(), turn: 0 })
            }
            epoch => advance(sessions.get_mut(owner, member, now_ms), epoch)?,
        };
        let is_invalid =
            session.partitions.is_empty() && !asked.added.is_empty() && !asked.adds_readable;
        let places = session.update(asked);
        let bytes = member.group.len()
            + member.id.len()
            + session.partitions.capacity() * size_of::<Place>();
        if !is_invalid {
            let admission = match fresh {
                Some(session) => sessions.insert(owner, (member.clone(), session), bytes, now_ms),
                None => sessions.resize(owner, member, bytes, now_ms),
            };
            ended.extend(admission.evicted);
            if admission.is_granted {
                return Ok(places);
            }
        }
        if existing.is_some() {
            sessions.remove(owner, member);
            ended.push(member.clone());
        }
        if is_invalid { Ok(places) } else { Err(ErrorCode::ShareSessionLimitReached) }
    }

    /// Validates the epoch of a ShareAcknowledge request and advances its session.
    ///
    /// # Errors
    /// The request is not the next one of a session that belongs to `owner`.
    pub fn acknowledge(
        &self,
        owner: &Principal,
        member: &Member,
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

    /// Returns whether any member of the group has a session on this broker.
    pub fn has_group(&self, group: &StrBytes) -> bool {
        self.sessions.lock().iter().any(|(member, _, _)| member.group == *group)
    }

    /// Ends a session, if there is one and it belongs to `owner`.
    pub fn end(&self, owner: &Principal, member: &Member) {
        self.sessions.lock().remove(owner, member);
    }

    /// Ends all sessions of a connection.
    pub fn end_all(&self, connection: u64) -> Vec<Member> {
        self.sessions.lock().remove_if(|session| session.connection == connection)
    }
}

impl Session {
    /// Adds and removes the partitions of a request, and returns the partitions to fetch.
    fn update(&mut self, asked: &Asked<'_>) -> Places {
        self.connection = asked.connection;
        let before = self.partitions.len();
        if !asked.added.is_empty() {
            let mut known: HashSet<Place> = self.partitions.iter().copied().collect();
            for place in asked.added {
                if self.partitions.len() < PARTITIONS_MAX && known.insert(*place) {
                    self.partitions.push(*place);
                }
            }
        }
        let new = self.partitions[before..].to_vec();
        if !asked.forgotten.is_empty() {
            let forgotten: HashSet<&Place> = asked.forgotten.iter().collect();
            self.partitions.retain(|place| !forgotten.contains(place));
        }
        self.partitions.shrink_to_fit();
        self.turn += 1;
        let mut all = self.partitions.clone();
        let turn = self.turn % all.len().max(1);
        all.rotate_left(turn);
        Places { all, new }
    }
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
    use std::sync::LazyLock;

    use super::*;

    static ALICE: LazyLock<Principal> = LazyLock::new(|| Principal::user("alice"));

    fn fetch(
        sessions: &ShareSessions,
        member: &Member,
        asked: &Asked<'_>,
    ) -> Result<Places, ErrorCode> {
        sessions.fetch(member, asked, 0, &mut Vec::new())
    }

    fn asked(epoch: i32, added: &[Place]) -> Asked<'_> {
        Asked {
            principal: &ALICE,
            epoch,
            connection: 1,
            added,
            forgotten: &[],
            has_acks: false,
            adds_readable: true,
        }
    }

    #[test]
    fn all_sessions_together_have_so_many_partitions() {
        let sessions = ShareSessions::new(2_000, 81_000_000);
        let places: Vec<Place> = (0..100_000).map(|index| (Uuid::ONE, index)).collect();
        let open = |number: i32| {
            let member = Member { group: "g".into(), id: number.to_string().into() };
            fetch(&sessions, &member, &asked(0, &places)).err()
        };
        assert_eq!((0..50).find_map(open), Some(ErrorCode::ShareSessionLimitReached));
        assert_eq!(sessions.len(), 40);
    }

    #[test]
    fn requests_of_a_session_come_in_order() {
        let sessions = ShareSessions::new(1, 1_000);
        let member = Member { group: "g".into(), id: "m".into() };
        let places = [(Uuid::ONE, 0), (Uuid::ONE, 1)];
        let error = |epoch| fetch(&sessions, &member, &asked(epoch, &[])).err();
        assert_eq!(error(1), Some(ErrorCode::ShareSessionNotFound));
        assert_eq!(error(FINAL_EPOCH), Some(ErrorCode::ShareSessionNotFound));
        assert_eq!(
            fetch(&sessions, &member, &asked(0, &places)).map(|places| places.new.len()),
            Ok(2)
        );
        assert_eq!(error(2), Some(ErrorCode::InvalidShareSessionEpoch));
        // The partition order rotates.
        let first = |epoch| fetch(&sessions, &member, &asked(epoch, &[])).unwrap().all[0];
        assert_ne!(first(1), first(2));
        assert_eq!(sessions.acknowledge(&ALICE, &member, 3, 0), Ok(()));
        assert_eq!(
            sessions.acknowledge(&ALICE, &member, 0, 0),
            Err(ErrorCode::InvalidShareSessionEpoch)
        );
        let forgetful = Asked { forgotten: &places[..1], ..asked(4, &[]) };
        assert_eq!(
            fetch(&sessions, &member, &forgetful),
            Ok(Places { all: vec![places[1]], new: Vec::new() })
        );
        let early = Asked { has_acks: true, ..asked(0, &places) };
        assert_eq!(fetch(&sessions, &member, &early), Err(ErrorCode::InvalidRequest));
        let other = Member { group: "g".into(), id: "n".into() };
        let full = fetch(&sessions, &other, &asked(0, &places));
        assert_eq!(full, Err(ErrorCode::ShareSessionLimitReached));
        assert_eq!(sessions.end_all(2), []);
        assert_eq!(sessions.end_all(1), [member]);
    }

    #[test]
    fn evicted_and_outgrown_sessions_are_reported_as_ended() {
        let (sessions, bob) = (ShareSessions::new(2, 10_000), Principal::user("bob"));
        let [a, b, c] = ["a", "b", "c"].map(|id| Member { group: "g".into(), id: id.into() });
        let mut ended = Vec::new();
        assert!(sessions.fetch(&a, &asked(0, &[]), 0, &mut ended).is_ok());
        assert!(sessions.fetch(&b, &asked(0, &[]), 1, &mut ended).is_ok());
        let of_bob = Asked { principal: &bob, ..asked(0, &[]) };
        assert!(sessions.fetch(&c, &of_bob, 2, &mut ended).is_ok());
        let many: Vec<Place> = (0..1_000).map(|index| (Uuid::ONE, index)).collect();
        let grown = sessions.fetch(&b, &asked(1, &many), 3, &mut ended);
        assert_eq!(grown, Err(ErrorCode::ShareSessionLimitReached));
        assert_eq!((ended, sessions.len()), (vec![a, b], 1));
    }
}
