//! The partitions of one fetch session. The cost of a request depends only on the partitions that have changed.
//!
//! A partition is either *active*, and read by every request, or *idle*. It becomes idle when the client has all of its
//! records and offsets, and active again when the request names it or its [`Purgatory`] reports a change.
//!
//! Invariant: a partition becomes idle only if it was watched before its last read, so no change is missed.
//!
//! [`Purgatory`]: crate::purgatory::Purgatory

use std::collections::HashMap;
use std::sync::Arc;

use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch, Offset};

use super::{FetchKey, FetchPosition, SentOffsets};
use crate::Partition;
use crate::leader::{IdleFetch, LastFetch};
use crate::purgatory::{ChangedPartitions, OffsetKind};

/// The memory of one partition without its topic name. The index is a hash table that is at least about half full. The
/// rest is for the slot lists and the watch.
pub(super) const PARTITION_BYTES: usize =
    size_of::<Option<CachedPartition>>() + 2 * size_of::<(FetchKey, u32)>() + 48;

/// Some conditions are not reported per partition, such as a hung disk or a new replica in the consumer's rack. To
/// notice them, a request also reads this many idle partitions in turn, at most once per [`SWEEP_INTERVAL_MS`].
const SWEEP_PARTITIONS: usize = 32;
const SWEEP_INTERVAL_MS: i64 = 100;

/// The partitions that one client fetches.
#[derive(Debug, Default)]
pub struct FetchSession {
    /// 0 if the request has no session.
    pub id: i32,
    /// The epoch that the next request must have.
    pub epoch: i32,
    pub uses_topic_ids: bool,
    /// A partition keeps its slot, because watches refer to it.
    slots: Vec<Option<CachedPartition>>,
    free: Vec<u32>,
    index: HashMap<FetchKey, u32>,
    /// The slots of the active partitions. [`FetchSession::refresh`] puts them in the order in which they are served.
    active: Vec<u32>,
    /// The sum of the lengths of the topic names in `slots`.
    name_bytes: usize,
    /// The slot at which the next fetch starts, so that all partitions are served in turn.
    start: u32,
    sweep_slot: u32,
    next_sweep_ms: i64,
    view: SessionView,
    /// `None` until the first partition is watched.
    changes: Option<Arc<ChangedPartitions>>,
    /// `None` until a follower's fetch is recorded.
    last_fetch: Option<LastFetch>,
}

/// The state outside the partitions that a read depends on. If it changes, all partitions become active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionView {
    /// See [`crate::ReplicaManager::generation`].
    pub generation: u64,
    /// See [`crate::ReplicaManager::general_change_index`]. It covers the ACLs, the configs and the broker registrations.
    pub metadata_index: u64,
    pub follower: Option<BrokerId>,
    pub read_committed: bool,
    /// The offsets whose advance makes a partition active.
    pub awaited: OffsetKind,
}

/// Where the next read of a partition starts. Only a follower's stream moves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cursor {
    AtFetchOffset,
    /// After the records that were sent. The fields are those of the fetch that will acknowledge them.
    After {
        offset: Offset,
        last_epoch: Option<LeaderEpoch>,
    },
    /// The last response had an error or reached a limit, so nothing is read until the follower starts another stream.
    Ended,
    /// Like `Ended`, but the follower truncates its log, so its fetch offset is no longer its progress.
    Rejected,
}

impl Cursor {
    /// Returns whether nothing is read until the follower starts another stream.
    #[inline]
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Ended | Self::Rejected)
    }
}

/// One partition of a fetch session.
#[derive(Debug)]
pub struct CachedPartition {
    pub key: FetchKey,
    pub position: FetchPosition,
    pub cursor: Cursor,
    /// The name of a topic that was resolved by id. It is kept after the topic is deleted.
    pub name: Option<Arc<str>>,
    /// The local replica, or the error for the response.
    pub partition: Result<Arc<Partition>, ErrorCode>,
    /// Whether `partition` was found in the current [`SessionView`].
    pub is_resolved: bool,
    /// `None` forces the partition into the next response.
    pub sent: Option<SentOffsets>,
    /// Whether a fetch of this session has found the partition in the cluster.
    pub has_existed: bool,
    /// Set if the session belongs to a follower that has all records, and is in the ISR or about to join it.
    pub idle_fetch: Option<IdleFetch>,
    slot: u32,
    is_active: bool,
    is_watched: bool,
}

