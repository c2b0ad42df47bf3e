//! One user's expensive requests to the web console do not stop those of another user.

use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;
use std::net::TcpStream;
use std::thread;

use bytes::Bytes;
use protocol_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use protocol_codec::records::{BatchBuilder, Compression};
use protocol_codec::wire::Records;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::load::measure::cpu_seconds;
use tests::process::TEST_TIMEOUT;
use tests::topics::create_topic;

use super::{Console, finish, status};

impl Console {
    /// Sends a GET request, and returns the connection without reading from it.
    fn get(&self, path: &str, cookie: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        let headers = format!("Host: localhost\r\nConnection: close\r\n{cookie}");
        stream.write_all(format!("GET {path} HTTP/1.1\r\n{headers}\r\n").as_bytes()).unwrap();
        stream
    }

    /// Appends `batch` to each partition of a topic, which is created if necessary.
    fn fill(&self, topic: &str, partitions: i32, batch: &Bytes) {
        let mut admin = Client::connect_as(&self.secured.admin(), &self.broker.bootstrap());
        if topic != "orders" {
            let _ =
                create_topic(&mut admin, topic, partitions, &[("max.message.bytes", "9000000")]);
        }
        for index in 0..partitions {
            let records = Some(Records::Memory(batch.clone()));
            let partition_data = vec![PartitionProduceData { index, records }];
            let topic_data =
                vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
            let request =
                produce::Request { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
            assert_eq!(admin.call(9, &request).responses[0].partition_responses[0].error_code, 0);
        }
    }
}

fn batch(compression: Compression, values: &[&[u8]]) -> Bytes {
    let mut batch = BatchBuilder::new().compression(compression, None);
    for value in values {
        batch.append(1_700_000_000_000, None, Some(value), &[]).unwrap();
    }
    batch.build().unwrap()
}

/// Returns JSON with an array of `elements` numbers below 15 objects, and a filter whose path ends next to that array.
fn nested_json(elements: usize) -> (String, String) {
    let inner = format!(r#"{{"x":[{}0],"a":1}}"#, "0,".repeat(elements));
    let json = format!("{}{inner}{}", r#"{"a":"#.repeat(15), "}".repeat(15));
    (json, format!("&where={}", ["a"; 16].join(".")))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn a_complex_filter_costs_about_as_much_as_a_simple_one() {
    let mut console = Console::start("text");
    let admin = console.log_in("admin");
    let pid = console.broker.process().pid();
    let (json, condition) = nested_json(2_000_000);
    // The Kelvin sign is an upper-case k of three bytes, so this text visits the most states of the search.
    let text = format!("{} ", "\u{212a}".repeat(930)).repeat(1_000);
    let search = String::from_iter((b'!'..=b'~').map(|byte| format!("%{byte:02x}")));
    console.fill("json", 1, &batch(Compression::Zstd, &[json.as_bytes()]));
    console.fill("text", 1, &batch(Compression::Zstd, &[text.as_bytes()]));
    let cost = |topic: &str, filter: &str| {
        let before = cpu_seconds(pid);
        let path = format!("/api/topics/{topic}/records?from=start{filter}");
        let response = finish(console.get(&path, &admin), "");
        assert!(response.contains(r#""scanned":1,"#), "{response}");
        cpu_seconds(pid) - before
    };
    let simple = cost("json", "&where=a").max(0.1);
    let long_search = format!("&search={}{search}", "k".repeat(930));
    for (topic, filter) in [("json", condition.repeat(16)), ("text", long_search)] {
        let ratio = cost(topic, &filter) / simple;
        assert!(ratio < 10.0, "the filter for {topic} takes {ratio:.0} times the CPU time");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn searches_leave_a_thread_and_memory_for_another_user() {
    let mut console = Console::start("text");
    console.allow_read("alice");
    let [admin, alice] = ["admin", "alice"].map(|user| console.log_in(user));
    let pid = console.broker.process().pid();
    // The incompressible value makes the waiting fetches exceed the console's memory for responses.
    let noise = Vec::from_iter(
        (0..500_000_u64).flat_map(|it| RandomState::new().hash_one(it).to_le_bytes()),
    );
    let (json, condition) = nested_json(15_000_000);
    console.fill("slow", 16, &batch(Compression::Zstd, &[json.as_bytes(), &noise]));
    // A page needs one fetch, and so one turn, for each of these records.
    let large = batch(Compression::None, &[&noise[..200_000]]);
    (0..50).for_each(|_| console.fill("orders", 1, &large));

    let before = cpu_seconds(pid);
    let path = format!("/api/topics/slow/records?from=start{}", condition.repeat(16));
    let searches = [(); 24].map(|()| console.get(&path, &admin));
    wait_until("the searches run", || (cpu_seconds(pid) > before + 1.0).then_some(()));
    let page = finish(console.get("/api/topics/orders/records?from=start", &alice), "");
    assert!(status(&page) == 200 && page.contains(r#""offset":49"#));
    // In one queue with the searches, each of the page's fetches would wait for several of their 384 batches.
    let has_response = |search: &&TcpStream| {
        search.set_nonblocking(true).unwrap();
        search.peek(&mut [0]).is_ok()
    };
    let finished = searches.iter().filter(has_response).count();
    assert!(finished <= 3, "the page waited for {finished} searches");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn diagnoses_open_few_connections() {
    const REQUESTS: usize = 64;
    let mut console = Console::start("text");
    let directory = format!("/proc/{}/fd", console.broker.process().pid());
    let descriptors = || std::fs::read_dir(&directory).unwrap().count();
    let admin = console.log_in("admin");
    let before = descriptors();
    let requests = Vec::from_iter((0..REQUESTS).map(|_| console.get("/api/doctor", &admin)));
    let responses = thread::spawn(|| Vec::from_iter(requests.into_iter().map(|it| finish(it, ""))));
    let mut peak = before;
    while !responses.is_finished() {
        peak = peak.max(descriptors());
    }
    assert!(responses.join().unwrap().iter().all(|response| status(response) == 200));
    assert!(peak - before < 2 * REQUESTS, "{REQUESTS} requests opened {} files", peak - before);
}
