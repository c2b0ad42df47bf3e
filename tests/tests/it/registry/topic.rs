//! The topic `_schemas`: its protection, its compaction, and the records of other registries.

use protocol_codec::messages::{
    alter_configs, create_partitions, delete_records, delete_topics, incremental_alter_configs,
    join_group, leave_group, metadata,
};
use serde_json::{Value, json};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs;
use tests::coordinator::{retry_transient, wait_for_coordinator};
use tests::registry::{Registry, TOPIC, avro_record};
use tests::runbook::read_all;
use tests::schedule::{PartitionClient, Record};
use tests::topics::create_topic;

use super::start;
use crate::commands::Doctor;

/// Returns the record that another registry writes for an Avro schema.
fn external(subject: &str, version: i32, id: i32, text: &str) -> Record {
    let value = json!({
        "subject": subject, "version": version, "id": id, "schema": text, "deleted": false, "shade": "teal"
    });
    Record::new(value).key(format!(
        r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#
    ))
}

/// Waits until a registration fails with a message that contains `reason`. It must never succeed.
fn assert_rejects_writes(registry: &Registry, reason: &str) {
    let body = avro_record("rejected").to_string();
    wait_until(&format!("an error names {reason}"), || {
        let response = registry.try_send("POST", "/subjects/rejected/versions", &body).unwrap();
        let _ = response.error_code();
        response.body.contains(reason).then_some(())
    });
}

#[test]
fn the_topic_cannot_be_deleted_truncated_or_extended() {
    let (node, _broker, registry) = start();
    registry.register("orders-value", &avro_record("name"));
    let mut client = Client::connect(&node.bootstrap());
    let timeout_ms = 30_000;

    let topic_names = vec![TOPIC.into()];
    let request = delete_topics::Request { topic_names, timeout_ms, ..Default::default() };
    let result = client.call(5, &request).responses.remove(0);
    assert!(result.error_code != 0 && format!("{result:?}").contains("registry"), "{result:?}");

    let topic = create_partitions::CreatePartitionsTopic {
        name: TOPIC.into(),
        count: 2,
        assignments: None,
    };
    let request =
        create_partitions::Request { topics: vec![topic], timeout_ms, validate_only: false };
    let result = client.call(3, &request).results.remove(0);
    assert!(result.error_code != 0 && format!("{result:?}").contains("registry"), "{result:?}");

    let partitions =
        vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    let response = client.call(2, &delete_records::Request { topics, timeout_ms });
    assert_ne!(response.topics[0].partitions[0].error_code, 0);
    assert!(!read_all(&node.bootstrap(), TOPIC).is_empty());
}

#[test]
fn the_cleanup_policy_cannot_be_changed() {
    let (node, _broker, registry) = start();
    registry.register("orders-value", &avro_record("name"));
    let mut client = Client::connect(&node.bootstrap());
    // The operations are SET, DELETE, APPEND and SUBTRACT.
    for (config_operation, value) in [(0, "delete"), (1, ""), (2, "delete"), (3, "compact")] {
        let resources = vec![incremental_alter_configs::AlterConfigsResource {
            resource_type: configs::TOPIC,
            resource_name: TOPIC.into(),
            configs: vec![incremental_alter_configs::AlterableConfig {
                name: "cleanup.policy".into(),
                config_operation,
                value: Some(value.into()),
            }],
        }];
        let request = incremental_alter_configs::Request { resources, validate_only: false };
        let result = client.call(1, &request).responses.remove(0);
        assert!(result.error_code != 0 && format!("{result:?}").contains("registry"), "{result:?}");
    }
    // This API resets the keys that it does not list.
    let resources = vec![alter_configs::AlterConfigsResource {
        resource_type: configs::TOPIC,
        resource_name: TOPIC.into(),
        configs: Vec::new(),
    }];
    let request = alter_configs::Request { resources, validate_only: false };
    let result = client.call(1, &request).responses.remove(0);
    assert!(result.error_code != 0 && format!("{result:?}").contains("registry"), "{result:?}");
}

