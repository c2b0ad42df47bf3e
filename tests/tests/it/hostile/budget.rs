//! Expensive requests from many connections stay within the memory budget, and other principals are served meanwhile.

use std::collections::BTreeSet;

use broker_data_plane::api::{APIS, Serves};
use protocol_codec::messages::describe_configs::{self, DescribeConfigsResource};
use protocol_codec::messages::incremental_alter_configs::{
    self, AlterConfigsResource, AlterableConfig,
};
use protocol_codec::messages::metadata::{self, MetadataRequestTopic};
use protocol_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use protocol_codec::messages::{
    consumer_group_heartbeat, describe_log_dirs, fetch, list_transactions, offset_fetch,
};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use protocol_codec::{ApiKey, ErrorCode, Uuid};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE, eventually, wait_for_coordinator};
use tests::environment::rounds;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::secured::Secured;
use tests::topics::{create_topic, try_create_topic};

use requests::{LongStrings, Schema, Shape, TOPIC};

mod records;
mod requests;
mod sessions;

/// `queued.max.request.bytes`, at its minimum. A principal's share for processing is a quarter of it.
const QUEUED_BYTES: usize = 16 << 20;

/// The budgets for frames, processing and unsent responses together.
const BUDGET_MIB: usize = (2 * QUEUED_BYTES) >> 20;

/// The margin for one attack. It covers thread stacks, freed memory that each thread's allocator keeps, and one request
/// that exceeds a share. The measured growth, including the budget, is at most 28 MiB in the short form.
const MARGIN_MIB: usize = 32;

/// The long form sends requests that cost up to the limit for one request, which is 256 MiB.
const LONG_FORM_MARGIN_MIB: usize = 384;

/// The allocator keeps up to this much from earlier attacks until their threads exit. The measured value is 100 to 140 MiB.
const RETAINED_MIB: usize = 192;

const SHORT_FORM_ELEMENTS: usize = 4_000;

const CONNECTIONS: usize = 16;

const PROCESSING_BYTES: &str = r#"barnabas_limit_used{limit="request_processing_bytes"}"#;

/// Both are super users, so that no denial makes a request cheap.
const ATTACKER: &str = "admin";
const VICTIM: &str = "bob";

/// A user without any permission.
const UNPRIVILEGED: &str = "alice";

/// A broker with a small budget.
struct Target {
    broker: Barnabas,
    secured: Secured,
    node: Node,
    /// The address that [`Target::attack`] connects to.
    attacked: String,
    http: String,
    topic_id: Uuid,
    idle_mib: usize,
    /// The resident memory before the current attack.
    before_mib: usize,
}

impl Target {
    fn start() -> Self {
        let http = format!("127.0.0.1:{}", free_port());
        let secured = Secured::new("SASL_PLAINTEXT")
            .with_authorizer()
            .with("super.users", &format!("User:node;User:{ATTACKER};User:{VICTIM}"))
            .with("queued.max.request.bytes", &QUEUED_BYTES.to_string())
            .with("socket.request.max.bytes", &QUEUED_BYTES.to_string())
            // Unread responses must stay in the broker instead of the kernel.
            .with("socket.send.buffer.bytes", "65536")
            .with("barnabas.http.listeners", &format!("http://{http}"))
            .with("barnabas.http.metrics.public", "true");
        // The broker's memory depends on its number of threads, which must not depend on the machine.
        // The allocator must return freed memory at once, or the peak would depend on timing.
        let node =
            secured.node().run_by(&["env", "TOKIO_WORKER_THREADS=2", "MIMALLOC_PURGE_DELAY=0"]);
        let broker = node.start();
        let mut client = Client::connect_as(&secured.access(VICTIM), &broker.bootstrap());
        let topic_id = create_topic(&mut client, TOPIC, 100, &[]).topic_id;
        let _ = create_topic(&mut client, VICTIM, 1, &[]);
        wait_for_coordinator(&mut client, GROUP_KEY_TYPE, TOPIC);
        wait_for_coordinator(&mut client, TRANSACTION_KEY_TYPE, TOPIC);
        let attacked = broker.bootstrap();
        let mut target =
            Self { broker, secured, node, attacked, http, topic_id, idle_mib: 0, before_mib: 0 };
        target.reset_peak();
        target.idle_mib = target.before_mib;
        target
    }

