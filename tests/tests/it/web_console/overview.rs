//! The overview of a cluster under a realistic workload. This test also takes the screenshots in `docs/pictures`:
//!
//!     UPDATE_DOCS=1 ./test ecosystem overview_ranks_topics_and_groups
//!
//! The screenshots need 6 GB in `TMPDIR`, and show the usage of its file system.

mod ecosystem {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

    use protocol_codec::messages::offset_commit::{
        self, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };
    use protocol_codec::messages::{fetch, produce};
    use protocol_codec::records::BatchBuilder;
    use protocol_codec::wire::Records;
    use tests::browser::Browser;
    use tests::client::Client;
    use tests::cluster::{Cluster, NODES, wait_until};
    use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
    use tests::process::TEST_TIMEOUT;
    use tests::topics::create_topic;

    use crate::web_console::{get_json, start_with_consoles};

    /// A topic, its average records per partition and round, its group, and the rounds that the group trails by.
    const WORKLOADS: [(&str, f64, &str, f64); 5] = [
        ("page-views", 90.0, "analytics-warehouse", 60.0),
        ("orders", 36.0, "billing", 6.0),
        ("payments", 20.0, "fraud-detection", 4.0),
        ("inventory-updates", 11.0, "search-indexer", 25.0),
        ("shipments", 4.0, "customer-notifications", 3.0),
    ];

    const PARTITIONS: i32 = 3;

    /// The factor by which the workload of the screenshots is larger, for about 10 MB/s.
    const SCREENSHOT_SCALE: f64 = 50.0;

    /// Paces the workload.
    const ROUND: Duration = Duration::from_millis(250);

    fn batch(first: i64, count: i64) -> Records {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let mut batch = BatchBuilder::new();
        for number in first..first + count {
            let customer = number * 31 % 977;
            let cents = number * 7919 % 30_000;
            let status = ["placed", "paid", "shipped"][usize::try_from(number % 3).unwrap()];
            let value = format!(
                r#"{{"order":{},"customer":"c-{customer}","status":"{status}","items":{},"total":{}.{:02},"currency":"EUR"}}"#,
                1_000_000 + number,
                1 + number % 5,
                cents / 100,
                cents % 100
            );
            let time = i64::try_from(now).unwrap();
            let key = format!("c-{customer}");
            batch.append(time, Some(key.as_bytes()), Some(value.as_bytes()), &[]).unwrap();
        }
        Records::Memory(batch.build().unwrap())
    }

