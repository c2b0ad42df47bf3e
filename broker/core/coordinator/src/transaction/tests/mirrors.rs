//! Tests of transactions on a topic that becomes a mirror topic while the coordinator runs.

use controller::features::mirror::image::{MirrorRecord, MirrorState, MirrorTopic};
use controller::{LogPosition, MetadataImage, MetadataRecord};
use protocol_codec::Uuid;

use super::*;
use crate::runtime::log::memory::MemoryLog;
use crate::runtime::partition_for;
use crate::transaction::TransactionCoordinator;
use crate::transaction::api::ProducerOutcome;

/// Returns the image at `index`, in which `a` is a mirror topic.
fn image(index: u64, state: MirrorState) -> Arc<MetadataImage> {
    let topic_id = Uuid::ONE;
    let topic = MirrorTopic {
        mirror: "m".into(),
        source_topic_id: topic_id,
        since_ms: 0,
        state,
        state_epoch: 0,
        state_since_ms: 0,
        is_forced: false,
        complete_at_ms: 0,
        is_initial_copy: false,
        delete_retention: None,
        cutover_ms: 0,
        promotion: None,
        source_fence: None,
        has_transactions: false,
    };
    let records = [
        MetadataRecord::Topic { name: "a".into(), topic_id },
        MetadataRecord::Mirror(MirrorRecord::Topic(topic_id, topic)),
    ];
    let position = LogPosition { index, term: 1 };
    Arc::new(controller::apply(&MetadataImage::default(), position, &records).unwrap())
}

/// The topic would reject the marker, so the transaction could never complete.
#[tokio::test]
async fn a_topic_that_is_read_only_in_the_newest_image_joins_no_transaction() {
    let log = Arc::new(MemoryLog::default());
    let clock = Arc::new(|| Now::exact(0, 0));
    let coordinator = TransactionCoordinator::new((*config()).clone(), log, clock);
    coordinator.elected(partition_for(ID, config().topic_partitions), 0);
    let init = InitProducer {
        transactional_id: ID.into(),
        timeout_ms: TIMEOUT_MS,
        producer: None,
        new_producer_id: Some(7),
    };
    let Ok(ProducerOutcome::Assigned(producer)) = coordinator.init(init).await else {
        panic!("InitProducerId failed")
    };
    for (index, state, expected) in [
        (2, MirrorState::Mirroring, ErrorCode::ConcurrentTransactions),
        (1, MirrorState::Writable, ErrorCode::ConcurrentTransactions),
        (3, MirrorState::Writable, ErrorCode::None),
    ] {
        coordinator.update_metadata(&image(index, state));
        assert_eq!(coordinator.add(add_to(producer, 0)).await, expected, "image {index}");
    }
}
