//! The client scenario for the rdkafka crate, the Rust binding of librdkafka.

use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, NewTopic, ResourceSpecifier};
use rdkafka::admin::{NewPartitions, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::{Header, Headers, Message, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// zstd is omitted, because that feature of the crate needs an extra build.
const CODECS: [&str; 4] = ["none", "gzip", "snappy", "lz4"];

/// Enough for an idempotent producer to have several batches in flight.
const RECORDS_PER_CODEC: i64 = 500;

/// Runs the scenario and returns its transcript.
pub(crate) async fn converse(bootstrap: &str, topic: &str) -> String {
    let mut transcript = String::new();
    let admin: AdminClient<DefaultClientContext> = config(bootstrap).create().unwrap();
    let options = AdminOptions::new().operation_timeout(Some(TIMEOUT));
    let new = NewTopic::new(topic, 1, TopicReplication::Fixed(1));
    transcript += &format!("created: {:?}\n", admin.create_topics([&new], &options).await);
    transcript += &format!("created again: {:?}\n", admin.create_topics([&new], &options).await);
    let keep = AlterConfig::new(ResourceSpecifier::Topic(topic)).set("retention.ms", "-1");
    transcript += &format!("altered: {:?}\n", admin.alter_configs([&keep], &options).await);

    for (second, codec) in (1..).zip(CODECS) {
        let producer: BaseProducer = config(bootstrap)
            .set("compression.type", codec)
            .set("enable.idempotence", "true")
            .create()
            .unwrap();
        for number in 0..RECORDS_PER_CODEC {
            let value = format!("letter {number}");
            let headers = OwnedHeaders::new().insert(Header { key: "from", value: Some("K.") });
            let record = BaseRecord::to(topic).key(codec).payload(&value).headers(headers);
            producer.send(record.timestamp(1000 * second)).unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
    }

    let all = admin.inner().fetch_metadata(None, TIMEOUT).unwrap();
    transcript += &format!("listed: {}\n", all.topics().iter().any(|found| found.name() == topic));
    let described = admin.describe_configs([&ResourceSpecifier::Topic(topic)], &options).await;
    let described = described.unwrap().remove(0).unwrap();
    transcript += &format!("configured: {:?}\n", described.get("retention.ms").unwrap().value);

    transcript += "by assignment:\n";
    let consumer = consumer(bootstrap, topic);
    let mut partition = TopicPartitionList::new();
    partition.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.assign(&partition).unwrap();
    transcript += &read(&consumer);
    partition.set_all_offsets(Offset::Offset(3000)).unwrap();
    transcript += &format!("at 3 s: {:?}\n", consumer.offsets_for_times(partition, TIMEOUT));

    transcript += "by group:\n";
    let consumer = self::consumer(bootstrap, topic);
    consumer.subscribe(&[topic]).unwrap();
    transcript += &read(&consumer);
    let mut note = TopicPartitionList::new();
    let mut partition = note.add_partition(topic, 0);
    partition.set_offset(Offset::Offset(5)).unwrap();
    partition.set_metadata("read by K.");
    consumer.commit(&note, CommitMode::Sync).unwrap();
    transcript += &format!("committed: {:?}\n", consumer.committed(TIMEOUT));

    transcript += "by pattern:\n";
    let consumer = self::consumer(bootstrap, &format!("{topic}-pattern"));
    consumer.subscribe(&[&format!("^{topic}$")]).unwrap();
    transcript += &read(&consumer);

    transcript += "in transactions:\n";
    transcript += &write_in_transactions(bootstrap, topic);

    let more = NewPartitions::new(topic, 4);
    transcript += &format!("grown: {:?}\n", admin.create_partitions([&more], &options).await);
    transcript + &format!("deleted: {:?}\n", admin.delete_topics(&[topic], &options).await)
}

/// Aborts one record, then commits another together with a group offset.
fn write_in_transactions(bootstrap: &str, topic: &str) -> String {
    let consumer = consumer(bootstrap, topic);
    let producer: BaseProducer = config(bootstrap).set("transactional.id", topic).create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    let mut read_up_to = TopicPartitionList::new();
    read_up_to.add_partition_offset(topic, 0, Offset::Offset(3)).unwrap();
    for word in ["aborted", "committed"] {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::<(), str>::to(topic).payload(word)).unwrap();
        let member = consumer.group_metadata().unwrap();
        producer.send_offsets_to_transaction(&read_up_to, &member, TIMEOUT).unwrap();
        producer.flush(TIMEOUT).unwrap();
        if word == "committed" {
            producer.commit_transaction(TIMEOUT).unwrap();
        } else {
            producer.abort_transaction(TIMEOUT).unwrap();
        }
    }
    let mut unread = TopicPartitionList::new();
    let read = RECORDS_PER_CODEC * CODECS.len() as i64;
    unread.add_partition_offset(topic, 0, Offset::Offset(read)).unwrap();
    consumer.assign(&unread).unwrap();
    let message =
        (0..5).find_map(|_| consumer.poll(TIMEOUT)).expect("a record should arrive").unwrap();
    let offset = message.offset();
    let word = message.payload_view::<str>();
    format!("  {offset} {word:?}\ncommitted: {:?}\n", consumer.committed(TIMEOUT))
}

fn config(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap);
    config
}

fn consumer(bootstrap: &str, group: &str) -> BaseConsumer {
    let mut config = config(bootstrap);
    config.set("group.id", group).set("enable.auto.commit", "false");
    config.set("auto.offset.reset", "earliest").create().unwrap()
}

/// Reads all records, checks that their offsets are consecutive, and formats the first one of each codec.
fn read(consumer: &BaseConsumer) -> String {
    let mut transcript = String::new();
    for offset in 0..RECORDS_PER_CODEC * CODECS.len() as i64 {
        // A poll also returns empty when the group's assignment changes.
        let message = (0..5).find_map(|_| consumer.poll(TIMEOUT));
        let message = message.expect("a record should arrive").unwrap();
        assert_eq!(message.offset(), offset);
        if offset % RECORDS_PER_CODEC == 0 {
            let key = message.key_view::<str>();
            let value = message.payload_view::<str>();
            let from = message.headers().unwrap().get_as::<str>(0);
            transcript +=
                &format!("  {offset} {:?} {key:?} {value:?} {from:?}\n", message.timestamp());
        }
    }
    transcript
}
