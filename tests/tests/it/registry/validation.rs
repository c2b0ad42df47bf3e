//! The validation of produced records.

use protocol_codec::ErrorCode;
use protocol_codec::messages::produce::{PartitionProduceResponse, Request};
use protocol_codec::records::{BatchBuilder, Compression, Header};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::{self, TOPIC};
use tests::metrics;
use tests::ports::free_port;
use tests::registry::{Registry, avro_record, framed};
use tests::schedule::{PartitionClient, SCHEDULE, TARGET, create_topics, now_ms, produce_request};
use tests::topics::{create_topic, create_topic_on};

use super::start;
use crate::commands::run_cli;

const KEYS: (&str, &str) = ("confluent.key.schema.validation", "true");
const VALUES: (&str, &str) = ("confluent.value.schema.validation", "true");

/// A valid payload of [`avro_record`].
const ORDER: &[u8] = b"\x02a";

pub(super) fn batch(codec: Compression, values: &[&[u8]]) -> BatchBuilder {
    let mut batch = BatchBuilder::new().compression(codec, None);
    for &value in values {
        batch.append(now_ms(), None, Some(value), &[]).unwrap();
    }
    batch
}

fn record(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header<'_>]) -> BatchBuilder {
    let mut batch = BatchBuilder::new();
    batch.append(now_ms(), key, value, headers).unwrap();
    batch
}

fn value(data: &[u8]) -> BatchBuilder {
    record(None, Some(data), &[])
}

/// Retries like a producer. Returns the offset of the batch, or the index of its invalid record.
pub(super) fn produce(client: &mut Client, topic: &str, batch: BatchBuilder) -> Result<i64, i32> {
    let request = produce_request(topic, batch, &[]);
    let result: PartitionProduceResponse = wait_until("the batch is appended or invalid", || {
        let result = client.call(9, &request).responses.remove(0).partition_responses.remove(0);
        [0, ErrorCode::InvalidRecord.code()].contains(&result.error_code).then_some(result)
    });
    if result.error_code == 0 {
        Ok(result.base_offset)
    } else {
        Err(result.record_errors[0].batch_index)
    }
}

#[test]
fn an_invalid_id_fails_its_batch_with_every_codec() {
    let (node, _broker, registry) = start();
    let client = &mut Client::connect(&node.bootstrap());
    create_topic(client, "orders", 1, &[VALUES]);
    assert_eq!(produce(client, "orders", value(&framed(1, ORDER))), Err(0));
    let id = registry.register("orders-value", &avro_record("a"));
    let other = registry.register("orders-key", &avro_record("b"));
    let valid = framed(id, ORDER);
    for (offset, codec) in (0..).zip(Compression::ALL) {
        for invalid in [ORDER.to_vec(), framed(other + 1, ORDER), framed(other, ORDER)] {
            assert_eq!(
                produce(client, "orders", batch(codec, &[&valid, &valid, &invalid])),
                Err(2)
            );
        }
        assert_eq!(produce(client, "orders", batch(codec, &[&valid])), Ok(offset));
    }
    assert_eq!(produce(client, "orders", record(Some(b"tombstone"), None, &[])), Ok(5));

    let version = registry.get("/subjects/orders-value/versions/1").ok();
    let guid =
        u128::from_str_radix(&version["guid"].as_str().unwrap().replace('-', ""), 16).unwrap();
    for (guid, expected) in [(guid, Ok(6)), (!guid, Err(0))] {
        let id = [&[1][..], &guid.to_be_bytes()].concat();
        let header = Header { key: b"__value_schema_id", value: Some(&id) };
        assert_eq!(produce(client, "orders", record(None, Some(ORDER), &[header])), expected);
    }
}

