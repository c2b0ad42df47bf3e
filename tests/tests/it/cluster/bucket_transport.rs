//! Replication through the bucket (`barnabas.replication.transport=bucket`).

use std::fs;
use std::time::Duration;

use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tests::barnabas::Node;
use tests::bucket::TestBucket;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, rack, wait_until};
use tests::configs::{self, TOPIC};
use tests::load::topic::create_replicated_with;
use tests::metrics::{scrape, value};
use tests::numbered::NumberedProducer;
use tests::ports::free_port;
use tests::runbook::on_every_replica;
use tests::schedule::{PartitionClient, Record, now_ms, produce_request};
use tests::slow_s3::SlowS3;
use tests::store_proxy::{Method, StoreFault, StoreProxy};
use tests::topics::create_topic_on;

use crate::commands::{run_cli, run_cli_until};

const TRANSPORT: &str = "barnabas.replication.transport";
const INTERVAL: &str = "barnabas.replication.transport.interval.ms";
const MIN_BYTES: &str = "barnabas.replication.transport.min.bytes";
const EVERY_TICK: [(&str, &str); 2] = [(INTERVAL, "20"), (MIN_BYTES, "0")];
const CROSS_ZONE: &str = "barnabas_cross_zone_bytes_total{traffic=\"replication\"}";

/// Three nodes, of which node 1 leads partition 0 of `orders`.
struct Zones {
    cluster: Cluster,
    http: [String; 3],
}

impl Zones {
    fn start(store: &[(&str, &str)], configs: &[(&str, &str)], partitions: usize) -> Self {
        Self::start_changed(store, configs, partitions, |_| {})
    }

    fn start_changed(
        store: &[(&str, &str)],
        configs: &[(&str, &str)],
        partitions: usize,
        change: fn(&mut Cluster),
    ) -> Self {
        let mut cluster = Cluster::new(&[store, configs].concat());
        let http = NODES.map(|id| {
            let address = format!("127.0.0.1:{}", free_port());
            cluster.configure(id, "barnabas.http.listeners", &format!("http://{address}"));
            address
        });
        change(&mut cluster);
        cluster.start_all();
        let zones = Self { cluster, http };
        wait_until("the cluster owns the bucket", || {
            (zones.sum("barnabas_tier_suspended") == 0.0).then_some(())
        });
        let nodes = NODES.map(|id| (id, zones.cluster.bootstrap_of(id)));
        create_replicated_with(&nodes, "orders", partitions, &[(TRANSPORT, "bucket")]);
        zones
    }

    fn sum(&self, sample: &str) -> f64 {
        let running = self.cluster.running().map(|id| &self.http[id as usize - 1]);
        running.map(|address| value(&scrape(address), sample).expect("the metric exists")).sum()
    }

    fn routed(&self, route: &str) -> f64 {
        self.sum(&format!("barnabas_transit_bytes_total{{route=\"{route}\"}}"))
    }

    fn admin(&self) -> Client {
        Client::connect(&self.cluster.bootstrap_of(self.cluster.running().next().unwrap()))
    }

    fn writer(&self, topic: &str) -> PartitionClient {
        PartitionClient::new(&self.cluster.bootstrap(), topic)
    }

    /// Writes until a record of 10 kB has taken `route`.
    fn write_until(&self, writer: &mut PartitionClient, route: &str) {
        let before = self.routed(route);
        wait_until(&format!("a record takes the route {route}"), || {
            writer.write(&[Record::new("planted ".repeat(1_250))]);
            (self.routed(route) > before).then_some(())
        });
    }

    fn assert_identical_logs(&self, partition: &str) {
        let log = |id| {
            fs::read(self.cluster.data_of(id).join(partition).join("00000000000000000000.log"))
                .unwrap()
        };
        wait_until("the logs are identical", || {
            (log(1) == log(2) && log(1) == log(3)).then_some(())
        });
    }
}

fn start_store() -> (SlowS3, StoreProxy) {
    let store = SlowS3::start(Duration::ZERO, f64::INFINITY);
    let proxy = StoreProxy::start(&store.properties(), [Duration::ZERO; 2]);
    (store, proxy)
}

