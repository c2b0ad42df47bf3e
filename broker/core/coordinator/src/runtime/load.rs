//! Loads a coordinator partition by replaying its log into a new state machine.

use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::records::compression::decompress;
use protocol_codec::records::control::{ControlError, EndTransactionMarker};
use protocol_codec::records::{
    Batch, BatchHeader, BatchView, Compression, RecordIter, split_batches,
};

use super::log::{CoordinatorLog, DECOMPRESSED_BATCH_BYTES_MAX, ReplayError};
use super::machine::{MachineRecord, StateMachine};

/// Replays a partition and returns the state machine and the number of records.
pub(super) fn load<M: StateMachine>(
    config: &Arc<M::Config>,
    log: &dyn CoordinatorLog,
    partition: i32,
    epoch: i32,
) -> Result<(M, u64), ReplayError> {
    let mut loader = Loader { machine: M::new(Arc::clone(config)), records: 0 };
    log.replay(partition, epoch, &mut |piece| loader.replay_piece(piece))?;
    Ok((loader.machine, loader.records))
}

struct Loader<M> {
    machine: M,
    records: u64,
}

impl<M: StateMachine> Loader<M> {
    fn replay_piece(&mut self, piece: Bytes) -> Result<(), ReplayError> {
        for batch in split_batches(piece) {
            let batch = batch.map_err(|error| ReplayError::Corrupt(error.to_string()))?;
            self.replay_batch(&batch)?;
        }
        Ok(())
    }

    fn replay_batch(&mut self, batch: &Batch) -> Result<(), ReplayError> {
        let header = batch.header();
        let view = batch.view();
        if header.attributes.is_control() {
            return self.end_transaction(&view);
        }
        match view.records() {
            Some(records) => self.replay_records(header, records),
            None => {
                let payload = decompressed(&view)?;
                self.replay_records(header, RecordIter::new(&payload, header.records_count))
            }
        }
    }

    /// Applies a transaction marker. Committed records take effect at this point.
    fn end_transaction(&mut self, batch: &BatchView<'_>) -> Result<(), ReplayError> {
        let marker = match EndTransactionMarker::from_batch(batch) {
            Ok(marker) => marker,
            // Compaction empties a marker's batch once no records of its transaction remain.
            Err(ControlError::NoRecord | ControlError::NotEndOfTransaction) => return Ok(()),
            Err(error) => return Err(ReplayError::Corrupt(error.to_string())),
        };
        self.machine.replay_end(batch.header().producer_id, marker.committed);
        Ok(())
    }

    fn replay_records(
        &mut self,
        header: &BatchHeader,
        records: RecordIter<'_>,
    ) -> Result<(), ReplayError> {
        for record in records {
            let record = record.map_err(|error| ReplayError::Corrupt(error.to_string()))?;
            let Some(key) = record.key else { continue };
            let key = Bytes::copy_from_slice(key);
            let value = record.value.map(Bytes::copy_from_slice);
            let record = M::Record::decode(key, value)
                .map_err(|error| ReplayError::Corrupt(error.to_string()))?;
            let Some(record) = record else { continue };
            if header.attributes.is_transactional() {
                let producer_id = header.producer_id;
                let producer_epoch = header.producer_epoch;
                self.machine.replay_pending(producer_id, producer_epoch, record);
            } else {
                self.machine.replay(&record);
            }
            self.records += 1;
        }
        Ok(())
    }
}

fn decompressed(batch: &BatchView<'_>) -> Result<Vec<u8>, ReplayError> {
    let kind = batch.header().attributes.compression().unwrap_or(Compression::None);
    decompress(kind, batch.payload(), DECOMPRESSED_BATCH_BYTES_MAX)
        .map_err(|error| ReplayError::Corrupt(error.to_string()))
}