#[test]
fn a_consumer_does_not_create_the_topic_with_the_default_configs() {
    let mut node = Node::new().with("num.partitions", "3");
    let registry = Registry::on(&mut node);
    let _broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    let mut partitions = |name: &str| {
        let topic =
            metadata::MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let topics = Some(vec![topic]);
        let request =
            metadata::Request { topics, allow_auto_topic_creation: true, ..Default::default() };
        client.call(12, &request).topics[0].partitions.len()
    };
    partitions(TOPIC);
    wait_until("a later topic is created", || (partitions("later") == 3).then_some(()));
    registry.register("orders-value", &avro_record("name"));
    assert_eq!(partitions(TOPIC), 1);
}

#[test]
fn a_topic_without_compaction_is_not_written_until_it_is_fixed() {
    let mut node = Node::new();
    let broker = node.start();
    create_topic(&mut Client::connect(&node.bootstrap()), TOPIC, 1, &[]);
    broker.stop();
    let registry = Registry::on(&mut node);
    let _broker = node.start();
    assert_rejects_writes(&registry, "cleanup.policy");
    let mut client = Client::connect(&node.bootstrap());
    configs::set(&mut client, (configs::TOPIC, TOPIC), &[("cleanup.policy", "compact")]);
    wait_until("a write succeeds", || {
        (registry.try_register("orders-value", &avro_record("name")).status == 200).then_some(())
    });
}

