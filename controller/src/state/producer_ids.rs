//! AllocateProducerIds: allocates blocks of producer IDs to brokers.

use protocol_codec::{BrokerId, ErrorCode, ProducerId};

use super::checked_broker;
use crate::command::ProducerIdsBlock;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;

/// The number of IDs in a block, as in Kafka.
pub(super) const PRODUCER_IDS_PER_BLOCK: i32 = 1000;

pub(super) fn allocate(
    image: &MetadataImage,
    broker_id: BrokerId,
    broker_epoch: i64,
    out: &mut Vec<MetadataRecord>,
) -> Result<ProducerIdsBlock, ApiError> {
    checked_broker(image, broker_id, broker_epoch)?;
    let first = image.producer_ids.next_producer_id;
    let Some(next) = first.0.checked_add(i64::from(PRODUCER_IDS_PER_BLOCK)) else {
        return Err(ApiError::new(
            ErrorCode::UnknownServerError,
            "Exhausted all producerIds as the next block's end producerId has exceeded the int64 \
             type limit",
        ));
    };
    out.push(MetadataRecord::ProducerIds {
        broker_id: Some(broker_id),
        broker_epoch,
        next_producer_id: ProducerId(next),
    });
    Ok(ProducerIdsBlock { first, len: PRODUCER_IDS_PER_BLOCK })
}