#[test]
fn modes_ignore_reject_or_count_invalid_data() {
    let http = format!("127.0.0.1:{}", free_port());
    let mut node = Node::new().with("barnabas.http.listeners", &format!("http://{http}"));
    let registry = Registry::on(&mut node);
    let _broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    for (mode, expected, count) in
        [("id", Ok(0), None), ("full", Err(1), Some(1.0)), ("count", Ok(0), Some(2.0))]
    {
        create_topic(client, mode, 1, &[VALUES, ("barnabas.schema.validation.mode", mode)]);
        let id = registry.register(&format!("{mode}-value"), &avro_record("a"));
        let valid = framed(id, ORDER);
        let truncated = framed(id, &ORDER[..1]);
        assert_eq!(
            produce(client, mode, batch(Compression::None, &[&valid, &truncated, &truncated])),
            expected
        );
        let sample = format!("barnabas_schema_invalid_records_total{{topic=\"{mode}\"}}");
        wait_until(&sample, || {
            (metrics::value(&metrics::scrape(&http), &sample) == count).then_some(())
        });
    }
}

#[test]
fn the_log_has_each_new_reason_but_not_its_repeats() {
    let (node, mut broker, registry) = start();
    let client = &mut Client::connect(&node.bootstrap());
    create_topic(client, "orders", 1, &[VALUES, ("barnabas.schema.validation.mode", "full")]);
    let id = registry.register("orders-value", &avro_record("a"));
    let valid = framed(id, ORDER);
    let truncated = framed(id, &ORDER[..1]);
    let repeats = 20;
    let mut values = vec![&truncated[..]];
    for index in 0..repeats {
        assert_eq!(produce(client, "orders", batch(Compression::None, &values)), Err(index));
        values.insert(0, &valid);
        assert_eq!(produce(client, "orders", value(&framed(id + 1 + index, ORDER))), Err(0));
    }
    assert_eq!(produce(client, "orders", value(ORDER)), Err(0));

    let _ = broker.process().wait_for_line("its value has no schema ID");
    let lines = broker.process().output().matches("fails the schema validation").count();
    assert!((3..repeats as usize).contains(&lines), "{}", broker.process().output());
}

#[test]
fn another_context_cannot_replace_the_subject_of_the_default_context() {
    let (node, _broker, registry) = start();
    let client = &mut Client::connect(&node.bootstrap());
    create_topic(client, "orders", 1, &[VALUES]);
    let other = framed(registry.register(":.x:orders-value", &avro_record("a")), ORDER);
    assert_eq!(produce(client, "orders", value(&other)), Ok(0));
    let own = framed(registry.register("orders-value", &avro_record("b")), ORDER);
    assert_eq!(produce(client, "orders", value(&own)), Ok(1));
    assert_eq!(produce(client, "orders", value(&other)), Err(0));
}

#[test]
fn name_strategies_select_the_subjects() {
    let (node, _broker, registry) = start();
    let client = &mut Client::connect(&node.bootstrap());
    let strategies = [
        (
            "confluent.key.subject.name.strategy",
            "io.confluent.kafka.serializers.subject.RecordNameStrategy",
        ),
        (
            "confluent.value.subject.name.strategy",
            "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
        ),
    ];
    create_topic(client, "orders", 1, &[[KEYS, VALUES], strategies].concat());
    let [by_record, by_both, by_topic] =
        [("Order", "a"), ("orders-Order", "b"), ("orders-value", "c")]
            .map(|(subject, field)| framed(registry.register(subject, &avro_record(field)), ORDER));
    let mut send =
        |key: &[u8], value: &[u8]| produce(client, "orders", record(Some(key), Some(value), &[]));
    assert_eq!(send(&by_both, &by_both), Err(0));
    assert_eq!(send(&by_record, &by_record), Err(0));
    assert_eq!(send(&by_record, &by_topic), Err(0));
    assert_eq!(send(&by_record, &by_both), Ok(0));
}

#[test]
fn a_scheduled_record_is_validated_only_when_it_is_produced() {
    let (node, _broker, registry) = start();
    let client = &mut Client::connect(&node.bootstrap());
    create_topics(client, &[("barnabas.schedule.delay.ms", "1000")]);
    configs::set(client, (TOPIC, TARGET), &[KEYS, VALUES]);
    let valid = framed(registry.register("orders-value", &avro_record("a")), ORDER);
    assert_eq!(produce(client, SCHEDULE, value(ORDER)), Err(0));
    let key = Header { key: b"barnabas-schedule-key", value: Some(ORDER) };
    assert_eq!(produce(client, SCHEDULE, record(None, Some(&valid), &[key])), Err(0));
    produce(client, SCHEDULE, record(Some(b"cancelled"), None, &[])).unwrap();
    produce(client, SCHEDULE, value(&valid)).unwrap();
    registry.delete("/subjects/orders-value").ok();
    // A read makes the broker catch up with the deletion.
    assert_eq!(registry.get("/subjects/orders-value/versions").status, 404);
    assert_eq!(produce(client, TARGET, value(&valid)), Err(0));
    let mut target = PartitionClient::new(&node.bootstrap(), TARGET);
    wait_until("the record is delivered", || (target.end_offset() == 1).then_some(()));
}

