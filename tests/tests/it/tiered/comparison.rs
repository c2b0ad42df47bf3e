//! Runs one scenario against Barnabas and against Kafka 4.4 with its `LocalTieredStorage` test plugin.

use protocol_codec::messages::delete_records;
use protocol_codec::messages::incremental_alter_configs as alter;
use protocol_codec::records::Batch;
use tests::configs::TOPIC;
use tests::coordinator::retry_transient;
use tests::kafka::Kafka;
use tests::topics::try_create_topic;
use tests::transactions::Producer;

use super::*;

const EVENTS: Partition<'_> = ("events", 0);

/// The log has five segments of three batches, and three transaction markers. The last segment starts here.
const LOCAL_START: i64 = 26;
const END: i64 = 29;

const KAFKA: &[(&str, &str)] = &[
    ("remote.log.storage.system.enable", "true"),
    (
        "remote.log.storage.manager.class.name",
        "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    ),
    ("remote.log.metadata.manager.listener.name", "PLAINTEXT"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ("rlmm.config.remote.log.metadata.topic.replication.factor", "1"),
    ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
    ("remote.log.manager.task.interval.ms", "200"),
    ("log.retention.check.interval.ms", "200"),
    ("log.initial.task.delay.ms", "100"),
];

/// A client that writes each observation as one line.
struct Scenario {
    client: Client,
    /// Timestamps are in the future, so that those of transaction markers are never the largest.
    base_ms: i64,
    lines: Vec<String>,
}

impl Scenario {
    fn run(bootstrap: &str) -> Vec<String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let base_ms = i64::try_from(now).unwrap() + 600_000;
        let mut this = Self { client: Client::connect(bootstrap), base_ms, lines: Vec::new() };
        this.create_invalid_topics();
        let sizes = [("segment.bytes", "1048576"), ("local.retention.ms", "-2")];
        create_tiered_topic(&mut this.client, EVENTS.0, 1, &sizes);
        this.wait_for(LATEST, 0);
        this.observe("empty", 0);
        this.write();
        this.wait_for(LATEST_TIERED, LOCAL_START - 1);
        this.observe("uploaded", END);
        this.alter(&[("local.retention.bytes", "200000")]);
        this.wait_for(EARLIEST_LOCAL, LOCAL_START);
        this.observe("remote", END);
        this.delete_records(9);
        this.observe("partly deleted", END);
        this.alter(&[("remote.storage.enable", "false")]);
        this.alter(&[("remote.log.copy.disable", "true"), ("retention.bytes", "100000000")]);
        this.alter(&[("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")]);
        this.observe("read-only", END);
        this.alter(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
        this.wait_for(EARLIEST, LOCAL_START);
        this.observe("disabled", END);
        this.lines
    }

    fn create_invalid_topics(&mut self) {
        for limits in [
            [("retention.ms", "1000"), ("local.retention.ms", "2000")],
            [("retention.ms", "1000"), ("local.retention.ms", "-1")],
            [("retention.bytes", "1000"), ("local.retention.bytes", "2000")],
            [("retention.bytes", "1000"), ("local.retention.bytes", "-1")],
        ] {
            let configs = [&limits[..], &[("remote.storage.enable", "true")]].concat();
            let result = try_create_topic(&mut self.client, "invalid", 1, &configs);
            self.lines
                .push(format!("{limits:?}: {} {:?}", result.error_code, result.error_message));
        }
    }

    /// Writes a plain batch and three transactions. The last one is aborted and spans four segments.
    fn write(&mut self) {
        let client = &mut self.client;
        let base_ms = self.base_ms;
        let batch = |number: i64| -> Vec<(i64, Vec<u8>)> {
            [2 * number, 2 * number + 1].map(|it| (base_ms + it * 7 % 29, vec![0; 150_000])).into()
        };
        let response =
            client.call(9, &produce_request(BatchBuilder::new(), ("events", &[0]), &batch(0)));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        let mut producer = Producer::start(client, "writer");
        for (batches, commits) in [(1..2, false), (2..5, true), (5..13, false)] {
            assert_eq!(retry_transient(|| producer.add_partition(client, 3, EVENTS.0)), 0);
            for records in batches.map(batch) {
                assert_eq!(retry_transient(|| producer.append(client, 9, EVENTS.0, &records)), 0);
            }
            assert_eq!(retry_transient(|| producer.end(client, 3, commits)), 0);
            if commits {
                // If the first segment were combined with the next one, its largest timestamp would outlast its deletion.
                wait_until_uploaded(client, EVENTS, 7);
            }
        }
        self.wait_for(LATEST, END);
    }

    fn wait_for(&mut self, timestamp: i64, offset: i64) {
        wait_until(&format!("ListOffsets {timestamp} returns {offset}"), || {
            (list_offset(&mut self.client, EVENTS, timestamp) == Ok(offset)).then_some(())
        });
    }

    fn alter(&mut self, configs: &[(&str, &str)]) {
        let config = |(key, value): &(&str, &str)| alter::AlterableConfig {
            name: (*key).into(),
            config_operation: 0,
            value: Some((*value).into()),
        };
        let resources = vec![alter::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: EVENTS.0.into(),
            configs: configs.iter().map(config).collect(),
        }];
        let request = alter::Request { resources, validate_only: false };
        let result = self.client.call(1, &request).responses.remove(0);
        self.lines.push(format!("{configs:?}: {} {:?}", result.error_code, result.error_message));
    }

    fn delete_records(&mut self, offset: i64) {
        let partitions =
            vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset }];
        let topics = vec![delete_records::DeleteRecordsTopic { name: EVENTS.0.into(), partitions }];
        let response = self.client.call(2, &delete_records::Request { topics, timeout_ms: 30_000 });
        self.lines.push(format!("{:?}", response.topics[0].partitions[0]));
    }

    /// Records all special offsets, the lookup of each timestamp, and the first batch at each offset.
    fn observe(&mut self, stage: &str, end: i64) {
        for timestamp in (-6..0).chain(self.base_ms..self.base_ms + 30) {
            let partitions =
                vec![list_offsets::ListOffsetsPartition { timestamp, ..Default::default() }];
            let topics = vec![list_offsets::ListOffsetsTopic { name: EVENTS.0.into(), partitions }];
            let request = list_offsets::Request {
                replica_id: -1,
                topics,
                timeout_ms: 30_000,
                ..Default::default()
            };
            let found = self.client.call(11, &request).topics.remove(0).partitions.remove(0);
            let relative = |ms: i64| if ms < 0 { ms } else { ms - self.base_ms };
            let result =
                (found.error_code, relative(found.timestamp), found.offset, found.leader_epoch);
            self.lines.push(format!("{stage}: timestamp {}: {result:?}", relative(timestamp)));
        }
        for offset in 0..end {
            let batch = wait_until("the fetch returns a batch", || self.first_batch(offset));
            self.lines.push(format!("{stage}: offset {offset}: {batch}"));
        }
    }

    /// Describes a `read_committed` fetch. Returns `None` if the batch is not available yet.
    fn first_batch(&mut self, fetch_offset: i64) -> Option<String> {
        let partitions = vec![fetch::FetchPartition {
            fetch_offset,
            partition_max_bytes: 1,
            ..Default::default()
        }];
        let topics =
            vec![fetch::FetchTopic { topic: EVENTS.0.into(), topic_id: Uuid::ZERO, partitions }];
        let request =
            fetch::Request { min_bytes: 1, isolation_level: 1, topics, ..Default::default() };
        let data = self.client.call(12, &request).responses.remove(0).partitions.remove(0);
        if data.error_code != 0 {
            return Some(format!("error {}", data.error_code));
        }
        let Some(Records::Memory(bytes)) = &data.records else { return None };
        let header = *Batch::read(bytes).ok()?.header();
        // A broker may also list transactions that start after the batch. They do not affect the consumer.
        let aborted = data.aborted_transactions.iter().flatten().map(|txn| txn.first_offset);
        let aborted: Vec<i64> = aborted.filter(|first| *first <= header.last_offset()).collect();
        let offsets = (data.log_start_offset, data.last_stable_offset, data.high_watermark);
        let batch = (header.base_offset, header.last_offset(), header.size());
        Some(format!("batch {batch:?}, aborted {aborted:?}, log {offsets:?}"))
    }
}

