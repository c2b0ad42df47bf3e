//! Tests of the log through which the coordinators write and load their records.

use protocol_codec::records::compression::decompress;
use protocol_codec::records::{BATCH_OVERHEAD, Batch, BatchBuilder, Compression};
use tokio::sync::oneshot;

use crate::run::testing::TestNode;
use broker_coordinator::runtime::log::{AppendDone, CoordinatorLog, ReplayError, Write};
use broker_data_plane::broker::Broker;
use broker_data_plane::coordinator_log::ReplicaLog;
use bytes::Bytes;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::internal_topics::SHARE_STATE_TOPIC;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use std::time::Duration;

/// Appends the batches to a new internal topic, and returns the pieces in which they are read back.
async fn round_trip(broker: &Broker, topic: &'static str, batches: &[Bytes]) -> Vec<Bytes> {
    broker.auto_topics().create([topic], None);
    let epoch = loop {
        match broker.replicas().partition(topic, 0).filter(|partition| partition.is_leader()) {
            Some(partition) => break partition.leadership().epoch.0,
            None => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    };
    let replicas = broker.replicas().clone();
    let config = broker.live_config().clone();
    let log = ReplicaLog::new(topic, replicas, config, broker.clock());
    for batch in batches {
        let (sender, appended) = oneshot::channel();
        let done: AppendDone = Box::new(move |result| drop(sender.send(result)));
        log.append(0, epoch, Write::Batch(batch.clone()), done);
        assert_eq!(appended.await.unwrap(), Ok(()));
    }
    let mut pieces = Vec::new();
    let mut sink = |piece: Bytes| -> Result<(), ReplayError> {
        pieces.push(piece);
        Ok(())
    };
    log.replay(0, epoch, &mut sink).unwrap();
    pieces
}

#[tokio::test(flavor = "multi_thread")]
async fn internal_topics_are_compressed_and_loaded_as_configured() {
    let node = TestNode::start(&[
        "offsets.topic.num.partitions=1",
        "offsets.topic.compression.codec=4",
        "offsets.load.buffer.size=1",
        "share.coordinator.state.topic.num.partitions=1",
        "share.coordinator.state.topic.compression.codec=1",
        "share.coordinator.load.buffer.size=1",
        "transaction.state.log.num.partitions=1",
        "transaction.state.log.load.buffer.size=1",
    ])
    .await;
    let batches = [1_000, 1].map(|size| {
        let mut builder = BatchBuilder::new();
        builder.append(0, None, Some(&vec![0; size]), &[]).unwrap();
        builder.build().unwrap()
    });
    for (topic, codec) in [
        (OFFSETS_TOPIC, Compression::Zstd),
        (SHARE_STATE_TOPIC, Compression::Gzip),
        (TRANSACTION_STATE_TOPIC, Compression::None),
    ] {
        let pieces = round_trip(node.broker(), topic, &batches).await;
        let [large, small] = &pieces[..] else { panic!("{topic}: {} pieces", pieces.len()) };
        let [large, small] = [large, small].map(|piece| Batch::read(piece).unwrap());
        assert_eq!(large.header().attributes.compression().unwrap(), codec, "{topic}");
        let records = decompress(codec, &large.payload(), 1 << 20).unwrap();
        assert_eq!(records, batches[0][BATCH_OVERHEAD..]);
        assert_eq!(small.header().attributes.compression().unwrap(), Compression::None);
    }
    node.stop().await;
}
