//! AllocateProducerIds: allocates blocks of producer IDs to brokers.
//!
//! A new cluster starts at a random ID. Mirrored batches keep their producer IDs, and a local producer with the same ID
//! would have its first batches discarded as duplicates.

use std::ops::Range;

use protocol_codec::{BrokerId, ErrorCode, ProducerId};
use serde::{Deserialize, Serialize};

use super::random::SeededRandom;
use super::{Decide, Decision, Flags, checked_broker};
use crate::error::ApiError;
use crate::image::record::MetadataRecord;

/// The number of IDs in a block, as in Kafka.
pub(super) const PRODUCER_IDS_PER_BLOCK: i32 = 1000;

/// The IDs at which a cluster can start. A cluster that starts at 0 never reaches them, and JSON parsers that use
/// floating-point numbers read them exactly.
pub(crate) const RANDOM_IDS: Range<i64> = (1 << 40)..(1 << 52);

/// Producer ids `first..first + len`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdsBlock {
    pub first: ProducerId,
    pub len: i32,
}

/// Returns a random multiple of 2^32 in [`RANDOM_IDS`]. Brokers discard their cached blocks after a jump of this size.
pub(crate) fn random_start(random: &mut SeededRandom) -> ProducerId {
    let choices = (RANDOM_IDS.end - RANDOM_IDS.start) >> 32;
    ProducerId(RANDOM_IDS.start + ((random.below(choices as usize) as i64) << 32))
}

/// Allocates a block of unused producer IDs to a broker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AllocateProducerIds {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
}

impl Decide for AllocateProducerIds {
    type Outcome = Result<ProducerIdsBlock, ApiError>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self { broker_id, broker_epoch } = *self;
        checked_broker(image, broker_id, broker_epoch)?;
        let first = match image.producer_ids.next_producer_id {
            ProducerId(0) => random_start(&mut SeededRandom::new(context.seed)),
            next => next,
        };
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
}
