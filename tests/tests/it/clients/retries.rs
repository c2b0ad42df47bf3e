//! Each client sends every idempotent batch twice, because the first response is lost. The broker must recognize the retry,
//! however the client encodes it. kafka-go has no idempotent producer, and `transactions::faulty_network` covers the `rdkafka` crate.

use bytes::Bytes;
use protocol_codec::ApiKey;
use protocol_codec::header::RequestHeader;
use protocol_codec::messages::AnyRequest;
use protocol_codec::records::BatchHeader;
use protocol_codec::wire::{Reader, Records};
use tests::barnabas::Node;
use tests::proxy::Proxy;

use super::converse;

/// Returns the header of the first batch of a Produce request, if its producer is idempotent.
fn batch_of(frame: &[u8]) -> Option<BatchHeader> {
    let mut reader = Reader::new(Bytes::copy_from_slice(frame));
    let header = RequestHeader::decode(&mut reader).ok()?;
    let request = AnyRequest::decode(header.api_key, &mut reader, header.api_version).ok()?;
    let AnyRequest::Produce(request) = request else { return None };
    let Some(Records::Memory(records)) = &request.topic_data[0].partition_data[0].records else {
        return None;
    };
    BatchHeader::read(records).ok().filter(|batch| batch.producer_id >= 0)
}

fn sequence_of(frame: &[u8]) -> Option<Vec<u8>> {
    let batch = batch_of(frame)?;
    Some(format!("{} {} {}", batch.producer_id, batch.producer_epoch, batch.base_sequence).into())
}

/// After an acknowledged retry, librdkafka can hang in `send_offsets_to_transaction` without sending its TxnOffsetCommit.
fn sequence_outside_transactions(frame: &[u8]) -> Option<Vec<u8>> {
    sequence_of(frame)
        .filter(|_| batch_of(frame).is_some_and(|it| !it.attributes.is_transactional()))
}

fn assert_retries_change_nothing(client: &str) {
    let outputs = [false, true].map(|loses_responses| {
        let node = Node::new();
        let proxy = Proxy::start(node.bootstrap(), ApiKey::Produce);
        let node = node.with("advertised.listeners", &format!("PLAINTEXT://{}", proxy.address()));
        let _broker = node.start();
        if loses_responses {
            proxy.lose_first_responses_by(match client {
                "confluent-kafka" => sequence_outside_transactions,
                _ => sequence_of,
            });
        }
        let output = converse(client, proxy.address());
        let mut sequences: Vec<_> =
            proxy.recorded().iter().filter_map(|frame| sequence_of(frame)).collect();
        sequences.sort();
        let has_retry = sequences.array_windows().any(|[first, second]| first == second);
        assert_eq!(has_retry, loses_responses);
        output
    });
    assert_eq!(outputs[0], outputs[1]);
}

mod ecosystem {
    macro_rules! clients {
        ($($test:ident: $client:literal;)*) => {$(
            #[test]
            #[ignore = "run ./test ecosystem"]
            fn $test() {
                super::assert_retries_change_nothing($client);
            }
        )*};
    }

    clients! {
        aiokafka: "aiokafka";
        confluent_kafka: "confluent-kafka";
        franz_go: "franz-go";
        java: "java";
        kafka_python: "kafka-python";
        kafkajs: "kafkajs";
        platformatic_kafka: "platformatic-kafka";
        sarama: "sarama";
    }
}
