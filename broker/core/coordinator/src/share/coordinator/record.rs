//! The records of `__share_group_state`. Only snapshots are written, but Kafka's updates are read too.

use bytes::Bytes;
use protocol_codec::coordinator_records::share_group_state::share_snapshot::StateBatch;
use protocol_codec::coordinator_records::share_group_state::{
    Key, ShareSnapshotKey, ShareSnapshotValue, Value,
};
use protocol_codec::wire::{DecodeError, EncodeError, Reader};

use super::packed::{pack, unpack};
use super::stamp::Stamp;
use crate::runtime::machine::MachineRecord;
use crate::share::key::ShareKey;
use crate::share::offset_ranges::OffsetRanges;
use crate::share::state::{PersistedRanges, PersistedState, batches_of, persisted_state};

/// The known record types: `ShareSnapshot` and `ShareUpdate`.
const RECORD_TYPES: std::ops::RangeInclusive<i16> = 0..=1;
const VALUE_VERSION: i16 = 0;

/// A state that exceeds both limits is written in the packed encoding. Kafka would deliver its completed records again,
/// so the second limit is the maximum of `group.share.partition.max.record.locks`, which other groups rarely exceed.
const PLAIN_BATCHES_MAX: usize = 256;
const PLAIN_OFFSETS_MAX: i64 = 10_000;

/// A record of `__share_group_state`.
#[derive(Debug, Clone, PartialEq)]
pub struct ShareStateRecord {
    pub key: ShareKey,
    pub change: StateChange,
}

/// The value of a record.
#[derive(Debug, Clone, PartialEq)]
pub enum StateChange {
    Snapshot(ShareSnapshot),
    Update(ShareUpdate),
    Tombstone,
}

/// An incremental update that Kafka wrote.
#[derive(Debug, Clone, PartialEq)]
pub struct ShareUpdate {
    pub leader_epoch: i32,
    pub state: PersistedState,
}

/// The leader epoch of a state that no leader has read yet.
pub(crate) const UNREAD: i32 = -1;

/// The full stored state of a share partition.
#[derive(Debug, Clone, PartialEq)]
pub struct ShareSnapshot {
    pub snapshot_epoch: i32,
    /// Increases when the share partition is initialized again.
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// The leader epoch of the log that the offsets refer to, or -1 if no leader has written this state.
    pub written_epoch: i32,
    pub start_offset: i64,
    pub complete_count: i32,
    /// The start offset that a mirror has last copied, or -1.
    pub last_copy: i64,
    pub created_ms: i64,
    pub written_ms: i64,
    pub records: PersistedRanges,
    /// The stamp of the request that initialized this state.
    pub group_stamp: Option<Stamp>,
    /// The highest stamp of a read or write in `leader_epoch`.
    pub leader_stamp: Option<Stamp>,
}

impl ShareSnapshot {
    pub(super) fn new(now_ms: i64, state_epoch: i32, start_offset: i64) -> Self {
        Self {
            snapshot_epoch: 0,
            state_epoch,
            leader_epoch: UNREAD,
            written_epoch: -1,
            start_offset,
            complete_count: 0,
            last_copy: -1,
            created_ms: now_ms,
            written_ms: now_ms,
            records: OffsetRanges::default(),
            group_stamp: None,
            leader_stamp: None,
        }
    }

    /// Returns a copy with the next snapshot epoch and a new write timestamp.
    pub(super) fn next(&self, now_ms: i64) -> Self {
        let snapshot_epoch = self.snapshot_epoch.wrapping_add(1);
        Self { snapshot_epoch, written_ms: now_ms, ..self.clone() }
    }

    /// Merges a leader's state batches and start offset into the snapshot.
    pub(super) fn merge(&mut self, state: &PersistedState) {
        for batch in &state.batches {
            self.records.set(batch.first, batch.last, (batch.state, batch.deliveries));
        }
        // -1 leaves the start offset unchanged.
        if state.start_offset >= 0 {
            self.start_offset = state.start_offset;
        }
        self.records.remove_before(self.start_offset);
        self.complete_count = state.complete_count;
    }
}

