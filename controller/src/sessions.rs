//! Broker sessions. Only the active controller tracks them, in memory. A new controller starts with empty
//! [`BrokerSessions`], which gives every broker a full session timeout.
//!
//! Times are milliseconds on a monotonic clock.

use std::collections::BTreeMap;

use protocol_codec::BrokerId;

use crate::broken_links::BrokenLinks;
use crate::image::brokers::BrokersImage;

/// A commit that takes longer than this no longer counts against the sessions.
const SLOW_COMMIT_MS: i64 = 500;

/// The last heartbeat of each unfenced broker.
#[derive(Debug)]
pub struct BrokerSessions {
    /// `broker.session.timeout.ms`.
    timeout_ms: i64,
    by_broker: BTreeMap<BrokerId, BrokerSession>,
    /// The index of the entry that fenced each unresponsive broker.
    fenced_at: BTreeMap<BrokerId, u64>,
    /// The index of the oldest uncommitted entry, and how long it has been the oldest.
    pending_commit: Option<(u64, i64)>,
    /// The broken links that the heartbeats report.
    pub links: BrokenLinks,
}

#[derive(Clone, Copy, Debug)]
struct BrokerSession {
    broker_epoch: i64,
    last_contact_ms: i64,
    /// The index of the last metadata entry that the broker has applied.
    applied: u64,
}

/// A broker whose session has expired, with the fields that [`crate::command::FenceBroker`] needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiredSession {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
}

impl BrokerSessions {
    /// Creates an empty session table with this session timeout.
    pub fn new(timeout_ms: i64) -> Self {
        BrokerSessions {
            timeout_ms,
            by_broker: BTreeMap::new(),
            fenced_at: BTreeMap::new(),
            pending_commit: None,
            links: BrokenLinks::default(),
        }
    }

    /// Records a heartbeat, so that a broker is not penalized if a busy controller executes the command late. A
    /// heartbeat with an older broker epoch is ignored.
    pub fn touch(&mut self, broker_id: BrokerId, broker_epoch: i64, applied: u64, now_ms: i64) {
        let session = BrokerSession { broker_epoch, last_contact_ms: now_ms, applied };
        let current = self.by_broker.entry(broker_id).or_insert(session);
        if broker_epoch >= current.broker_epoch {
            *current = session;
        }
    }

    /// Records that `elapsed_ms` have passed, and that the entry at `pending` is the oldest uncommitted one. The time
    /// of a slow commit extends all sessions, because heartbeats queue behind the commands that wait for it.
    pub fn await_commit(&mut self, pending: Option<u64>, elapsed_ms: i64) {
        let same = self.pending_commit.filter(|(index, _)| Some(*index) == pending);
        let waited_ms = same.map_or(0, |(_, waited_ms)| waited_ms + elapsed_ms);
        self.pending_commit = pending.map(|index| (index, waited_ms));
        if waited_ms > SLOW_COMMIT_MS {
            self.by_broker.values_mut().for_each(|session| session.last_contact_ms += elapsed_ms);
        }
    }

    /// Returns the highest index that all unfenced brokers other than `except` have applied.
    pub fn applied_by_all(&self, brokers: &BrokersImage, except: BrokerId) -> u64 {
        let others = brokers.unfenced().filter(|broker| broker.id != except);
        let applied = others.map(|broker| {
            let session = self.by_broker.get(&broker.id);
            session
                .filter(|session| session.broker_epoch == broker.epoch)
                .map_or(0, |session| session.applied)
        });
        applied.min().unwrap_or(u64::MAX)
    }

    /// Records the index of the entry that fences an unresponsive broker.
    pub fn fence(&mut self, broker_id: BrokerId, index: u64) {
        self.fenced_at.insert(broker_id, index);
    }

    /// Returns whether a heartbeat that reports `applied` proves that the broker is alive. A heartbeat that a dead
    /// broker sent earlier can arrive after the fencing and must not unfence it. A live broker soon reports that it has
    /// applied the fencing entry.
    pub fn proves_liveness(&self, broker_id: BrokerId, applied: u64) -> bool {
        self.fenced_at.get(&broker_id).is_none_or(|at| applied >= *at)
    }

