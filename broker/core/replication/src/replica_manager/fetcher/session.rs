//! The follower's side of an incremental fetch session (KIP-227). Unchanged partitions are omitted from requests.

use std::collections::{HashMap, HashSet};

use protocol_codec::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic, Request};
use protocol_codec::{LeaderEpoch, Offset, Uuid};

use super::PartitionKey;
use crate::fetch_session::{INITIAL_EPOCH, next_epoch};
use crate::fetch_tags::FollowerTags;

/// The position from which a follower fetches a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FollowerPosition {
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) offset: Offset,
    pub(crate) last_fetched_epoch: Option<LeaderEpoch>,
    pub(crate) log_start_offset: Offset,
    pub(crate) tags: FollowerTags,
}

/// The session state as it was sent to the leader.
#[derive(Debug, Default)]
pub struct FetchSessionHandler {
    /// 0 if there is no session. With the initial epoch, this is the old session that the leader should close.
    id: i32,
    epoch: i32,
    /// The partitions in the session.
    partitions: HashSet<PartitionKey>,
    /// The partitions to re-examine before the next fetch.
    touched: HashSet<PartitionKey>,
}

impl FetchSessionHandler {
    /// Marks a partition as possibly changed.
    pub fn touch(&mut self, key: PartitionKey) {
        self.touched.insert(key);
    }

    /// Returns whether the next request continues a session, instead of listing all partitions.
    pub fn is_established(&self) -> bool {
        self.epoch != INITIAL_EPOCH
    }

    /// Returns whether the leader has this partition in the session.
    pub fn contains(&self, key: &PartitionKey) -> bool {
        self.partitions.contains(key)
    }

    /// Starts a new session, so that the next fetch lists all of these partitions.
    pub fn reset(&mut self, all: impl IntoIterator<Item = PartitionKey>) {
        self.epoch = INITIAL_EPOCH;
        self.partitions.clear();
        self.touched.extend(all);
    }

    /// Builds the next request, or returns `None` if there is nothing to fetch. `position` returns `None` for a
    /// partition that should not be fetched.
    pub fn next_request(
        &mut self,
        mut position: impl FnMut(&PartitionKey) -> Option<FetchPartition>,
    ) -> Option<Request> {
        let mut named: HashMap<Uuid, Vec<FetchPartition>> = HashMap::new();
        let mut forgotten: HashMap<Uuid, Vec<i32>> = HashMap::new();
        for key in std::mem::take(&mut self.touched) {
            let (topic_id, partition) = key;
            if let Some(position) = position(&key) {
                self.partitions.insert(key);
                named.entry(topic_id).or_default().push(FetchPartition { partition, ..position });
            } else if self.partitions.remove(&key) {
                forgotten.entry(topic_id).or_default().push(partition);
            }
        }
        if self.partitions.is_empty() {
            // No request carries these removals to the leader, so the session cannot be continued.
            self.reset([]);
            return None;
        }
        let topics = named.into_iter();
        let forgotten = forgotten.into_iter();
        Some(Request {
            session_id: self.id,
            session_epoch: self.epoch,
            topics: topics
                .map(|(topic_id, partitions)| FetchTopic {
                    topic_id,
                    partitions,
                    ..FetchTopic::default()
                })
                .collect(),
            forgotten_topics_data: forgotten
                .map(|(topic_id, partitions)| ForgottenTopic {
                    topic_id,
                    partitions,
                    ..ForgottenTopic::default()
                })
                .collect(),
            ..Request::default()
        })
    }

    /// Handles the session id of a response, which is 0 if the leader keeps no session.
    pub fn on_response(&mut self, id: i32) {
        if id == 0 {
            let all = std::mem::take(&mut self.partitions);
            self.reset(all);
        } else {
            self.epoch = next_epoch(self.epoch);
        }
        self.id = id;
    }
}

impl FollowerPosition {
    pub(super) fn encode(self) -> FetchPartition {
        FetchPartition {
            current_leader_epoch: self.leader_epoch.0,
            fetch_offset: self.offset.0,
            last_fetched_epoch: LeaderEpoch::to_wire(self.last_fetched_epoch),
            log_start_offset: self.log_start_offset.0,
            ..self.tags.encode()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSITION: FollowerPosition = FollowerPosition {
        leader_epoch: LeaderEpoch(1),
        offset: Offset::ZERO,
        last_fetched_epoch: None,
        log_start_offset: Offset::ZERO,
        tags: FollowerTags {
            is_disk_full: false,
            removal_offset: None,
            health: crate::repair::Health::Intact,
            is_repair: false,
            stream: 0,
            fsync_micros: None,
            received: Offset::ZERO,
        },
    };

    /// Otherwise the leader would keep responding immediately with an error for the removed partition.
    #[test]
    fn unsent_removal_starts_a_new_session() {
        let old = (Uuid::from_bytes([1; 16]), 0);
        let new = (Uuid::from_bytes([2; 16]), 0);
        let mut session = FetchSessionHandler::default();
        session.touch(old);
        assert!(session.next_request(|_| Some(POSITION.encode())).is_some());
        session.on_response(5);
        session.touch(old);
        assert_eq!(session.next_request(|_| None), None);
        session.touch(new);
        let next = session.next_request(|key| (*key == new).then(|| POSITION.encode())).unwrap();
        assert_eq!((next.session_id, next.session_epoch), (5, INITIAL_EPOCH));
        assert_eq!((next.topics.len(), next.topics[0].topic_id), (1, new.0));
    }
}