    fn connect(&self, user: &str) -> Client {
        Client::connect_as(&self.secured.access(user), &self.broker.bootstrap())
    }

    fn controller_address(&self) -> String {
        let properties =
            std::fs::read_to_string(self.node.properties_file()).expect("the file exists");
        let (_, rest) = properties.split_once("CONTROLLER://").expect("a controller listener");
        rest.split([',', '\n']).next().expect("an address").to_owned()
    }

    fn peak_mib(&mut self) -> usize {
        let path = format!("/proc/{}/status", self.broker.process().pid());
        let status = std::fs::read_to_string(path).expect("the broker runs");
        let line = status.lines().find(|line| line.starts_with("VmHWM:")).expect("a VmHWM line");
        line.split_whitespace().nth(1).expect("a value").parse::<usize>().expect("KiB") >> 10
    }

    /// Lowers the recorded peak to the current resident memory; see `proc_pid_clear_refs(5)`.
    fn reset_peak(&mut self) {
        let path = format!("/proc/{}/clear_refs", self.broker.process().pid());
        std::fs::write(path, "5").expect("the broker runs");
        self.before_mib = self.peak_mib();
    }

    /// Checks the peak since the last reset. Returns the growth in MiB.
    fn assert_within(&mut self, margin_mib: usize, attack: &str) -> usize {
        let peak = self.peak_mib();
        let limit = BUDGET_MIB + margin_mib;
        let grown = peak.saturating_sub(self.before_mib);
        assert!(grown <= limit, "the broker grew by {grown} MiB: {attack}");
        assert!(
            peak <= self.idle_mib + RETAINED_MIB + limit,
            "the broker uses {peak} MiB: {attack}"
        );
        grown
    }

    /// Runs `attack` on many connections at once, and checks that another principal is served meanwhile.
    fn attack<T: Send>(&self, user: &str, attack: impl Fn(&mut Client) -> T + Sync) -> Vec<T> {
        let connect = |_| Client::connect_as(&self.secured.access(user), &self.attacked);
        let mut clients: Vec<_> = (0..CONNECTIONS).map(connect).collect();
        std::thread::scope(|scope| {
            let attack = &attack;
            let threads: Vec<_> =
                clients.iter_mut().map(|client| scope.spawn(move || attack(client))).collect();
            self.assert_serves_victim();
            threads.into_iter().map(|thread| thread.join().expect("the attack ends")).collect()
        })
    }

    /// Sends a request that is large enough to be charged.
    fn assert_serves_victim(&self) {
        let topic = MetadataRequestTopic { name: Some(VICTIM.into()), ..Default::default() };
        let request = metadata::Request { topics: Some(vec![topic; 300]), ..Default::default() };
        let response = self.connect(VICTIM).call(12, &request);
        assert_eq!(response.topics[0].error_code, 0);
    }

    fn metric(&self, name: &str) -> f64 {
        value(&scrape(&self.http), name).expect("the metric exists")
    }
}

