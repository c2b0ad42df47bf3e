//! Splits a batch that exceeds the topic's `max.message.bytes`.

use bytes::Bytes;
use protocol_codec::records::header::increment_sequence;
use protocol_codec::records::{BatchBuilder, BatchView, BuildError, Compression, Header};

/// The two halves of a batch, with the original order and sequence numbers.
#[derive(Debug)]
pub(super) struct Halves {
    /// Each batch with its record count.
    pub(super) batches: [(Bytes, i32); 2],
    /// The uncompressed size of the larger half.
    pub(super) plain_bytes: usize,
}

/// Splits a batch in half. Returns `None` if it has only one record.
pub(super) fn split(
    bytes: &Bytes,
    compression: Compression,
    level: Option<i32>,
) -> Result<Option<Halves>, BuildError> {
    // This producer built the batch, so it is valid.
    let Ok(batch) = BatchView::read(bytes) else { return Ok(None) };
    let Ok(records) = batch.plain_records(usize::MAX) else { return Ok(None) };
    let header = batch.header();
    let count = header.records_count;
    if count < 2 {
        return Ok(None);
    }
    let middle = count / 2;
    let new_builder = |sequence: i32| {
        let builder = BatchBuilder::new().compression(compression, level);
        builder.producer(header.producer_id, header.producer_epoch, sequence)
    };
    let mut first = new_builder(header.base_sequence);
    let mut second = new_builder(increment_sequence(header.base_sequence, middle));
    for record in records.iter().flatten() {
        let half = if record.offset_delta < middle { &mut first } else { &mut second };
        let headers: Vec<Header<'_>> = record.headers.collect();
        let timestamp_ms = header.timestamp_of(record.timestamp_delta);
        half.append(timestamp_ms, record.key, record.value, &headers)?;
    }
    let plain_bytes = first.uncompressed_size().max(second.uncompressed_size());
    let batches = [(first.build()?, middle), (second.build()?, count - middle)];
    Ok(Some(Halves { batches, plain_bytes }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_keep_records_and_sequence_numbers() {
        let mut builder = BatchBuilder::new().producer(7, 1, i32::MAX);
        for number in 0..5_u8 {
            let header = Header { key: b"h", value: Some(&[number]) };
            builder.append(number.into(), None, Some(&[number]), &[header]).unwrap();
        }
        let whole = builder.build().unwrap();
        let halves = split(&whole, Compression::Zstd, None).unwrap().unwrap();
        let mut values = Vec::new();
        for ((bytes, count), sequence) in halves.batches.iter().zip([i32::MAX, 1]) {
            let batch = BatchView::read(bytes).unwrap();
            assert_eq!(
                (batch.header().records_count, batch.header().base_sequence),
                (*count, sequence)
            );
            for record in batch.plain_records(1000).unwrap().iter() {
                let record = record.unwrap();
                let value = record.value.unwrap()[0];
                assert_eq!(batch.header().timestamp_of(record.timestamp_delta), i64::from(value));
                assert_eq!(record.headers.collect::<Vec<_>>().len(), 1);
                values.push(value);
            }
        }
        assert_eq!(values, [0, 1, 2, 3, 4]);
        let single = {
            let mut builder = BatchBuilder::new();
            builder.append(0, None, None, &[]).unwrap();
            builder.build().unwrap()
        };
        assert!(split(&single, Compression::None, None).unwrap().is_none());
    }
}