mod ecosystem {
    use super::*;

    /// The one deliberate difference: Kafka looks for the largest timestamp only in the local segments.
    const MAX_TIMESTAMPS: [(&str, &str); 3] = [
        ("remote", "(0, 28, 5, 0)"),
        ("partly deleted", "(0, 27, 9, 0)"),
        ("read-only", "(0, 27, 9, 0)"),
    ];

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn responses_match_kafkas_tiered_storage() {
        let bucket = TestBucket::directory();
        let broker = tiered_node(&bucket).start();
        let ours = Scenario::run(&broker.bootstrap());
        broker.stop();

        let remote = tempfile::tempdir().unwrap();
        let directory = [("rsm.config.dir", remote.path().to_str().unwrap())];
        let kafka = Kafka::start(&[KAFKA, &directory].concat());
        let mut theirs = Scenario::run(&kafka.bootstrap());
        for (stage, expected) in MAX_TIMESTAMPS {
            let local_only = format!("{stage}: timestamp -3: (0, 23, {LOCAL_START}, 0)");
            let line = theirs.iter_mut().find(|line| **line == local_only).unwrap();
            *line = format!("{stage}: timestamp -3: {expected}");
        }

        let pairs = theirs.iter().zip(&ours).filter(|(theirs, ours)| theirs != ours);
        let differences: Vec<String> =
            pairs.map(|(theirs, ours)| format!("Kafka:    {theirs}\nBarnabas: {ours}")).collect();
        assert!(differences.is_empty(), "{}", differences.join("\n"));
    }
}