impl MachineRecord for ShareStateRecord {
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let ShareKey { group, topic_id, partition } = &self.key;
        let group_id = group.clone();
        let topic_id = *topic_id;
        let partition = *partition;
        let key = Key::ShareSnapshot(ShareSnapshotKey { group_id, topic_id, partition });
        let value = match &self.change {
            StateChange::Snapshot(snapshot) => Some(value_of(snapshot).encode(VALUE_VERSION)?),
            // Updates are never written.
            StateChange::Update(_) | StateChange::Tombstone => None,
        };
        Ok((key.encode()?, value))
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self>, DecodeError> {
        let record_type = Reader::new(key.clone()).i16()?;
        if !RECORD_TYPES.contains(&record_type) {
            return Ok(None);
        }
        let key = match Key::decode(key)? {
            Key::ShareSnapshot(key) => ShareKey::new(&key.group_id, key.topic_id, key.partition),
            Key::ShareUpdate(key) => ShareKey::new(&key.group_id, key.topic_id, key.partition),
        };
        let value = value.map(|value| Value::decode(record_type, value)).transpose()?;
        let change = match value {
            None => StateChange::Tombstone,
            Some(Value::ShareSnapshot(value)) => StateChange::Snapshot(snapshot_of(&value)?),
            Some(Value::ShareUpdate(value)) => StateChange::Update(ShareUpdate {
                leader_epoch: value.leader_epoch,
                state: PersistedState {
                    start_offset: value.start_offset,
                    complete_count: value.delivery_complete_count,
                    batches: batches_of!(value.state_batches),
                },
            }),
        };
        Ok(Some(Self { key, change }))
    }
}

fn value_of(snapshot: &ShareSnapshot) -> Value {
    let state = persisted_state(snapshot.start_offset, snapshot.complete_count, &snapshot.records);
    let span = state.batches.last().map_or(0, |last| last.first.saturating_sub(state.start_offset));
    let is_large = state.batches.len() > PLAIN_BATCHES_MAX && span > PLAIN_OFFSETS_MAX;
    let packed = is_large.then(|| pack(&state.batches)).flatten();
    let plain = if packed.is_some() { Vec::new() } else { state.batches };
    let (barnabas_group_index, barnabas_group_sequence) = Stamp::encode(snapshot.group_stamp);
    let (barnabas_leader_index, barnabas_leader_sequence) = Stamp::encode(snapshot.leader_stamp);
    Value::ShareSnapshot(ShareSnapshotValue {
        snapshot_epoch: snapshot.snapshot_epoch,
        state_epoch: snapshot.state_epoch,
        leader_epoch: snapshot.leader_epoch,
        start_offset: snapshot.start_offset,
        delivery_complete_count: snapshot.complete_count,
        create_timestamp: snapshot.created_ms,
        write_timestamp: snapshot.written_ms,
        state_batches: batches_of!(StateBatch, plain),
        barnabas_group_index,
        barnabas_group_sequence,
        barnabas_leader_index,
        barnabas_leader_sequence,
        barnabas_written_epoch: snapshot.written_epoch,
        barnabas_last_copy: snapshot.last_copy,
        barnabas_packed_batches: packed.unwrap_or_default().into(),
    })
}

fn snapshot_of(value: &ShareSnapshotValue) -> Result<ShareSnapshot, DecodeError> {
    let packed = unpack(&value.barnabas_packed_batches)
        .ok_or(DecodeError::MalformedField("barnabas_packed_batches"))?;
    let mut snapshot =
        ShareSnapshot::new(value.create_timestamp, value.state_epoch, value.start_offset);
    snapshot.snapshot_epoch = value.snapshot_epoch;
    snapshot.leader_epoch = value.leader_epoch;
    snapshot.written_epoch = value.barnabas_written_epoch;
    snapshot.last_copy = value.barnabas_last_copy;
    snapshot.written_ms = value.write_timestamp;
    snapshot.group_stamp = Stamp::decode(value.barnabas_group_index, value.barnabas_group_sequence);
    snapshot.leader_stamp =
        Stamp::decode(value.barnabas_leader_index, value.barnabas_leader_sequence);
    snapshot.merge(&PersistedState {
        start_offset: value.start_offset,
        complete_count: value.delivery_complete_count,
        batches: [batches_of!(value.state_batches), packed].concat(),
    });
    Ok(snapshot)
}
