//! With its default configs, a node fits a small container even if clients fill all of its limits at once.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::mpsc::{self, SyncSender, TrySendError};
use std::time::Duration;

use protocol_codec::Uuid;
use protocol_codec::messages::describe_configs::{self, DescribeConfigsResource};
use protocol_codec::messages::incremental_alter_configs::{
    self, AlterConfigsResource, AlterableConfig,
};
use protocol_codec::messages::{fetch, get_telemetry_subscriptions, metadata, share_fetch};
use tests::barnabas::Node;
use tests::cgroup::MemoryCgroup;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs::{BROKER, GROUP, set_for_all_brokers};
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::topics::{create_topic, try_create_topic};

use super::groups::{assert_committed, commit};
use super::producers::{append, one_batch_each, writable_topic};
use super::{call_all, connect_to_coordinator};
use crate::commands::run_cli;

const MEMORY_BYTES: u64 = 512 << 20;
const PARTITIONS: i32 = 200;

/// The limits that stay full. The broker closes the connections that block the memory for requests.
const FILLED: [&str; 7] = [
    "partitions",
    "topic_config_bytes",
    "group_config_bytes",
    "state_bytes",
    "fetch_sessions_bytes",
    "share_sessions_bytes",
    "client_telemetry_bytes",
];

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_in_512_mib_survives_full_limits_and_two_scrapers() {
    let cgroup = MemoryCgroup::new("full-limits", MEMORY_BYTES);
    let http = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{http}"));
    let node = node.run_by(&cgroup.runner());
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let mut client = connect_to_coordinator(&bootstrap);
    let partitions = writable_topic(&mut client, PARTITIONS);
    let idle = create_topic(&mut client, "idle", PARTITIONS, &[]).topic_id;
    let _ = create_topic(&mut client, "late", 1, &[]);
    assert_committed(&client.call(9, &commit("late", ["late"], 1)));

    let (sender, scrapes) = mpsc::sync_channel(0);
    let scrapers = [sender.clone(), sender].map(|sender| {
        let http = http.clone();
        std::thread::spawn(move || keep_scraping(&http, &sender))
    });
    fill_metadata(&mut client);
    let commits = (0..5_000).map(|number| commit(&format!("group-{number}"), ["idle"], PARTITIONS));
    call_all(&bootstrap, 9, commits, drop);
    call_all(&bootstrap, 9, one_batch_each(1_000, &partitions), drop);
    fill_caches(&mut client, idle);
    // The next response to each scraper may be older.
    assert_filled(&scrapes.iter().nth(2).expect("the node responds"));
    // Only a round of the lag monitor that runs from now on can report these records.
    (0..2).for_each(|_| append(&mut client, "late", &[0]));
    let stalled = fill_requests(&bootstrap);

    let time_lag = r#"barnabas_consumergroup_lag_seconds{consumergroup="late",topic="late"}"#;
    let has_lag = |text: &String| value(text, time_lag) > Some(0.0);
    let text = scrapes.iter().take(200).find(has_lag);
    assert_eq!(cgroup.oom_kills(), 0);
    assert!(text.is_some(), "the metrics do not show the group that lags");
    drop((scrapes, stalled));
    for scraper in scrapers {
        scraper.join().expect("all scrapes succeed");
    }
    assert_committed(&client.call(9, &commit("late", ["late"], 1)));
    broker.kill();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_node_in_512_mib_makes_room_for_its_features_and_shows_its_defaults() {
    const STATE: &str = "barnabas.state.max.bytes";
    let cgroup = MemoryCgroup::new("features", MEMORY_BYTES);
    let [http, registry] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let node = Node::new().run_by(&cgroup.runner());
    let bucket = node.scratch().join("bucket");
    std::fs::create_dir(&bucket).unwrap();
    let node = node
        .with("barnabas.http.listeners", &format!("http://{http}"))
        .with("barnabas.registry.listeners", &format!("http://{registry}"))
        .with("barnabas.tier.url", &format!("file://{}", bucket.display()));
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let mut client = Client::connect(&bootstrap);
    for (key, expected) in [
        (STATE, 26 << 20),
        ("barnabas.http.metrics.max.bytes", 8 << 20),
        ("barnabas.metadata.max.config.bytes", 8 << 20),
        ("barnabas.metadata.max.delegation.token.bytes", 2 << 20),
        ("barnabas.metadata.max.partitions.per.broker", 10_752),
        ("barnabas.schedule.index.bytes", 4 << 20),
        ("barnabas.session.cache.max.bytes", 6 << 20),
        ("barnabas.tier.cache.bytes", 16 << 20),
        ("log.cleaner.dedupe.buffer.size", 6 << 20),
        ("queued.max.request.bytes", 32 << 20),
    ] {
        assert_eq!(described(&mut client, key), expected, "{key}");
    }
    let state_max = || value(&scrape(&http), r#"barnabas_limit_max{limit="state_bytes"}"#);
    let limit = wait_until("the metrics have the limit", state_max);
    assert!(limit <= f64::from(26 << 20), "{limit}");

    // The command runs outside of the container, where the defaults are higher.
    let diff = format!("config diff --file {}", node.properties_file().display());
    let differences = run_cli(&bootstrap, &diff).stdout;
    assert!(!differences.is_empty() && !differences.contains(".bytes"), "{differences}");

    set_for_all_brokers(&mut client, STATE, &(300 << 20).to_string());
    wait_until("the explicit limit applies", || {
        let is_raised = state_max() > Some(f64::from(200 << 20));
        (is_raised && described(&mut client, STATE) == 300 << 20).then_some(())
    });
    assert!(run_cli(&bootstrap, &diff).stdout.contains(STATE));
    broker.kill();
}

/// Returns the value that DescribeConfigs shows for a numeric config of the broker.
fn described(client: &mut Client, key: &str) -> i64 {
    let resources = vec![DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: "1".into(),
        configuration_keys: Some(vec![key.into()]),
    }];
    let response = client.call(4, &describe_configs::Request { resources, ..Default::default() });
    response.results[0].configs[0].value.as_deref().expect(key).parse().expect(key)
}

fn assert_filled(text: &str) {
    for limit in FILLED {
        let [used, max] = ["used", "max"].map(|kind| {
            value(text, &format!("barnabas_limit_{kind}{{limit=\"{limit}\"}}")).expect(limit)
        });
        assert!(used > max * 0.7, "{limit}: {used} of {max}");
    }
}

/// Passes each response to the receiver if that is waiting, and ends when it is dropped.
fn keep_scraping(http: &str, sender: &SyncSender<String>) {
    loop {
        let text = scrape(http);
        assert!(text.starts_with("HTTP/1.1 200") && text.len() < 9 << 20, "{} bytes", text.len());
        if let Err(TrySendError::Disconnected(_)) = sender.try_send(text) {
            return;
        }
        // The pause only saves CPU time.
        std::thread::sleep(Duration::from_secs(2));
    }
}

fn fill_metadata(client: &mut Client) {
    let replicas = vec!["1000000000:1000000000"; 1_400].join(",");
    let configs = [("leader.replication.throttled.replicas", &*replicas)];
    for number in 0.. {
        if try_create_topic(client, &format!("configured-{number}"), 1, &configs).error_code != 0 {
            break;
        }
    }
    for number in 0.. {
        if try_create_topic(client, &format!("wide-{number}"), PARTITIONS, &[]).error_code != 0 {
            break;
        }
    }
    let config = AlterableConfig {
        name: "share.auto.offset.reset".into(),
        config_operation: 0,
        value: Some("earliest".into()),
    };
    for number in 0.. {
        let resources = vec![AlterConfigsResource {
            resource_type: GROUP,
            resource_name: format!("{number:030000}").into(),
            configs: vec![config.clone()],
        }];
        let request = incremental_alter_configs::Request { resources, validate_only: false };
        if client.call(1, &request).responses[0].error_code != 0 {
            break;
        }
    }
}

/// The sessions end with the connection of `client`.
fn fill_caches(client: &mut Client, topic_id: Uuid) {
    let partitions =
        (0..PARTITIONS).map(|partition| fetch::FetchPartition { partition, ..Default::default() });
    let topics = vec![fetch::FetchTopic {
        topic_id,
        partitions: partitions.collect(),
        ..Default::default()
    }];
    let open = fetch::Request { topics, session_epoch: 0, ..Default::default() };
    while client.call(13, &open).session_id != 0 {}

    for member in 0..200 {
        // A session needs one partition that exists.
        let partitions = (PARTITIONS - 1..2_000).map(|partition_index| {
            share_fetch::FetchPartition { partition_index, ..Default::default() }
        });
        let open = share_fetch::Request {
            group_id: Some("share".into()),
            member_id: Some(format!("{member:022}").into()),
            topics: vec![share_fetch::FetchTopic { topic_id, partitions: partitions.collect() }],
            ..Default::default()
        };
        client.call(1, &open);
    }
    for _ in 0..16_384 {
        client.call(0, &get_telemetry_subscriptions::Request::default());
    }
}

/// Returns connections that stop in the middle of a large request, and others that do not read their responses.
fn fill_requests(bootstrap: &str) -> (Vec<TcpStream>, Vec<Client>) {
    let all = metadata::Request { topics: None, ..Default::default() };
    let unread = (0..50).map(|_| {
        let mut client = Client::connect(bootstrap);
        (0..4).for_each(|_| client.send(12, &all));
        client
    });
    let unread = unread.collect();
    let mut partial = (2_u32 << 20).to_be_bytes().to_vec();
    partial.resize(1 << 20, 0);
    let unfinished = (0..100).map(|_| {
        let mut stream = TcpStream::connect(bootstrap).expect("the broker listens");
        stream.set_write_timeout(Some(Duration::from_millis(20))).expect("a positive time");
        // The broker stops reading at its limit.
        let _ = stream.write_all(&partial);
        stream
    });
    (unfinished.collect(), unread)
}