    /// Returns the unfenced brokers whose session has expired, on every call until they are fenced. A broker that has
    /// no session yet gets a full one.
    pub fn expired(&mut self, brokers: &BrokersImage, now_ms: i64) -> Vec<ExpiredSession> {
        self.by_broker.retain(|id, _| brokers.get(*id).is_some_and(|broker| !broker.fenced));
        let mut expired = Vec::new();
        for broker in brokers.unfenced() {
            let broker_id = broker.id;
            let broker_epoch = broker.epoch;
            let started = BrokerSession { broker_epoch, last_contact_ms: now_ms, applied: 0 };
            let session = self.by_broker.entry(broker_id).or_insert(started);
            if session.broker_epoch < broker_epoch {
                *session = started;
            }
            if now_ms - session.last_contact_ms >= self.timeout_ms {
                expired.push(ExpiredSession { broker_id, broker_epoch });
            }
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::MetadataImage;
    use crate::image::brokers::BrokerRegistration;
    use crate::image::record::MetadataRecord;

    fn brokers(registered: &[(i32, i64, bool)]) -> BrokersImage {
        let mut image = MetadataImage::default();
        for (id, epoch, fenced) in registered.iter().copied() {
            let broker =
                BrokerRegistration { id: BrokerId(id), epoch, fenced, ..Default::default() };
            image.replay(&MetadataRecord::RegisterBroker(broker)).unwrap();
        }
        image.brokers
    }

    fn expired(sessions: &mut BrokerSessions, brokers: &BrokersImage, now_ms: i64) -> Vec<i32> {
        sessions.expired(brokers, now_ms).into_iter().map(|expired| expired.broker_id.0).collect()
    }

    #[test]
    fn expired_broker_is_reported_until_fenced() {
        let mut sessions = BrokerSessions::new(100);
        let both = brokers(&[(1, 5, false), (2, 6, false)]);
        assert_eq!(expired(&mut sessions, &both, 1000), [0; 0], "a new controller waits a session");
        sessions.touch(BrokerId(1), 5, 0, 1050);
        assert_eq!(expired(&mut sessions, &both, 1099), [0; 0]);
        assert_eq!(expired(&mut sessions, &both, 1100), [2]);
        assert_eq!(expired(&mut sessions, &both, 1101), [2]);
        let second_fenced = brokers(&[(1, 5, false), (2, 6, true)]);
        assert_eq!(expired(&mut sessions, &second_fenced, 1102), [0; 0]);
        assert_eq!(
            expired(&mut sessions, &both, 1103),
            [0; 0],
            "an unfenced broker gets a new session"
        );
    }

    #[test]
    fn only_a_slow_commit_extends_the_sessions() {
        for (is_slow, expected) in [(true, vec![]), (false, vec![1])] {
            let mut sessions = BrokerSessions::new(1000);
            sessions.touch(BrokerId(1), 5, 0, 0);
            for tick in 0..100 {
                sessions.await_commit(Some(if is_slow { 7 } else { tick }), 100);
            }
            assert_eq!(expired(&mut sessions, &brokers(&[(1, 5, false)]), 10_000), expected);
        }
    }

    #[test]
    fn heartbeat_from_before_fencing_is_ignored() {
        let mut sessions = BrokerSessions::new(100);
        assert!(sessions.proves_liveness(BrokerId(1), 0));
        sessions.fence(BrokerId(1), 8);
        assert!(!sessions.proves_liveness(BrokerId(1), 7));
        assert!(sessions.proves_liveness(BrokerId(1), 8));
        assert!(sessions.proves_liveness(BrokerId(2), 0));
    }

    #[test]
    fn applied_by_all_is_the_minimum_of_unfenced_brokers() {
        let mut sessions = BrokerSessions::new(100);
        let three = brokers(&[(1, 5, false), (2, 6, false), (3, 7, true)]);
        sessions.touch(BrokerId(1), 5, 20, 0);
        assert_eq!(
            sessions.applied_by_all(&three, BrokerId(9)),
            0,
            "broker 2 has sent no heartbeat"
        );
        sessions.touch(BrokerId(2), 6, 10, 0);
        assert_eq!(sessions.applied_by_all(&three, BrokerId(9)), 10);
        assert_eq!(sessions.applied_by_all(&three, BrokerId(2)), 20);
        let again = brokers(&[(1, 8, false)]);
        assert_eq!(
            sessions.applied_by_all(&again, BrokerId(9)),
            0,
            "the heartbeat was from an earlier broker epoch"
        );
        assert_eq!(sessions.applied_by_all(&again, BrokerId(1)), u64::MAX);
    }

    #[test]
    fn stale_broker_epoch_does_not_renew_the_session() {
        let mut sessions = BrokerSessions::new(100);
        sessions.touch(BrokerId(1), 5, 0, 0);
        let newer = brokers(&[(1, 7, false)]);
        assert_eq!(expired(&mut sessions, &newer, 1000), [0; 0], "the new registration counts");
        sessions.touch(BrokerId(1), 7, 0, 1010);
        sessions.touch(BrokerId(1), 5, 0, 1090);
        assert_eq!(expired(&mut sessions, &newer, 1110), [1]);
    }
}
