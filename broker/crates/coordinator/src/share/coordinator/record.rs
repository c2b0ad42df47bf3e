//! The records of `__share_group_state`. Only snapshots are written, but Kafka's updates are read too.

use bytes::Bytes;
use protocol_codec::coordinator_records::share_group_state::share_snapshot::StateBatch;
use protocol_codec::coordinator_records::share_group_state::{
    Key, ShareSnapshotKey, ShareSnapshotValue, Value,
};
use protocol_codec::wire::{DecodeError, EncodeError, Reader};

use super::stamp::Stamp;
use crate::runtime::machine::MachineRecord;
use crate::share::key::ShareKey;
use crate::share::runs::Runs;
use crate::share::state::{KeptRuns, KeptState, batches_of, kept};

/// The known record types: `ShareSnapshot` and `ShareUpdate`.
const RECORD_TYPES: std::ops::RangeInclusive<i16> = 0..=1;
const VALUE_VERSION: i16 = 0;

/// A record of `__share_group_state`.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    pub key: ShareKey,
    pub change: Change,
}

/// The value of a record.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    Whole(Known),
    Part(Part),
    Gone,
}

/// An incremental update that Kafka wrote.
#[derive(Debug, Clone, PartialEq)]
pub struct Part {
    pub leader_epoch: i32,
    pub state: KeptState,
}

/// The leader epoch of a state that no leader has read yet.
pub const UNREAD: i32 = -1;

/// The full stored state of a share partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Known {
    pub snapshot_epoch: i32,
    /// Increases when the share partition is initialized again.
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub complete_count: i32,
    pub created_ms: i64,
    pub written_ms: i64,
    pub records: KeptRuns,
    /// The stamp of the request that initialized this state.
    pub group_stamp: Option<Stamp>,
    /// The highest stamp of a read or write in `leader_epoch`.
    pub leader_stamp: Option<Stamp>,
}

impl Known {
    pub(super) fn new(now_ms: i64, state_epoch: i32, start_offset: i64) -> Self {
        Self {
            snapshot_epoch: 0,
            state_epoch,
            leader_epoch: UNREAD,
            start_offset,
            complete_count: 0,
            created_ms: now_ms,
            written_ms: now_ms,
            records: Runs::default(),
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
    pub(super) fn take(&mut self, state: &KeptState) {
        for batch in &state.batches {
            self.records.set(batch.first, batch.last, (batch.state, batch.deliveries));
        }
        // -1 leaves the start offset unchanged.
        if state.start_offset >= 0 {
            self.start_offset = state.start_offset;
        }
        self.records.forget_before(self.start_offset);
        self.complete_count = state.complete_count;
    }
}

impl MachineRecord for Record {
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let ShareKey { group, topic_id, partition } = &self.key;
        let (group_id, topic_id, partition) = (group.clone(), *topic_id, *partition);
        let key = Key::ShareSnapshot(ShareSnapshotKey { group_id, topic_id, partition });
        let value = match &self.change {
            Change::Whole(known) => Some(value_of(known).encode(VALUE_VERSION)?),
            // Updates are never written.
            Change::Part(_) | Change::Gone => None,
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
            None => Change::Gone,
            Some(Value::ShareSnapshot(value)) => Change::Whole(known_of(&value)),
            Some(Value::ShareUpdate(value)) => Change::Part(Part {
                leader_epoch: value.leader_epoch,
                state: KeptState {
                    start_offset: value.start_offset,
                    complete_count: value.delivery_complete_count,
                    batches: batches_of!(value.state_batches),
                },
            }),
        };
        Ok(Some(Self { key, change }))
    }
}

fn value_of(known: &Known) -> Value {
    let state = kept(known.start_offset, known.complete_count, &known.records);
    let (barnabas_group_index, barnabas_group_sequence) = Stamp::encode(known.group_stamp);
    let (barnabas_leader_index, barnabas_leader_sequence) = Stamp::encode(known.leader_stamp);
    Value::ShareSnapshot(ShareSnapshotValue {
        snapshot_epoch: known.snapshot_epoch,
        state_epoch: known.state_epoch,
        leader_epoch: known.leader_epoch,
        start_offset: known.start_offset,
        delivery_complete_count: known.complete_count,
        create_timestamp: known.created_ms,
        write_timestamp: known.written_ms,
        state_batches: batches_of!(StateBatch, state.batches),
        barnabas_group_index,
        barnabas_group_sequence,
        barnabas_leader_index,
        barnabas_leader_sequence,
    })
}

fn known_of(value: &ShareSnapshotValue) -> Known {
    let mut known = Known::new(value.create_timestamp, value.state_epoch, value.start_offset);
    known.snapshot_epoch = value.snapshot_epoch;
    known.leader_epoch = value.leader_epoch;
    known.written_ms = value.write_timestamp;
    known.group_stamp = Stamp::decode(value.barnabas_group_index, value.barnabas_group_sequence);
    known.leader_stamp = Stamp::decode(value.barnabas_leader_index, value.barnabas_leader_sequence);
    known.take(&KeptState {
        start_offset: value.start_offset,
        complete_count: value.delivery_complete_count,
        batches: batches_of!(value.state_batches),
    });
    known
}