#[test]
fn only_the_records_of_a_topic_with_the_config_avoid_the_connections() {
    let bucket = TestBucket::directory();
    let zones = Zones::start(&bucket.properties(), &EVERY_TICK, 1);
    let mut writer = zones.writer("orders");
    zones.write_until(&mut writer, "bucket");
    let direct = zones.sum(CROSS_ZONE);
    (0..20).for_each(|_| zones.write_until(&mut writer, "bucket"));
    // A stalled machine may cause a fallback. Otherwise, all 400 kB would be counted.
    let fallbacks = zones.routed("leader_fallback") + zones.routed("follower_fallback");
    assert!(zones.sum(CROSS_ZONE) - direct < fallbacks + 100_000.0);
    let objects = bucket
        .keys("transit/")
        .into_iter()
        .filter_map(|key| fs::read(bucket.path().join(key)).ok());
    let objects = objects.collect::<Vec<_>>().concat();
    assert!(objects.len() > 10_000 && !String::from_utf8_lossy(&objects).contains("planted"));

    create_topic_on(&mut zones.admin(), "ordinary", &NODES);
    let before = [zones.routed("bucket"), zones.sum(CROSS_ZONE)];
    zones.writer("ordinary").write(&[Record::new("x".repeat(500_000))]);
    assert_eq!(zones.routed("bucket"), before[0]);
    assert!(zones.sum(CROSS_ZONE) - before[1] > 1_000_000.0);

    configs::set(&mut zones.admin(), (TOPIC, "orders"), &[(TRANSPORT, "direct")]);
    let before = zones.sum(CROSS_ZONE);
    wait_until("the records go directly again", || {
        writer.write(&[Record::new("x".repeat(10_000))]);
        (zones.sum(CROSS_ZONE) > before + 100_000.0).then_some(())
    });
    zones.assert_identical_logs("orders-0");
    bucket.wait_until_empty("transit/");
}

#[test]
fn small_ticks_go_directly_and_records_wait_for_the_tick() {
    let (_store, proxy) = start_store();
    let zones = Zones::start(&proxy.properties(), &[(INTERVAL, "20")], 1);
    let mut writer = zones.writer("orders");
    (0..5).for_each(|_| zones.write_until(&mut writer, "small_tick"));
    assert_eq!([Method::Put, Method::Get].map(|it| proxy.requests(it)), [0, 0]);

    configs::set_for_all_brokers(&mut zones.admin(), INTERVAL, "1000");
    configs::set_for_all_brokers(&mut zones.admin(), MIN_BYTES, "0");
    zones.write_until(&mut writer, "bucket");
    let puts = proxy.requests(Method::Put);
    let start = now_ms();
    (0..4).for_each(|_| zones.write_until(&mut writer, "bucket"));
    // However slow the machine is, a tick has at most one upload for each follower.
    let ticks = now_ms().abs_diff(start) / 1_000 + 1;
    assert!(proxy.requests(Method::Put) - puts <= 2 * ticks);
}

#[test]
fn a_follower_in_the_same_rack_gets_its_records_directly() {
    let (_store, proxy) = start_store();
    let same_rack = |cluster: &mut Cluster| cluster.configure(2, "broker.rack", &rack(1));
    let zones = Zones::start_changed(&proxy.properties(), &EVERY_TICK, 1, same_rack);
    let mut writer = zones.writer("orders");
    zones.write_until(&mut writer, "same_rack");
    zones.write_until(&mut writer, "bucket");
    zones.assert_identical_logs("orders-0");
}

/// Checks that records are acknowledged during `fault` without an ISR change, and use the bucket again afterwards.
fn survives(method: Method, fault: StoreFault, cause: &str) {
    let (_store, proxy) = start_store();
    let zones = Zones::start(&proxy.properties(), &EVERY_TICK, 1);
    let bootstrap = zones.cluster.bootstrap();
    let mut writer = zones.writer("orders");
    zones.write_until(&mut writer, "bucket");
    proxy.set_fault(Some((method, fault)));
    let route = if method == Method::Put { "leader_fallback" } else { "follower_fallback" };
    let findings = wait_until("doctor reports the fallback", || {
        zones.write_until(&mut writer, route);
        Some(run_cli(&bootstrap, "doctor").stdout)
            .filter(|it| it.contains("has replicated directly"))
    });
    assert!(findings.contains(cause), "{findings}");
    proxy.set_fault(None);
    wait_until("the fallback ends", || {
        zones.write_until(&mut writer, "bucket");
        (!run_cli(&bootstrap, "doctor").stdout.contains("has replicated directly")).then_some(())
    });
    assert_eq!(zones.sum("kafka_server_replicamanager_isrshrinks_total"), 0.0);
    assert_eq!(zones.sum("kafka_server_brokertopicmetrics_failedproducerequests_total"), 0.0);
    zones.assert_identical_logs("orders-0");
}

