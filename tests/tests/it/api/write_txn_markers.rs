//! WriteTxnMarkers for an unknown topic or an invalid producer.

use crate::differential::compare_responses;
use protocol_codec::messages::write_txn_markers::{
    Request, WritableTxnMarker, WritableTxnMarkerTopic,
};

#[test]
fn rejects_unknown_topic_in_every_version() {
    compare_responses(|session| {
        for version in 1..=2 {
            let request = {
                let topics = vec![WritableTxnMarkerTopic {
                    name: "nowhere".into(),
                    partition_indexes: vec![0],
                }];
                Request { markers: vec![WritableTxnMarker { topics, ..Default::default() }] }
            };
            let _ = session.call(version, &request);
        }
    });
}

/// The error codes differ, because Kafka fails with an unhandled exception.
#[test]
fn a_marker_without_a_producer_id_or_epoch_is_rejected() {
    compare_responses(|session| {
        let _ = session.topic("invalid-marker", 1);
        for (producer_id, producer_epoch) in [(-1, -1), (-1, 0), (5, -1)] {
            let topics = vec![WritableTxnMarkerTopic {
                name: "invalid-marker".into(),
                partition_indexes: vec![0],
            }];
            let marker =
                WritableTxnMarker { producer_id, producer_epoch, topics, ..Default::default() };
            let response = session.client.call(1, &Request { markers: vec![marker] });
            let error_code = response.markers[0].topics[0].partitions[0].error_code;
            assert_ne!(error_code, 0, "producer {producer_id}, epoch {producer_epoch}");
        }
    });
}
