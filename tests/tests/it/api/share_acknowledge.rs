//! ShareAcknowledge: valid and invalid acknowledgements.

use super::consumer_group_heartbeat::create_known_topic;
use super::share_fetch::{fetch, fetch_until_acquired};
use super::share_group_heartbeat::join;
use crate::differential::compare_responses;
use protocol_codec::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, Request,
};
use tests::share_member::start_from_earliest;

#[test]
fn records_are_accepted_released_and_rejected_as_in_kafka() {
    compare_responses(|session| {
        // Set before creating the topic, so that a broker that knows the topic also has the config.
        start_from_earliest(&mut session.client, "share-said");
        let topic_id = create_known_topic(session, "share-said", 1);
        let member = ("share-said", "AAAAAAAAAAAAAAAAAAAAAQ");
        let _ = join(session, member.0, member.1, "share-said");
        let _ = session.client.call(2, &fetch(member.0, member.1, 0, topic_id));
        session.produce("share-said", 0, &["a", "b", "c", "d", "e", "f"]);
        let (mut epoch, _) = fetch_until_acquired(session, member, 1, topic_id);
        let cases: [(i64, i64, &[i8]); 9] = [
            (0, 1, &[1]),
            (0, 0, &[1]),
            (2, 3, &[2, 3]),
            (4, 4, &[9]),
            (4, 3, &[1]),
            (4, 5, &[1, 1, 1]),
            (5, 99, &[1]),
            (4, 4, &[4]),
            (4, 4, &[0]),
        ];
        for (first_offset, last_offset, types) in cases {
            let batch = AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: types.to_vec(),
            };
            let partition =
                AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![batch] };
            let request = Request {
                group_id: Some(member.0.into()),
                member_id: Some(member.1.into()),
                share_session_epoch: epoch,
                is_renew_ack: types == [4],
                topics: vec![AcknowledgeTopic { topic_id, partitions: vec![partition] }],
            };
            let response = session.client.call(2, &request);
            epoch += 1;
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let errors: Vec<i16> = partitions.map(|partition| partition.error_code).collect();
            let label = format!("{first_offset} to {last_offset}: {types:?}");
            session.note(&label, &(response.error_code, errors));
        }
    });
}
