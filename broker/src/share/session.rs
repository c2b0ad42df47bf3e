//! Share sessions (KIP-932): which partitions a member fetches from this broker. Requests name only what changes,
//! and are numbered: one that was lost or came twice is found out.
//!
//! A session ends when its member says so, or with its connection: then others get the records that it had.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use crate::coordinator::owned::owned_str;

/// The epoch of a request that begins a session.
pub const INITIAL_EPOCH: i32 = 0;

/// The epoch of a request that ends it.
pub const FINAL_EPOCH: i32 = -1;

/// Partitions of one session at most.
const PARTITIONS_MAX: usize = 100_000;

/// Of all sessions together, 20 bytes each. Nobody looks whether they exist: they may be newer than this broker knows.
const ALL_PARTITIONS_MAX: usize = 4_000_000;

/// A partition, by the id of its topic and its number.
pub type Place = (Uuid, i32);

/// Who has a session.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Member {
    pub group: StrBytes,
    pub id: StrBytes,
}

impl Member {
    /// The names are copies: a session outlives the frame of its request.
    pub fn new(group: &StrBytes, id: &StrBytes) -> Self {
        Self { group: owned_str(group), id: owned_str(id) }
    }
}

#[derive(Debug)]
struct Session {
    /// That of the next request.
    epoch: i32,
    connection: u64,
    partitions: Vec<Place>,
    /// Whose turn it is first.
    turn: usize,
}

/// All sessions of this broker.
#[derive(Debug)]
pub struct ShareSessions {
    /// `group.share.max.share.sessions`
    max: usize,
    sessions: Mutex<HashMap<Member, Session>>,
}

/// What a request says of its session.
#[derive(Debug)]
pub struct Asked<'a> {
    pub epoch: i32,
    pub connection: u64,
    pub added: &'a [Place],
    pub forgotten: &'a [Place],
    pub has_acks: bool,
}

/// The partitions that a fetch means.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Places {
    /// In the order of their turns.
    pub all: Vec<Place>,
    /// Those that the session did not have before.
    pub new: Vec<Place>,
}

impl ShareSessions {
    pub fn new(max: usize) -> Self {
        Self { max, sessions: Mutex::default() }
    }