#[test]
fn hung_uploads_stop_nothing() {
    survives(Method::Put, StoreFault::Hang, "a write to s3://history took more than 1s");
}

#[test]
fn throttled_uploads_stop_nothing() {
    survives(Method::Put, StoreFault::Status(503), "s3://history");
}

#[test]
fn hung_downloads_stop_nothing() {
    survives(Method::Get, StoreFault::Hang, "a read from s3://history took more than 1s");
}

#[test]
fn lost_objects_stop_nothing() {
    survives(Method::Get, StoreFault::Status(404), "cannot read s3://history/transit/1/");
}

#[test]
fn changed_objects_reach_no_log() {
    survives(Method::Get, StoreFault::Corrupt, "differs from the leader's upload");
}

#[test]
fn a_broker_with_another_url_does_not_take_the_bucket_from_the_others() {
    let [bucket, other] = [(); 2].map(|()| TestBucket::directory());
    let mut zones = Zones::start(&bucket.properties(), &EVERY_TICK, 1);
    let mut writer = zones.writer("orders");
    for (store, route) in [(&other, "follower_fallback"), (&bucket, "bucket")] {
        zones.cluster.stop(3);
        zones.cluster.configure(3, "barnabas.tier.url", store.property("barnabas.tier.url"));
        zones.cluster.start_all();
        zones.cluster.wait_until_healthy();
        zones.write_until(&mut writer, route);
    }
    zones.write_until(&mut writer, "bucket");
    assert_eq!(other.keys("owner/"), [""; 0]);
}

#[test]
fn a_slow_store_is_still_used() {
    let store = SlowS3::start(Duration::ZERO, f64::INFINITY);
    let proxy = StoreProxy::start(&store.properties(), [Duration::from_millis(400); 2]);
    let zones = Zones::start(&proxy.properties(), &EVERY_TICK, 1);
    let mut writer = zones.writer("orders");
    (0..3).for_each(|_| zones.write_until(&mut writer, "bucket"));
    assert_eq!(zones.sum("kafka_server_replicamanager_isrshrinks_total"), 0.0);
    zones.assert_identical_logs("orders-0");
}

/// The bucket carries 20 kB per upload and download here, and the producer does not wait for the followers.
#[test]
fn a_backlog_goes_directly_before_the_followers_leave_the_isr() {
    let store = SlowS3::start(Duration::ZERO, f64::INFINITY);
    let proxy = StoreProxy::start(&store.properties(), [Duration::from_millis(100); 2]);
    let limits =
        [("replica.fetch.response.max.bytes", "20000"), ("replica.lag.time.max.ms", "12000")];
    let zones = Zones::start(&proxy.properties(), &[&EVERY_TICK[..], &limits].concat(), 1);
    let mut writer = zones.writer("orders");
    zones.write_until(&mut writer, "bucket");
    let mut client = Client::connect(&zones.cluster.bootstrap_of(1));
    let mut request =
        produce_request("orders", BatchBuilder::new(), &[Record::new("x".repeat(15_000))]);
    request.acks = 1;
    (0..400).for_each(|_| drop(client.call(9, &request)));
    writer.write(&[Record::new("last")]);
    assert!(zones.routed("urgent") > 0.0);
    assert_eq!(zones.sum("kafka_server_replicamanager_isrshrinks_total"), 0.0);
    zones.write_until(&mut writer, "bucket");
}

#[test]
fn the_config_changes_while_leaders_are_killed() {
    let bucket = TestBucket::directory();
    let fast = [
        ("barnabas.tier.gc.interval.ms", "100"),
        ("broker.session.timeout.ms", "2000"),
        ("broker.heartbeat.interval.ms", "200"),
    ];
    let mut zones = Zones::start(&bucket.properties(), &[&EVERY_TICK[..], &fast].concat(), 3);
    let bootstrap = zones.cluster.bootstrap();
    let mut producer = NumberedProducer::new(&bootstrap, "orders", 3);
    for (id, transport) in [(1, "direct"), (2, "bucket")] {
        producer.produce_until_acked(2_000);
        configs::set(&mut zones.admin(), (TOPIC, "orders"), &[(TRANSPORT, transport)]);
        zones.cluster.kill(id);
        producer.produce_until_acked(2_000);
        zones.cluster.start_all();
        zones.cluster.wait_until_healthy();
    }
    producer.finish();
    on_every_replica(&bootstrap, "orders", |_| producer.check(&bootstrap));

    // The objects of a broker that never returns are deleted by another one.
    wait_until("node 3 has uploaded", || {
        producer.produce_until_acked(100);
        bucket.keys("transit/3/").pop()
    });
    zones.cluster.kill(3);
    producer.finish();
    bucket.wait_until_empty("transit/");
}