#[test]
fn a_schema_from_another_broker_is_valid_at_once() {
    let mut cluster = Cluster::new(&[]);
    let registries = Registry::on_cluster(&mut cluster);
    cluster.start_all();
    for (node, registry) in NODES.into_iter().zip(registries.iter().cycle().skip(1)) {
        let client = &mut Client::connect(&cluster.bootstrap_of(node));
        let topic = format!("t{node}");
        create_topic_on(client, &topic, &[node]);
        configs::set(client, (TOPIC, &topic), &[VALUES, ("min.insync.replicas", "1")]);
        wait_until("the topic is validated", || produce(client, &topic, value(ORDER)).err());
        for version in 0..10 {
            let id =
                registry.register(&format!("{topic}-value"), &avro_record(&format!("f{version}")));
            produce(client, &topic, value(&framed(id, ORDER))).unwrap();
        }
    }
}

#[test]
fn a_cluster_without_a_registry_names_the_missing_config() {
    let node = Node::new();
    let _broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    create_topic(client, "orders", 1, &[VALUES]);
    let response = client.call(9, &produce_request("orders", value(&framed(1, ORDER)), &[]));
    let result = &response.responses[0].partition_responses[0];
    assert_eq!(result.error_code, ErrorCode::NotEnoughReplicas.code());
    assert!(format!("{result:?}").contains("barnabas.registry.listeners"), "{result:?}");
    let report = run_cli(&node.bootstrap(), "doctor").failed();
    assert!(report.contains("topic orders has schema validation"), "{report}");
}

#[test]
fn a_refresh_keeps_the_order_and_a_retry_outlives_its_schema() {
    let (node, _broker, registry) = start();
    let client = &mut Client::connect(&node.bootstrap());
    create_topic(client, "orders", 1, &[VALUES]);
    assert_eq!(produce(client, "orders", value(ORDER)), Err(0));
    let valid = framed(registry.register("orders-value", &avro_record("a")), ORDER);
    let first = || value(&valid).producer(7, 0, 0);
    // The tombstone needs no refresh, so it could overtake the first batch.
    for batch in [first(), record(Some(b"key"), None, &[]).producer(7, 0, 1)] {
        client.send(9, &produce_request("orders", batch, &[]));
    }
    for offset in 0..2 {
        let response = client.receive::<Request>(9).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
    registry.delete("/subjects/orders-value").ok();
    wait_until("the ID is invalid", || produce(client, "orders", value(&valid)).err());
    assert_eq!(produce(client, "orders", first()), Ok(0));
}

#[test]
fn an_error_names_fields_only_of_the_subjects_of_its_topic() {
    let (node, _broker, registry) = start();
    let client = &mut Client::connect(&node.bootstrap());
    for (topic, subject, is_named) in [("Topic", "Topic-value", true), ("Record", "Order", false)] {
        let strategy = format!("io.confluent.kafka.serializers.subject.{topic}NameStrategy");
        let strategy = ("confluent.value.subject.name.strategy", strategy.as_str());
        create_topic(
            client,
            topic,
            1,
            &[VALUES, strategy, ("barnabas.schema.validation.mode", "full")],
        );
        let invalid = framed(registry.register(subject, &avro_record("salary")), &ORDER[..1]);
        assert_eq!(produce(client, topic, value(&invalid)), Err(0));
        let response =
            format!("{:?}", client.call(9, &produce_request(topic, value(&invalid), &[])));
        assert_eq!(response.contains("salary"), is_named, "{response}");
    }
}