    pub fn len(&self) -> usize {
        self.sessions.lock().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Notes a fetch.
    ///
    /// # Errors
    /// It is not the next request of its session.
    pub fn fetch(&self, member: &Member, asked: &Asked<'_>) -> Result<Places, ErrorCode> {
        let mut sessions = self.sessions.lock();
        match asked.epoch {
            FINAL_EPOCH => {
                sessions.get(member).ok_or(ErrorCode::ShareSessionNotFound)?;
                return Ok(Places::default());
            }
            INITIAL_EPOCH => {
                if asked.has_acks {
                    return Err(ErrorCode::InvalidRequest);
                }
                sessions.remove(member);
                if sessions.len() >= self.max {
                    return Err(ErrorCode::ShareSessionLimitReached);
                }
                let connection = asked.connection;
                let session = Session { epoch: 0, connection, partitions: Vec::new(), turn: 0 };
                sessions.insert(member.clone(), session);
            }
            _ => {}
        }
        let session = advance(&mut sessions, member, asked.epoch)?;
        session.connection = asked.connection;
        let before = session.partitions.len();
        if !asked.added.is_empty() {
            let mut known: HashSet<Place> = session.partitions.iter().copied().collect();
            for place in asked.added {
                if session.partitions.len() < PARTITIONS_MAX && known.insert(*place) {
                    session.partitions.push(*place);
                }
            }
        }
        let new = session.partitions[before..].to_vec();
        if !asked.forgotten.is_empty() {
            let forgotten: HashSet<&Place> = asked.forgotten.iter().collect();
            session.partitions.retain(|place| !forgotten.contains(place));
            session.partitions.shrink_to_fit();
        }
        session.turn += 1;
        let mut partitions = session.partitions.clone();
        let turn = session.turn % partitions.len().max(1);
        partitions.rotate_left(turn);
        let all = || sessions.values().map(|session| session.partitions.len()).sum::<usize>();
        if !new.is_empty() && all() > ALL_PARTITIONS_MAX {
            sessions.remove(member);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        Ok(Places { all: partitions, new })
    }

    /// Notes a request that acknowledges and fetches nothing.
    ///
    /// # Errors
    /// It is not the next request of its session.
    pub fn acknowledge(&self, member: &Member, epoch: i32) -> Result<(), ErrorCode> {
        let mut sessions = self.sessions.lock();
        match epoch {
            INITIAL_EPOCH => Err(ErrorCode::InvalidShareSessionEpoch),
            FINAL_EPOCH => sessions.get(member).map(|_| ()).ok_or(ErrorCode::ShareSessionNotFound),
            _ => advance(&mut sessions, member, epoch).map(|_| ()),
        }
    }

    /// Whether a group has a member here.
    pub fn has_group(&self, group: &StrBytes) -> bool {
        self.sessions.lock().keys().any(|member| member.group == *group)
    }

    /// Ends a session, if there is one.
    pub fn end(&self, member: &Member) {
        self.sessions.lock().remove(member);
    }

    /// Ends all sessions of a connection.
    pub fn end_all(&self, connection: u64) -> Vec<Member> {
        let mut sessions = self.sessions.lock();
        let ended = sessions.extract_if(|_, session| session.connection == connection);
        ended.map(|(member, _)| member).collect()
    }
}

fn advance<'a>(
    sessions: &'a mut HashMap<Member, Session>,
    member: &Member,
    epoch: i32,
) -> Result<&'a mut Session, ErrorCode> {
    let session = sessions.get_mut(member).ok_or(ErrorCode::ShareSessionNotFound)?;
    if session.epoch != epoch {
        return Err(ErrorCode::InvalidShareSessionEpoch);
    }
    session.epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
    Ok(session)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(epoch: i32, added: &[Place]) -> Asked<'_> {
        Asked { epoch, connection: 1, added, forgotten: &[], has_acks: false }
    }

    #[test]
    fn all_sessions_together_have_so_many_partitions() {
        let sessions = ShareSessions::new(2_000);
        let places: Vec<Place> = (0..100_000).map(|index| (Uuid::ONE, index)).collect();
        let open = |number: i32| {
            let member = Member { group: "g".into(), id: number.to_string().into() };
            sessions.fetch(&member, &asked(0, &places)).err()
        };
        assert_eq!((0..50).find_map(open), Some(ErrorCode::ShareSessionLimitReached));
        assert_eq!(sessions.len(), 40);
    }

    #[test]
    fn requests_of_a_session_come_in_order() {
        let sessions = ShareSessions::new(1);
        let member = Member { group: "g".into(), id: "m".into() };
        let places = [(Uuid::ONE, 0), (Uuid::ONE, 1)];
        let error = |epoch| sessions.fetch(&member, &asked(epoch, &[])).err();
        assert_eq!(error(1), Some(ErrorCode::ShareSessionNotFound));
        assert_eq!(error(FINAL_EPOCH), Some(ErrorCode::ShareSessionNotFound));
        assert_eq!(
            sessions.fetch(&member, &asked(0, &places)).map(|places| places.new.len()),
            Ok(2)
        );
        assert_eq!(error(2), Some(ErrorCode::InvalidShareSessionEpoch));
        // Each partition has its turn.
        let first = |epoch| sessions.fetch(&member, &asked(epoch, &[])).unwrap().all[0];
        assert_ne!(first(1), first(2));
        assert_eq!(sessions.acknowledge(&member, 3), Ok(()));
        assert_eq!(sessions.acknowledge(&member, 0), Err(ErrorCode::InvalidShareSessionEpoch));
        let forgetful = Asked { forgotten: &places[..1], ..asked(4, &[]) };
        assert_eq!(
            sessions.fetch(&member, &forgetful),
            Ok(Places { all: vec![places[1]], new: Vec::new() })
        );
        let early = Asked { has_acks: true, ..asked(0, &places) };
        assert_eq!(sessions.fetch(&member, &early), Err(ErrorCode::InvalidRequest));
        let other = Member { group: "g".into(), id: "n".into() };
        let full = sessions.fetch(&other, &asked(0, &places));
        assert_eq!(full, Err(ErrorCode::ShareSessionLimitReached));
        assert_eq!(sessions.end_all(2), []);
        assert_eq!(sessions.end_all(1), [member]);
    }
}