#[test]
fn the_registry_only_reads_while_confluents_group_has_a_member() {
    const GROUP: &str = "schema-registry";
    let (node, _broker, registry) = start();
    let mut client = Client::connect(&node.bootstrap());
    create_topic(&mut client, TOPIC, 1, &[("cleanup.policy", "compact")]);
    wait_for_coordinator(&mut client, 0, GROUP);
    let protocol =
        join_group::JoinGroupRequestProtocol { name: "v0".into(), metadata: "{}".into() };
    let join = join_group::Request {
        group_id: GROUP.into(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "sr".into(),
        protocols: vec![protocol],
        ..Default::default()
    };
    let mut leave = leave_group::Request { group_id: GROUP.into(), ..Default::default() };
    let error_code = retry_transient(|| {
        let joined = client.call(3, &join);
        leave.member_id = joined.member_id;
        joined.error_code
    });
    assert_eq!(error_code, 0);

    PartitionClient::new(&node.bootstrap(), TOPIC).write(&[external("theirs", 1, 7, "\"int\"")]);
    assert_eq!(registry.get("/subjects/theirs/versions/1").id(), 7);
    assert_rejects_writes(&registry, GROUP);
    let finding = Doctor::at(&node.bootstrap()).find("so another schema registry writes");
    assert_eq!(client.call(2, &leave).error_code, 0);
    finding.wait_until_gone();
    let response = wait_until("a write succeeds", || {
        Some(registry.try_register("ours", &avro_record("name")))
            .filter(|found| found.status == 200)
    });
    assert!(response.id() > 7);
}

#[test]
fn an_id_is_not_reused_after_a_hard_delete_compaction_and_a_restart() {
    let mut node = Node::new().with("log.cleaner.backoff.ms", "50");
    let registry = Registry::on(&mut node);
    let broker = node.start();
    let kept = registry.try_register("kept", &avro_record("kept")).ok();
    let deleted = registry.register("gone", &avro_record("vanished"));
    registry.delete("/subjects/gone").ok();
    registry.delete("/subjects/gone?permanent=true").ok();
    let eager = [("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1")];
    configs::set(&mut Client::connect(&node.bootstrap()), (configs::TOPIC, TOPIC), &eager);
    let mut writer = PartitionClient::new(&node.bootstrap(), TOPIC);
    wait_until("compaction removes the schema", || {
        writer.write(&[Record::tombstone(r#"{"keytype":"NOOP","magic":0}"#)]);
        let records = read_all(&node.bootstrap(), TOPIC);
        let mut values = records.into_iter().filter_map(|record| record.value);
        values.all(|value| !String::from_utf8_lossy(&value).contains("vanished")).then_some(())
    });
    broker.kill();
    let _broker = node.start();
    assert_eq!(registry.get(&format!("/schemas/ids/{deleted}")).error_code(), 40403);
    assert!(registry.register("new", &avro_record("new")) > deleted);
    let by_guid = registry.get(&format!("/schemas/guids/{}", kept["guid"].as_str().unwrap())).ok();
    assert!(by_guid["schema"].as_str().unwrap().contains("kept"), "{by_guid}");
}

#[test]
fn the_topic_of_another_registry_is_loaded_despite_bad_records() {
    let mut node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    create_topic(&mut client, TOPIC, 1, &[("cleanup.policy", "compact")]);
    let stored =
        [("a", 1, 3, "\"int\""), ("broken", 1, 900, "{not Avro"), ("a", 4, 41, "\"long\"")];
    let mut writer = PartitionClient::new(&node.bootstrap(), TOPIC);
    writer.write(&[
        Record::new("{}").key(r#"{"keytype":"FUTURE","magic":0}"#),
        Record::new("{}").key("{not JSON"),
        Record { value: Some("{not JSON".to_owned()), ..external("torn", 1, 1, "") },
        Record::new(r#"{"compatibilityLevel":"FULL"}"#)
            .key(r#"{"keytype":"CONFIG","subject":null,"magic":0}"#),
    ]);
    writer.write(&stored.map(|(subject, version, id, text)| external(subject, version, id, text)));
    broker.kill();

    let registry = Registry::on(&mut node);
    let _broker = node.start();
    for (subject, version, id, text) in stored {
        assert_eq!(registry.get(&format!("/schemas/ids/{id}")).ok()["schema"], text);
        assert_eq!(registry.get(&format!("/subjects/{subject}/versions/{version}")).id(), id);
    }
    assert_eq!(registry.get("/config").ok()["compatibilityLevel"], "FULL");
    assert!(registry.register("new", &avro_record("new")) > 900);

    // A soft delete replaces the record, so it needs the same key bytes and the unknown field.
    registry.delete("/subjects/a/versions/1").ok();
    let key = external("a", 1, 3, "").key.map(String::into_bytes);
    let last = read_all(&node.bootstrap(), TOPIC).into_iter().rfind(|record| record.key == key);
    let value: Value = serde_json::from_slice(&last.unwrap().value.unwrap()).unwrap();
    assert_eq!((&value["deleted"], &value["shade"]), (&json!(true), &json!("teal")));
}

#[test]
fn import_mode_preserves_ids_and_versions() {
    let (_source_node, _source_broker, source) = start();
    let (_target_node, _target_broker, target) = start();
    for (subject, field) in [("b", "one"), ("b", "two"), ("a", "three"), ("a", "two")] {
        source.register(subject, &avro_record(field));
    }
    source.delete("/subjects/b/versions/1").ok();
    let list = |registry: &Registry| {
        let fields = ["subject", "version", "id", "guid", "schema"];
        let select =
            |entry: &Value| fields.iter().map(|key| (*key, entry[*key].clone())).collect::<Value>();
        let all = registry.get("/schemas").ok();
        all.as_array().unwrap().iter().map(select).collect::<Vec<_>>()
    };
    let entries = list(&source);
    assert_eq!(entries.len(), 3);
    assert_eq!(target.try_register("a", &entries[0]).error_code(), 42205);
    target.put("/mode", &json!({"mode": "IMPORT"})).ok();
    for entry in &entries {
        target.register(entry["subject"].as_str().unwrap(), entry);
    }
    assert_eq!(list(&target), entries);

    let conflict = json!({"schema": "\"int\"", "id": entries[0]["id"], "version": 1});
    assert_eq!(target.try_register("c", &conflict).error_code(), 42205);
    target.put("/mode", &json!({"mode": "READWRITE"})).ok();
    let next = i64::from(target.register("c", &avro_record("four")));
    assert!(entries.iter().all(|entry| entry["id"].as_i64().unwrap() < next));
}