    /// Writes `count` records to a partition that ends at `end`, and reads them back.
    fn produce_and_fetch(leader: &mut Client, topic: &str, index: i32, end: i64, count: i64) {
        let records = Some(batch(end + i64::from(index) * 100_000, count));
        let topic_data = vec![produce::TopicProduceData {
            name: topic.into(),
            partition_data: vec![produce::PartitionProduceData { index, records }],
            ..Default::default()
        }];
        let request =
            produce::Request { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
        assert_eq!(leader.call(9, &request).responses[0].partition_responses[0].error_code, 0);
        let partition = fetch::FetchPartition {
            partition: index,
            fetch_offset: end,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = vec![partition];
        let topics =
            vec![fetch::FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let request = fetch::Request { topics, ..Default::default() };
        // The orders have three consumers.
        for _ in 0..if topic == "orders" { 3 } else { 1 } {
            assert_eq!(leader.call(11, &request).responses[0].partitions[0].error_code, 0);
        }
    }

    fn commit(coordinator: &mut Client, group: &str, topic: &str, committed_offset: i64) {
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            ..Default::default()
        };
        let partitions = (0..PARTITIONS).map(partition).collect();
        let request = offset_commit::Request {
            group_id: group.into(),
            generation_id_or_member_epoch: -1,
            topics: vec![OffsetCommitRequestTopic {
                name: topic.into(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let attempt = || coordinator.call(7, &request).topics[0].partitions[0].error_code;
        assert_eq!(retry_transient(attempt), 0);
    }

    /// Produces, fetches and commits at slowly varying rates until `is_done` is set or the test has failed.
    fn run_workload(cluster: &Cluster, scale: f64, is_done: &AtomicBool) {
        let mut clients = NODES.map(|id| Client::connect(&cluster.bootstrap_of(id)));
        let slot = |id: i32| usize::try_from(id - 1).unwrap();
        let mut states = WORKLOADS.map(|(topic, _, group, _)| {
            let leaders = [0, 1, 2].map(|partition| cluster.leader(topic, partition, -1));
            (leaders, cluster.coordinator(group, -1), 0)
        });
        let started = Instant::now();
        while !is_done.load(Ordering::Relaxed) && started.elapsed() < 2 * TEST_TIMEOUT {
            let round_start = Instant::now();
            let seconds = started.elapsed().as_secs_f64();
            for (workload, (leaders, coordinator, end)) in WORKLOADS.iter().zip(&mut states) {
                let &(topic, rate, group, trailing_rounds) = workload;
                let wave = 0.25 * (seconds / 19.0).sin() + 0.1 * (seconds / 4.3 + rate).sin();
                let count = (scale * rate * (1.0 + wave)) as i64;
                for (index, leader) in (0..).zip(*leaders) {
                    produce_and_fetch(&mut clients[slot(leader)], topic, index, *end, count);
                }
                *end += count;
                let lag = (scale * rate * trailing_rounds * (1.0 + 2.0 * wave)) as i64;
                commit(&mut clients[slot(*coordinator)], group, topic, (*end - lag).max(0));
            }
            std::thread::sleep(ROUND.saturating_sub(round_start.elapsed()));
        }
    }

    fn take_screenshots(browser: &mut Browser) {
        browser.screenshot("overview", 836);
        browser.run("location.hash = '#/topics'; await having('td .badge', 'healthy');");
        browser.screenshot("topics", 460);
        browser.run(
            "location.hash = '#/topics/orders/records'; await click('.records tr', 'customer');
             await until(() => document.querySelector('.details pre'));",
        );
        browser.screenshot("records", 720);
    }

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn overview_ranks_topics_and_groups() {
        let (cluster, address) = start_with_consoles(&[]);
        let mut client = Client::connect(&cluster.bootstrap_of(1));
        for (topic, _, group, _) in WORKLOADS {
            let _ = create_topic(&mut client, topic, PARTITIONS, &[]);
            wait_for_coordinator(&mut client, GROUP_KEY_TYPE, group);
        }
        cluster.wait_until_healthy();
        let updates_docs = std::env::var_os("UPDATE_DOCS").is_some();
        let scale = if updates_docs { SCREENSHOT_SCALE } else { 1.0 };
        let is_done = AtomicBool::new(false);
        let mut browser = Browser::open(&format!("http://{address}/"));
        std::thread::scope(|scope| {
            scope.spawn(|| run_workload(&cluster, scale, &is_done));
            wait_until("the charts have enough samples", || {
                // Frequent requests would compete with the workload.
                std::thread::sleep(4 * ROUND);
                let samples =
                    get_json(&address, "/api/load")["history"]["time_ms"].as_array()?.len();
                (samples >= if updates_docs { 30 } else { 4 }).then_some(())
            });
            let rankings = browser.run(
                "await having('#health', 'Cluster healthy'); await having('.findings', '');
                 await until(() => all('.chart canvas').length === 5 && all('.columns tbody tr').length === 10);
                 return all('.columns tbody').map((body) => body.querySelector('a').textContent).join();",
            );
            assert_eq!(rankings, "page-views,analytics-warehouse");
            if updates_docs {
                take_screenshots(&mut browser);
            }
            browser.assert_no_page_errors();
            is_done.store(true, Ordering::Relaxed);
        });
    }
}