impl CachedPartition {
    /// Returns the position in the session, for [`FetchSession::start_after`].
    pub fn slot(&self) -> u32 {
        self.slot
    }

    /// Returns the position from which to read, or `None` if the stream has ended.
    #[inline]
    pub fn read_position(&self) -> Option<FetchPosition> {
        match self.cursor {
            Cursor::AtFetchOffset => Some(self.position),
            Cursor::After { offset, last_epoch } => Some(FetchPosition {
                fetch_offset: offset,
                last_fetched_epoch: last_epoch,
                ..self.position
            }),
            Cursor::Ended | Cursor::Rejected => None,
        }
    }

    /// Returns whether a follower has been sent records that it has not acknowledged, or the end of its stream.
    #[inline]
    pub fn has_records_in_flight(&self) -> bool {
        match self.cursor {
            Cursor::AtFetchOffset => false,
            Cursor::After { offset, .. } => offset > self.position.fetch_offset,
            Cursor::Ended | Cursor::Rejected => true,
        }
    }
}

impl FetchSession {
    /// Creates an empty session.
    pub fn new(uses_topic_ids: bool) -> Self {
        Self { uses_topic_ids, ..Self::default() }
    }

    /// Adds or updates a partition, and makes it active.
    pub fn set(&mut self, key: FetchKey, position: FetchPosition) {
        let Some(slot) = self.index.get(&key).copied() else {
            let slot = self.push(key.clone(), position);
            self.index.insert(key, slot);
            return;
        };
        if let Some(entry) = self.activate(slot) {
            if position.tags.stream != entry.position.tags.stream {
                // The follower ignores the responses of the previous stream that are still in flight.
                entry.cursor = Cursor::AtFetchOffset;
                entry.sent = None;
            }
            entry.position = position;
        }
    }