/// Sends each shape of one API version. `elements` is the length of the long array. Returns the largest growth in MiB.
fn attack_api(
    target: &mut Target,
    user: &str,
    key: ApiKey,
    version: i16,
    elements: usize,
) -> usize {
    // An earlier attack may have deleted the topic.
    let topic = try_create_topic(&mut target.connect(VICTIM), TOPIC, 100, &[]);
    if topic.error_code == 0 {
        target.topic_id = topic.topic_id;
    }
    let mut largest = 0;
    let schema = Schema::load(key, version);
    let mut sent = BTreeSet::new();
    for path in [Vec::new()].into_iter().chain(schema.array_paths()) {
        for long_strings in [LongStrings::None, LongStrings::All, LongStrings::ExceptNames] {
            let is_plain = long_strings == LongStrings::None;
            let few = Shape { path: &path, elements: elements / 8, long_strings };
            let plain = Shape { long_strings: LongStrings::None, ..few };
            sent.insert(schema.encode(plain, target.topic_id));
            let shape = if is_plain { Shape { elements, ..few } } else { few };
            let request = schema.encode(shape, target.topic_id);
            if !sent.insert(request.clone()) && !is_plain {
                continue;
            }
            target.reset_peak();
            let responses = target.attack(user, |client| {
                client.send_bare(&request);
                client.receive_bare().is_some()
            });
            let attack = format!("{key} version {version} from {user}, {shape:?}");
            // A request that the broker rejects unseen would prove nothing.
            let is_small = is_plain && elements <= SHORT_FORM_ELEMENTS;
            assert!(!is_small || responses.contains(&true), "no response: {attack}");
            let margin_mib = rounds(MARGIN_MIB, LONG_FORM_MARGIN_MIB);
            largest = largest.max(target.assert_within(margin_mib, &attack));
        }
    }
    largest
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn every_api_stays_within_the_budget() {
    let mut target = Target::start();
    let elements = rounds(SHORT_FORM_ELEMENTS, 60_000);
    for api in APIS {
        let oldest = *api.versions.start();
        let newest = *api.versions.end();
        let mut runs = vec![(ATTACKER, newest), (ATTACKER, oldest), (UNPRIVILEGED, newest)];
        target.attacked = target.broker.bootstrap();
        if api.serves == Serves::Quorum {
            // A super user counts as a node there, and nodes are not limited.
            runs = vec![(UNPRIVILEGED, newest)];
            target.attacked = target.controller_address();
        }
        runs.truncate(rounds(1, runs.len()));
        for (user, version) in runs {
            let grown = attack_api(&mut target, user, api.key, version, elements);
            println!("{} version {version} from {user}: {grown} MiB", api.key);
        }
    }
    target.broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn regular_expressions_are_limited_before_they_are_expanded() {
    let mut target = Target::start();
    for (piece, times) in [(r"\pL", 10_000), (r"\pL", 250), (r"\W", 16_000)] {
        let pattern = piece.repeat(times);
        let pattern = || Some(pattern.as_str().into());
        let list = list_transactions::Request {
            transactional_id_pattern: pattern(),
            ..Default::default()
        };
        let mut errors = target.attack(UNPRIVILEGED, |client| client.call(2, &list).error_code);
        let heartbeat = consumer_group_heartbeat::Request {
            group_id: TOPIC.into(),
            member_id: "member".into(),
            rebalance_timeout_ms: 10_000,
            subscribed_topic_regex: pattern(),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        errors.push(target.connect(ATTACKER).call(1, &heartbeat).error_code);
        assert_eq!(errors, [ErrorCode::InvalidRegularExpression.code(); CONNECTIONS + 1]);
        let grown = target.assert_within(3 * MARGIN_MIB, &format!("{piece} {times} times"));
        println!("{piece} {times} times: {grown} MiB");
        target.reset_peak();
    }
    target.broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn unread_responses_stay_within_the_budget() {
    let mut target = Target::start();
    let group = |number: usize| DescribeConfigsResource {
        resource_type: 32,
        resource_name: number.to_string().as_str().into(),
        configuration_keys: None,
    };
    let request = describe_configs::Request {
        resources: (0..600).map(group).collect(),
        include_synonyms: true,
        include_documentation: true,
    };
    let mut clients: Vec<_> = (0..200).map(|_| target.connect(ATTACKER)).collect();
    for client in &mut clients {
        client.send(4, &request);
    }
    let evicted = eventually(|| {
        target.assert_serves_victim();
        target.assert_within(3 * MARGIN_MIB, "unread responses");
        target.broker.process().output().contains("reads its responses too slowly").then_some(())
    });
    assert!(evicted.is_some(), "no connection was closed");
    drop(clients);
    target.broker.kill();
}

/// Returns a request with one record for partition 1, and `padding` entries for partitions that do not exist.
fn padded_produce(padding: i32) -> produce::Request {
    let mut batch = BatchBuilder::new();
    batch.append(1_700_000_000_000, None, Some(b"value"), &[]).expect("a record");
    let records = Some(Records::Memory(batch.build().expect("a batch")));
    let mut partition_data = vec![PartitionProduceData { index: 1, records }];
    let missing = |index| PartitionProduceData { index: 1000 + index, records: None };
    partition_data.extend((0..padding).map(missing));
    let topic = TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() };
    produce::Request {
        transactional_id: None,
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
    }
}

/// Returns a connection of [`ATTACKER`] whose Fetch request waits for records and holds 1 KiB for each of `entries`.
fn waiting_consumer(target: &Target, entries: u32) -> Client {
    let partition = fetch::FetchPartition { partition_max_bytes: 1000, ..Default::default() };
    let partitions = vec![partition; entries as usize];
    let topics = vec![fetch::FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
    let fetch =
        fetch::Request { topics, min_bytes: 1, max_wait_ms: i32::MAX, ..Default::default() };
    let mut consumer = target.connect(ATTACKER);
    consumer.send(12, &fetch);
    let bytes = 1e3 * f64::from(entries);
    let holds_memory = || (target.metric(PROCESSING_BYTES) > bytes).then_some(());
    assert!(eventually(holds_memory).is_some(), "the Fetch request was not charged");
    consumer
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn small_metadata_and_offset_fetch_requests_do_not_wait_for_the_budget() {
    let target = Target::start();
    let mut client = target.connect(ATTACKER);
    // Describing the whole cluster is now expensive enough to be charged.
    let _ = create_topic(&mut client, "large", 300, &[]);
    // This Fetch request takes the principal's whole share.
    let _consumer = waiting_consumer(&target, 4000);
    let waits = target.metric("barnabas_request_memory_waits_total");

    let topic = MetadataRequestTopic { name: Some(VICTIM.into()), ..Default::default() };
    let request = metadata::Request { topics: Some(vec![topic]), ..Default::default() };
    assert_eq!(client.call(12, &request).topics[0].error_code, 0);
    let topic =
        offset_fetch::OffsetFetchRequestTopic { name: VICTIM.into(), partition_indexes: vec![0] };
    let request = offset_fetch::Request {
        group_id: TOPIC.into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    assert_eq!(client.call(7, &request).error_code, 0);
    assert!(target.metric("barnabas_request_memory_waits_total") <= waits);

    let _ = client.call(12, &metadata::Request { topics: None, ..Default::default() });
    assert!(target.metric("barnabas_request_memory_waits_total") > waits);
    target.broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn delayed_fetch_yields_memory_and_produce_order_is_kept() {
    let target = Target::start();
    let mut consumer = waiting_consumer(&target, 3000);
    target.assert_serves_victim();
    assert!(!consumer.has_response(), "another principal has a share of its own");

    let mut producer = target.connect(ATTACKER);
    producer.send(9, &padded_produce(5000));
    producer.send(9, &padded_produce(0));
    for offset in 0..2 {
        let response = producer.receive::<produce::Request>(9).expect("a response");
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
    assert!(consumer.receive::<fetch::Request>(12).is_some());
    assert!(target.metric("barnabas_request_memory_waits_total") > 0.0);
    target.broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn only_nodes_may_exceed_the_limit_for_one_request() {
    let mut target = Target::start();
    let partitions = vec![0; 300_000];
    let topic = describe_log_dirs::DescribableLogDirTopic { topic: TOPIC.into(), partitions };
    let request = describe_log_dirs::Request { topics: Some(vec![topic]) };
    for (user, client_id, is_served) in [
        (ATTACKER, "client", false),
        (UNPRIVILEGED, "broker-2-fetcher", false),
        ("node", "broker-2-fetcher", true),
    ] {
        let response = target.connect(user).named(client_id).try_call(4, &request);
        assert_eq!(response.is_some(), is_served, "{user} as {client_id}");
    }
    let _ = target.broker.process().wait_for_line("increase queued.max.request.bytes");
    assert!(target.metric("barnabas_request_memory_rejections_total") >= 2.0);
    target.broker.stop();
}

/// `kafka-reassign-partitions.sh --throttle` sends such a request.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn one_long_config_value_does_not_make_a_request_for_many_topics_too_expensive() {
    let target = Target::start();
    let throttle = |topic: &str, replicas: &str| AlterConfigsResource {
        resource_type: tests::configs::TOPIC,
        resource_name: topic.into(),
        configs: vec![AlterableConfig {
            name: "leader.replication.throttled.replicas".into(),
            config_operation: 0,
            value: Some(replicas.into()),
        }],
    };
    let replicas: Vec<_> = (0..4000).map(|partition| format!("{partition}:1")).collect();
    let mut resources = vec![throttle(TOPIC, &replicas.join(","))];
    resources.extend((0..1500).map(|number| throttle(&format!("topic-{number}"), "0:1")));
    let request = incremental_alter_configs::Request { resources, validate_only: true };
    assert_eq!(target.connect(ATTACKER).call(1, &request).responses[0].error_code, 0);
    target.broker.stop();
}
