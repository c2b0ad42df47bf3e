//! Reads `_schemas-0` on its leader, in chunks that any broker can apply.

use std::error::Error;

use broker_client::json_api::registry::Position;
use broker_replication::Partition;
use bytes::Bytes;
use protocol_codec::Offset;
use protocol_codec::records::{RecordView, SplitError, split_batches};
use serde::{Deserialize, Serialize};
use storage::repair;

const CHUNK_BYTES: usize = 1 << 20;

const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The reason that the log is unavailable. All causes are retried and reported in the same way.
pub(super) type Unavailable = Box<dyn Error + Send + Sync>;

/// Consecutive committed batches. The encoding is one line of JSON, followed by the batches.
#[derive(Serialize, Deserialize)]
pub(super) struct Chunk {
    /// Whether the chunk begins the log, so that the reader must discard its state.
    pub(super) is_first: bool,
    /// Whether the chunk ends at the high watermark.
    pub(super) is_last: bool,
    pub(super) next: Position,
    #[serde(skip)]
    batches: Bytes,
}

impl Chunk {
    /// Reads from `from`, or from the log start if the reader's records are no longer a prefix of the log. It blocks on
    /// the disk.
    pub(super) fn read(partition: &Partition, from: Option<Position>) -> Result<Self, Unavailable> {
        let (log, leadership) = partition.leader_log(None)?;
        if partition.is_behind_epoch(log) {
            return Err("its new leader is waiting for the followers".into());
        }
        let topic_id = partition.topic_id();
        let end = log.high_watermark();
        let log_start = log.log_start_offset();
        let removal_offset = log.removal_offset().0;
        let epoch_before = |offset: i64| log.epoch_for_offset(Offset(offset - 1)).map(|it| it.0);
        let from = from.filter(|from| {
            from.topic_id == topic_id
                && (log_start..=end).contains(&Offset(from.offset))
                && epoch_before(from.offset) == from.epoch
                && (from.offset >= removal_offset || from.removal_offset == removal_offset)
        });
        let start = from.map_or(log_start, |from| Offset(from.offset));
        let mut batches = Bytes::new();
        let mut length = 0;
        let mut offset = end.0;
        if start < end {
            batches = repair::read_checked(log, start, CHUNK_BYTES, end, true)?.to_bytes()?;
        }
        for batch in split_batches(batches.clone()) {
            match batch {
                Ok(batch) => {
                    length += batch.header().size();
                    offset = batch.header().next_offset();
                }
                Err(SplitError::Torn { .. }) if length > 0 => break,
                Err(error) => return Err(error.into()),
            }
        }
        batches.truncate(length);
        let next = Position { topic_id, offset, epoch: epoch_before(offset), removal_offset };
        // A former leader may have truncated its log in the meantime.
        partition.leader_log(Some(leadership.epoch))?;
        if log.removal_offset().0 != removal_offset {
            return Err("it was compacted during the read".into());
        }
        Ok(Self { is_first: from.is_none(), is_last: offset >= end.0, next, batches })
    }

    pub(super) fn encode(&self) -> Result<Bytes, Unavailable> {
        let mut bytes = serde_json::to_vec(self)?;
        bytes.push(b'\n');
        bytes.extend_from_slice(&self.batches);
        Ok(bytes.into())
    }

    pub(super) fn decode(bytes: &Bytes) -> Result<Self, Unavailable> {
        let end = bytes.iter().position(|byte| *byte == b'\n').ok_or("a chunk has no header")?;
        let header: Self = serde_json::from_slice(&bytes[..end])?;
        Ok(Self { batches: bytes.slice(end + 1..), ..header })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Calls `visit` with the offset, the key and the value of each record. A corrupt batch is an error, because
    /// skipping it could issue its IDs again.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(i64, &[u8], Option<&[u8]>),
    ) -> Result<(), Unavailable> {
        for batch in split_batches(self.batches.clone()) {
            let batch = batch?;
            let view = batch.view();
            let header = batch.header();
            view.verify_checksum()?;
            if header.attributes.is_control() {
                continue;
            }
            let records = view.plain_records(DECOMPRESSED_BYTES_MAX)?;
            let mut rest = records.bytes();
            while !rest.is_empty() {
                let RecordView { offset_delta, key, value, .. } = RecordView::read(&mut rest)?;
                visit(header.offset_of(offset_delta), key.unwrap_or_default(), value);
            }
        }
        Ok(())
    }
}
