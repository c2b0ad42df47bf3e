//! Benchmarks the CLI and the web console: `topic list`, `produce` and `consume` compared with kcat, and the console's
//! latency and memory on a node with 10,000 topics and 2,000 groups.
//!
//!     cargo run --release -p bench --bin commands [ROUNDS [console]]
//!
//! With `console`, it skips the comparison with kcat. The console's views are loaded in Chromium.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use protocol_codec::messages::create_topics::{self, CreatableTopic};
use protocol_codec::messages::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use tests::barnabas::{Barnabas, Node};
use tests::browser::Browser;
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, wait_for_coordinator};
use tests::environment::barnabas_binary;
use tests::load::measure::{median, resident_mb};
use tests::ports::free_port;

const TOPICS: usize = 10_000;
const GROUPS: usize = 2_000;

/// The number of topics per CreateTopics request.
const TOPICS_AT_ONCE: usize = 1_000;

/// The workloads, as line count and bytes per line.
const LINES: [(usize, usize); 2] = [(2_000_000, 100), (300_000, 1_000)];

fn main() {
    let rounds = std::env::args().nth(1).map_or(5, |word| word.parse().expect("a number"));
    if std::env::args().nth(2).is_none_or(|part| part != "console") {
        compare_with_kcat(rounds);
    }
    let plain = Node::new();
    let mut without = plain.start();
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{address}"));
    let mut broker = node.start();
    let memory = |broker: &mut Barnabas| resident_mb(broker.process().pid());
    println!(
        "idle without the web console {:.1} MB, with it {:.1}",
        memory(&mut without),
        memory(&mut broker)
    );
    without.stop();
    measure_console(&address, "fresh", rounds);
    println!("after browsing {:.1} MB", memory(&mut broker));
    fill(&broker.bootstrap());
    println!("{TOPICS} topics and {GROUPS} groups {:.1} MB", memory(&mut broker));
    measure_console(&address, "full", rounds);
    println!("after browsing {:.1} MB", memory(&mut broker));
    measure_first_views(&address, rounds);
    list(&broker.bootstrap(), rounds, "with all topics");
    broker.stop();
}

/// Runs both tools alternately on the same lines, so that machine load affects them equally.
fn compare_with_kcat(rounds: usize) {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    list(&bootstrap, 5 * rounds, "without topics");
    for (lines, size) in LINES {
        let file = node.scratch().join("lines");
        // Use distinct lines, like real input.
        let line = |number| format!("{number:0>size$}\n", size = size - 1);
        std::fs::write(&file, (0..lines).map(line).collect::<String>())
            .expect("the input file is writable");
        let mut took = [const { Vec::new() }; 4];
        for round in 0..rounds {
            let ours = format!("ours-{size}-{round}");
            let theirs = format!("kcat-{size}-{round}");
            let mut client = Client::connect(&bootstrap);
            for topic in [&ours, &theirs] {
                let _ = tests::topics::create_topic(&mut client, topic, 1, &[]);
            }
            let path = file.to_str().expect("a plain path");
            let barnabas = barnabas_binary();
            let runs: [(&Path, Vec<&str>); 4] = [
                (&barnabas, vec!["produce", &ours, path, "-b", &bootstrap]),
                (Path::new("kcat"), vec!["-P", "-b", &bootstrap, "-t", &theirs, "-l", path]),
                (&barnabas, vec!["consume", &ours, "-b", &bootstrap]),
                (
                    Path::new("kcat"),
                    vec!["-C", "-b", &bootstrap, "-t", &theirs, "-o", "beginning", "-e", "-q"],
                ),
            ];
            for (took, (program, words)) in took.iter_mut().zip(&runs) {
                took.push(seconds(program, words));
            }
        }
        let [produce, kcat_produce, consume, kcat_consume] = took.map(|took| median(&took));
        println!("{lines} lines of {size} bytes: produce {produce:.2} s, kcat {kcat_produce:.2} s");
        println!("{lines} lines of {size} bytes: consume {consume:.2} s, kcat {kcat_consume:.2} s");
    }
    broker.stop();
}