#[test]
fn a_controlled_shutdown_loses_no_record_that_waits_for_its_tick() {
    let (_store, proxy) = start_store();
    let mut zones = Zones::start(&proxy.properties(), &[(INTERVAL, "1000"), (MIN_BYTES, "0")], 1);
    zones.write_until(&mut zones.writer("orders"), "bucket");
    proxy.set_fault(Some((Method::Put, StoreFault::Hang)));
    let mut request = produce_request("orders", BatchBuilder::new(), &[Record::new("last")]);
    request.acks = 1;
    let response = Client::connect(&zones.cluster.bootstrap_of(1)).call(9, &request);
    zones.cluster.stop(1);
    let end = response.responses[0].partition_responses[0].base_offset + 1;
    assert_eq!(zones.writer("orders").write(&[Record::new("next")]), end);
}

#[test]
fn doctor_names_only_a_producer_with_a_backlog() {
    let bucket = TestBucket::directory();
    let zones = Zones::start(&bucket.properties(), &EVERY_TICK, 1);
    let bootstrap = zones.cluster.bootstrap();
    let mut client = Client::connect(&zones.cluster.bootstrap_of(1));
    let mut send = |bytes: usize, age_ms: i64| {
        let mut batch = BatchBuilder::new();
        batch.append(now_ms() - age_ms, None, Some(&vec![0; bytes]), &[]).unwrap();
        let mut request = produce_request("orders", BatchBuilder::new(), &[Record::new("")]);
        request.topic_data[0].partition_data[0].records =
            Some(Records::Memory(batch.build().unwrap()));
        assert_eq!(client.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    };
    (0..30).for_each(|_| send(16_000, 0));
    (0..30).for_each(|_| send(100, 60_000));
    assert!(!run_cli(&bootstrap, "doctor").stdout.contains("falls behind"));
    wait_until("doctor names the producer", || {
        (0..30).for_each(|_| send(16_000, 5_000));
        let findings = run_cli(&bootstrap, "doctor").stdout;
        (findings.contains("falls behind on topic orders") && findings.contains("batch.size="))
            .then_some(())
    });
}

#[test]
fn the_config_needs_a_bucket_and_warns_of_its_latency() {
    let create = format!("topic create orders --set {TRANSPORT}=bucket");
    let node = Node::new();
    let broker = node.start();
    assert!(
        run_cli(&broker.bootstrap(), &create)
            .failed()
            .contains("set barnabas.tier.url on every broker")
    );
    broker.stop();

    let bucket = TestBucket::directory();
    let node =
        bucket.properties().into_iter().fold(node, |node, (key, value)| node.with(key, value));
    let broker = node.start();
    let _ = run_cli(&broker.bootstrap(), "topic create events").ok();
    for command in [create, format!("config set --topic events {TRANSPORT}=bucket")] {
        let output = run_cli(&broker.bootstrap(), &command);
        assert!(output.success && output.stderr.contains("batch.size=1000000"), "{output:?}");
    }
    let internal = format!("topic create __ours --set {TRANSPORT}=bucket");
    assert!(run_cli(&broker.bootstrap(), &internal).failed().contains("The internal topic __ours"));
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn the_estimate_lists_a_busy_topic_at_a_high_price() {
    let bucket = TestBucket::directory();
    let zones = Zones::start(&bucket.properties(), &EVERY_TICK, 1);
    let bootstrap = zones.cluster.bootstrap();
    create_topic_on(&mut zones.admin(), "clicks", &NODES);
    let mut writer = zones.writer("clicks");
    let listed = wait_until("the topic is listed", || {
        writer.write(&[Record::new("x".repeat(100_000))]);
        Some(run_cli(&bootstrap, "cluster zones --price 100").ok())
            .filter(|it| it.contains("clicks"))
    });
    assert!(!listed.contains("orders"), "{listed}");
    run_cli_until(&bootstrap, "cluster zones --price 0", "would not pay off");
    let command = listed.split("run: barnabas ").nth(1).expect("a command");
    let _ = run_cli(&bootstrap, command).ok();
    zones.write_until(&mut writer, "bucket");
}