    /// Like [`FetchSession::set`], but without the index. For a full request without duplicate partitions. Returns the
    /// partition's slot.
    pub fn push(&mut self, key: FetchKey, position: FetchPosition) -> u32 {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            // The limits on requests and sessions keep the number of slots far below 2^32.
            (self.slots.len() - 1) as u32
        });
        self.name_bytes += key.topic.len();
        self.active.push(slot);
        self.slots[slot as usize] = Some(CachedPartition {
            key,
            position,
            cursor: Cursor::AtFetchOffset,
            name: None,
            partition: Err(ErrorCode::UnknownTopicOrPartition),
            is_resolved: false,
            sent: None,
            has_existed: false,
            idle_fetch: None,
            slot,
            is_active: true,
            is_watched: false,
        });
        slot
    }

    /// Removes partitions. Unknown keys are ignored.
    pub fn remove_all(&mut self, keys: impl IntoIterator<Item = FetchKey>) {
        for key in keys {
            let Some(slot) = self.index.remove(&key) else { continue };
            let Some(entry) = self.slots[slot as usize].take() else { continue };
            self.free.push(slot);
            self.name_bytes -= entry.key.topic.len();
            if let (Ok(partition), Some(changes)) = (&entry.partition, &self.changes) {
                partition.purgatory().unwatch(changes);
            }
        }
        self.active.retain(|slot| self.slots[*slot as usize].is_some());
    }

    /// Returns whether the session has no partitions.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.slots.len() == self.free.len()
    }

    /// Returns the view of the last [`FetchSession::refresh`].
    #[inline]
    pub fn view(&self) -> SessionView {
        self.view
    }

    /// Activates the partitions that have changed, or all partitions if the view has changed.
    pub fn refresh(&mut self, view: SessionView) {
        if view != self.view {
            // Dropping `changes` cancels all watches.
            self.view = view;
            self.changes = None;
            for slot in 0..self.slots.len() as u32 {
                if let Some(entry) = self.activate(slot) {
                    entry.is_resolved = false;
                    entry.is_watched = false;
                }
            }
        }
        for slot in self.changes.as_ref().map(|changes| changes.take()).unwrap_or_default() {
            if let Some(entry) = self.activate(slot) {
                entry.is_watched = false;
            }
        }
        let start = self.start;
        self.active.sort_unstable_by_key(|slot| slot.wrapping_sub(start));
    }

    /// Activates the next [`SWEEP_PARTITIONS`] partitions, if that is due.
    pub fn sweep(&mut self, now_ms: i64) {
        if now_ms < self.next_sweep_ms {
            return;
        }
        self.next_sweep_ms = now_ms + SWEEP_INTERVAL_MS;
        for _ in 0..SWEEP_PARTITIONS.min(self.slots.len()) {
            self.sweep_slot = (self.sweep_slot + 1) % self.slots.len() as u32;
            self.activate(self.sweep_slot);
        }
    }

    /// Watches the active partitions, which must have been resolved. Call it before they are read.
    pub fn watch(&mut self) {
        let changes = self.changes.get_or_insert_default();
        for slot in &self.active {
            if let Some(entry) = &mut self.slots[*slot as usize]
                && let Ok(partition) = &entry.partition
                && !entry.is_watched
            {
                partition.purgatory().watch(changes, *slot, self.view.awaited);
                entry.is_watched = true;
            }
        }
    }

    /// Waits until a watched partition has changed since the last [`FetchSession::refresh`].
    pub async fn changed(&self) {
        match &self.changes {
            Some(changes) => changes.wait().await,
            None => std::future::pending().await,
        }
    }

    /// Returns the time of the last request, which the idle partitions of a follower refer to.
    #[inline]
    pub fn last_fetch(&mut self) -> LastFetch {
        self.last_fetch.get_or_insert_default().clone()
    }

    /// Returns the number of active partitions.
    #[inline]
    pub fn active_count(&self) -> usize {
        self.active.len()
    }

    /// Returns the active partitions in the order in which they are served.
    pub fn active(&self) -> impl Iterator<Item = &CachedPartition> {
        self.active.iter().filter_map(|slot| self.slots[*slot as usize].as_ref())
    }

    /// Calls `update` for each partition of [`FetchSession::active`].
    pub fn update_active(&mut self, mut update: impl FnMut(&mut CachedPartition)) {
        self.retain_active(|entry| {
            update(entry);
            true
        });
    }

    /// Calls `must_read_again` for each active partition. A watched partition becomes idle if the result is false.
    pub fn retain_active(&mut self, mut must_read_again: impl FnMut(&mut CachedPartition) -> bool) {
        self.active.retain(|slot| {
            self.slots[*slot as usize].as_mut().is_some_and(|entry| {
                entry.is_active = must_read_again(entry) || !entry.is_watched;
                entry.is_active
            })
        });
    }

    /// Makes the next fetch start after the partition in `slot`.
    #[inline]
    pub fn start_after(&mut self, slot: u32) {
        self.start = slot + 1;
    }

    fn activate(&mut self, slot: u32) -> Option<&mut CachedPartition> {
        let entry = self.slots.get_mut(slot as usize)?.as_mut()?;
        entry.idle_fetch = None;
        if !std::mem::replace(&mut entry.is_active, true) {
            self.active.push(slot);
        }
        Some(entry)
    }

    /// Returns an estimate of the session's memory, including the unused capacity that removed partitions leave.
    pub(super) fn heap_bytes(&self) -> usize {
        self.slots.capacity() * PARTITION_BYTES + self.name_bytes
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.slots.shrink_to_fit();
    }

    /// Builds the index, which [`FetchSession::push`] omits.
    pub(super) fn rebuild_index(&mut self) {
        self.index =
            self.slots.iter().flatten().map(|entry| (entry.key.clone(), entry.slot)).collect();
    }
}