fn list(bootstrap: &str, rounds: usize, label: &str) {
    let words = ["topic", "list", "-b", bootstrap];
    let took: Vec<f64> = (0..rounds).map(|_| seconds(&barnabas_binary(), &words)).collect();
    println!("topic list {label}: {:.1} ms", median(&took) * 1e3);
}

/// Returns a program's run time in seconds, discarding its output.
fn seconds(program: &Path, words: &[&str]) -> f64 {
    let started = Instant::now();
    let mut command = Command::new(program);
    let status =
        command.args(words).stdout(Stdio::null()).status().expect("the program is installed");
    assert!(status.success(), "{program:?} {words:?}");
    started.elapsed().as_secs_f64()
}

/// Times a view from the start of the navigation until the frame that shows its data. Each load fetches all files.
fn measure_first_views(address: &str, rounds: usize) {
    let mut browser = Browser::open(&format!("http://{address}/healthz"));
    browser.resize(1280, 800);
    for (path, selector, text) in
        [("", ".tile", "10,000"), ("topics", "td a", "topic-"), ("groups", "td a", "group-")]
    {
        let load = |round| {
            browser.load(&format!("http://{address}/?{path}{round}#/{path}"));
            let shown_at = browser.run(&format!(
                "await having('{selector}', '{text}'); await new Promise(requestAnimationFrame);
                 return performance.now();"
            ));
            // Requests that are still running would delay the next round.
            browser.run("await until(() => !document.querySelector('.loading'));");
            shown_at.as_f64().expect("a time")
        };
        let took: Vec<f64> = (0..rounds).map(load).collect();
        println!("#/{path} in Chromium: first {:.0} ms, then {:.0} ms", took[0], median(&took));
    }
}

/// Times the API requests of the console's overview and of its topic and group lists.
fn measure_console(address: &str, label: &str, rounds: usize) {
    for (name, paths) in [
        ("overview", &["/api/session", "/api/overview", "/api/load"][..]),
        ("topics", &["/api/topics"]),
        ("groups", &["/api/groups"]),
    ] {
        let load = |_| {
            let started = Instant::now();
            paths.iter().for_each(|path| get(address, path));
            started.elapsed().as_secs_f64()
        };
        let took: Vec<f64> = (0..rounds).map(load).collect();
        println!(
            "{label}, {name}: first {:.0} ms, then {:.0} ms",
            took[0] * 1e3,
            median(&took) * 1e3
        );
    }
}

fn get(address: &str, path: &str) {
    let mut stream = TcpStream::connect(address).expect("the web console is listening");
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("the request is sent");
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).expect("the response arrives");
    assert!(
        response.starts_with(b"HTTP/1.1 200"),
        "{path}: {}",
        String::from_utf8_lossy(&response)
    );
}

fn fill(bootstrap: &str) {
    let mut client = Client::connect(bootstrap);
    let names: Vec<String> = (0..TOPICS).map(|number| format!("topic-{number:05}")).collect();
    for names in names.chunks(TOPICS_AT_ONCE) {
        let topic = |name: &String| CreatableTopic {
            name: name.as_str().into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let topics = names.iter().map(topic).collect();
        let request = create_topics::Request { topics, timeout_ms: 60_000, ..Default::default() };
        let response = client.call(7, &request);
        assert!(response.topics.iter().all(|topic| topic.error_code == 0));
    }
    for (number, name) in names.iter().enumerate().take(GROUPS) {
        let group = format!("group-{number:04}");
        if number == 0 {
            wait_for_coordinator(&mut client, GROUP_KEY_TYPE, &group);
        }
        let topic = OffsetCommitRequestTopic {
            name: name.as_str().into(),
            partitions: vec![OffsetCommitRequestPartition::default()],
            ..Default::default()
        };
        let request = offset_commit::Request {
            group_id: group.as_str().into(),
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let commit = || client.call(7, &request).topics[0].partitions[0].error_code;
        assert_eq!(tests::coordinator::retry_transient(commit), 0);
    }
}
