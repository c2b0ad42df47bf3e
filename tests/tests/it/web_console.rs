//! The web console in a real browser, and access control for its API.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{SystemTime, UNIX_EPOCH};

use protocol_codec::ErrorCode;
use protocol_codec::messages::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::messages::offset_fetch::{self, OffsetFetchRequestTopic};
use protocol_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tests::barnabas::Node;
use tests::browser::Browser;
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, eventually, retry_transient, wait_for_coordinator};
use tests::ports::free_port;
use tests::secured::{Secured, password};
use tests::topics::create_topic;
use tests::transactions::Producer;

use crate::commands::records::registry;

/// A JavaScript number cannot represent this value. It would be rounded to ...450000.
const LONG_NUMBER: &str = "1234567890123450014";

/// Checks that the dialog shows the broker's error.
fn check_error_dialog(browser: &mut Browser) {
    browser.run(
        "location.hash = '#/topics'; (await having('button', 'Create topic')).click();
         type(await until(() => document.querySelector('dialog [name=name]')), 'no/name');
         document.querySelector('dialog .primary').click();",
    );
    let refused = browser.run(
        "const message = (await having('dialog .error', 'no/name')).textContent;
         document.querySelector('dialog .actions button').click();
         await until(() => !document.querySelector('dialog')); return message;",
    );
    assert!(refused.as_str().unwrap().len() > 10, "{refused}");
}

/// Checks that a copied record is identical, although a form field cannot hold a carriage return.
fn check_record_copy(browser: &mut Browser, client: &mut Client) {
    let _ = create_topic(client, "lines", 1, &[]);
    produce(client, "lines", &["one\r\ntwo"]);
    let values = browser.run(
        "location.hash = '#/topics/lines/records'; (await having('.records tr', 'two')).click();
         (await having('button', 'Produce a copy')).click();
         (await having('dialog .primary', 'Produce')).click(); await until(() => !document.querySelector('dialog'));
         const page = await (await fetch('api/topics/lines/records')).json();
         return page.records.map((record) => record.value.text).join('|');",
    );
    assert_eq!(values.as_str(), Some("one\r\ntwo|one\r\ntwo"));
}

/// Checks that a reader positioned during an open transaction sees its records after the commit.
fn check_committed_transaction(address: &str, client: &mut Client) {
    let _ = create_topic(client, "paid", 1, &[]);
    let mut payer = Producer::start(client, "payer");
    assert_eq!(payer.add_partition(client, 3, "paid"), 0);
    assert_eq!(payer.append(client, 9, "paid", &[(1_700_000_000_000, b"1 crown".to_vec())]), 0);
    let records = |query: &str| -> serde_json::Value {
        let line = format!("GET /api/topics/paid/records?{query}");
        let response = http_request(address, &line, "Host: localhost");
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    };
    let before = records("from=end");
    assert_eq!(before["records"].as_array().unwrap().len(), 0, "{before}");
    assert_eq!(payer.end(client, 3, true), 0);
    let newest = format!("newest={}", before["after"].as_str().unwrap());
    let seen =
        eventually(|| records(&newest)["records"].get(0).cloned()).expect("the committed record");
    assert_eq!(seen["value"]["text"], "1 crown");
}

#[test]
fn browses_records_groups_and_errors() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new()
        .with("barnabas.http.listeners", &format!("http://{address}"))
        .with("barnabas.http.registry.url", &registry())
        .with("barnabas.http.write", "true");
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "orders", 2, &[]);
    let large = format!("{{\"id\":{LONG_NUMBER},\"rest\":\"{}end\"}}", "x".repeat(100_000));
    produce(&mut client, "orders", &["first", &large]);
    let _ = create_topic(&mut client, "readings", 1, &[]);
    // 42 and 43, encoded with an Avro schema.
    produce(&mut client, "readings", &["\0\0\0\0\x07\x02T", "\0\0\0\0\x07\x02V"]);
    commit(&mut client, "billing", 1);

    let mut browser = Browser::open(&format!("http://{address}/"));
    browser.run(
        "(await having('nav a', 'Topics')).click(); (await having('td a', 'orders')).click();",
    );
    // The list contains only the start of a large value. The rest is loaded on click.
    browser.run(
        "(await having('.records tr', 'first')); (await having('.records tr', 'xxx')).click();",
    );
    let shown = browser.run("return (await having('.details pre', 'end')).textContent;");
    assert!(shown.as_str().unwrap().contains(&format!("\"id\": {LONG_NUMBER},\n")), "{shown}");

    browser.run("(await having('button', 'Live')).click(); await having('[role=status]', 'live');");
    produce(&mut client, "orders", &["while you look"]);
    browser.run("await having('.records tr', 'while you look');");
    // A cursor that omits partitions, for example newly added ones, still covers all of them.
    let newest =
        http_request(&address, "GET /api/topics/orders/records?newest=1:0", "Host: localhost");
    assert!(newest.contains("while you look"), "{newest}");
    browser.run(
        "type(document.querySelector('[aria-label=\"Search records\"]'), 'you loo');
         await having('[role=status]', '1 record found, 3 scanned');
         await having('.command', 'barnabas consume orders --from start --grep \\'you loo\\' --follow');",
    );

    check_error_dialog(&mut browser);
    check_record_copy(&mut browser, &mut client);
    check_committed_transaction(&address, &mut client);

    browser.run(
        "location.hash = '#/groups/billing'; (await having('button', 'Reset offsets')).click();
         await having('dialog td', 'orders-0');
         const to = document.querySelector('dialog select'); type(to, 'offset');
         type(document.querySelector('dialog [type=number]'), '99'); await having('dialog .error', 'past the end of orders-0 (end offset 3)');
         type(to, 'start'); await having('dialog td', 'orders-0'); document.querySelector('dialog .primary').click();
         await until(() => !document.querySelector('dialog'));",
    );
    assert_eq!(committed(&mut client, "billing"), 0);

    browser.run(
        "location.hash = '#/cluster'; await having('td', 'active'); await having('.empty', 'No reassignments in progress');",
    );
    // The quick search jumps to any resource by a part of its name.
    browser.run(
        "document.dispatchEvent(new KeyboardEvent('keydown', { key: 'k', ctrlKey: true, bubbles: true }));
         type(await until(() => document.querySelector('.search input')), 'din');
         await until(() => all('.results a').length === 1 && all('.results a')[0].textContent.includes('readings'));
         document.querySelector('.results a').click();
         (await having('.records tr', '42')).click(); await having('.details', 'decoded with its schema');",
    );
    if std::env::var_os("UPDATE_DOCS").is_some() {
        take_screenshots(&mut browser, &mut client);
    }

    // A live view survives a restart and picks up the changed write permission.
    browser.run(
        "location.hash = '#/topics/orders/records?live=true'; await having('[role=status]', 'live');
         await having('button', 'Produce');",
    );
    broker.stop();
    browser.run("await having('#connection-status', 'is unreachable');");
    let node = node.with("barnabas.http.write", "false");
    let broker = node.start();
    browser.run("await having('header', 'read-only'); await having('[role=status]', 'live');");
    produce(&mut Client::connect(&broker.bootstrap()), "orders", &["after the restart"]);
    browser.run("await having('.records tr', 'after the restart');");
    broker.stop();
}

#[test]
fn rejects_foreign_hosts_cross_site_requests_and_writes() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{address}"));
    let broker = node.start();
    let status = |request: &str, headers: &str| status(&address, request, headers);
    assert_eq!(status("GET /api/topics", "Host: localhost"), 200);
    assert_eq!(status("GET /api/topics", "Host: evil.example"), 403);
    assert_eq!(status("GET /metrics", "Host: evil.example"), 200);
    assert_eq!(status("GET /readyz", "Host: evil.example"), 200);
    assert_eq!(status("GET /api/topics", "Host: localhost\r\nSec-Fetch-Site: cross-site"), 403);
    // All errors have the same JSON format.
    for (path, expected) in [
        ("/api/topics?from=-1", "invalid digit"),
        ("/api/group?group=none", "group none does not exist"),
        ("/api/brokers/99/configs", "broker 99"),
        ("/api/nothing", "unknown API path"),
    ] {
        let body = http_request(&address, &format!("GET {path}"), "Host: localhost");
        assert!(body.contains(r#"{"error":""#) && body.contains(expected), "{path}: {body}");
    }
    let create = "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: 12\r\n\r\n{\"name\":\"t\"}";
    assert_eq!(status("POST /api/topics", create), 403, "writes are disabled by default");
    broker.stop();
}

/// The console requires the same credentials as the Kafka API.
#[test]
fn secured_node_requires_authentication() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let [address, encrypted] = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
    let listeners = format!("http://{address},https://{encrypted}");
    let node = secured.node().with("barnabas.http.listeners", &listeners);
    let broker = node.start();
    let _ = create_topic(
        &mut Client::connect_as(&secured.access("admin"), &broker.bootstrap()),
        "secret",
        1,
        &[],
    );
    assert_eq!(status(&address, "GET /api/topics", "Host: localhost"), 401);
    assert_eq!(status(&address, "GET /api/topics/secret/records", "Host: localhost"), 401);

    // Plain HTTP on the HTTPS port is redirected.
    assert_eq!(status(&encrypted, "GET /", "Host: localhost"), 307);
    let mut browser = Browser::open(&format!("https://{encrypted}/#/topics"));
    let mut log_in = |user: &str, password: &str, then: &str| {
        browser.run(&format!(
            "type(await until(() => document.querySelector('[name=user]')), '{user}');
             type(document.querySelector('[name=password]'), '{password}');
             document.querySelector('.login .primary').click(); {then}"
        ))
    };
    log_in("admin", "wrong", "await having('.error', 'admin');");
    log_in(
        "alice",
        &password("alice"),
        "(await having('header button', 'Log out alice')); await having('.empty', 'No topics'); (await having('header button', 'Log out')).click();",
    );
    log_in("admin", &password("admin"), "await having('td a', 'secret');");
    broker.stop();
}

/// Sends a request and returns the response status.
fn status(address: &str, line: &str, headers: &str) -> u16 {
    let response = http_request(address, line, headers);
    response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a response")
}

/// Sends a request with this request line and headers, and returns the whole response.
pub(crate) fn http_request(address: &str, line: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    let end = if headers.contains("\r\n\r\n") { "" } else { "\r\n\r\n" };
    write!(stream, "{line} HTTP/1.1\r\nConnection: close\r\n{headers}{end}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Writes these values to partition 0.
fn produce(client: &mut Client, topic: &str, values: &[&str]) {
    let mut batch = BatchBuilder::new();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    for value in values {
        let time = i64::try_from(now).unwrap();
        batch.append(time, Some(b"key"), Some(value.as_bytes()), &[]).unwrap();
    }
    let records = Some(Records::Memory(batch.build().unwrap()));
    let topic_data = vec![TopicProduceData {
        name: topic.into(),
        partition_data: vec![PartitionProduceData { index: 0, records }],
        ..Default::default()
    }];
    let request =
        produce::Request { acks: 1, timeout_ms: 30_000, topic_data, ..Default::default() };
    let response = client.call(9, &request);
    let code = response.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::None.code());
}

fn commit(client: &mut Client, group: &str, committed_offset: i64) {
    let partition = OffsetCommitRequestPartition { committed_offset, ..Default::default() };
    let topic = OffsetCommitRequestTopic {
        name: "orders".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = offset_commit::Request {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    wait_for_coordinator(client, GROUP_KEY_TYPE, group);
    let code = retry_transient(|| client.call(7, &request).topics[0].partitions[0].error_code);
    assert_eq!(code, ErrorCode::None.code());
}

fn committed(client: &mut Client, group: &str) -> i64 {
    let topic = OffsetFetchRequestTopic { name: "orders".into(), partition_indexes: vec![0] };
    let request = offset_fetch::Request {
        group_id: group.into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    client.call(7, &request).topics[0].partitions[0].committed_offset
}

/// Takes the screenshots in `docs/` while producing some traffic.
fn take_screenshots(browser: &mut Browser, client: &mut Client) {
    let _ = create_topic(client, "letters", 3, &[]);
    let order = |number: u64| {
        let total = number * 7919 % 100_000;
        format!(
            r#"{{"order":{},"customer":"k-{}","items":{},"total":"{}.{:02}"}}"#,
            1_000_000 + number,
            number * 31 % 977,
            1 + number % 5,
            total / 100,
            total % 100
        )
    };
    browser.run("location.hash = '#/'; await having('h1', 'Overview');");
    let points = "return document.querySelector('.chart polyline')?.points.length ?? 0;";
    let mut number = 0;
    while browser.run(points).as_u64() < Some(25) {
        let records: Vec<String> =
            (0..20 + number % 300).map(|index| order(number + index)).collect();
        produce(client, "letters", &records.iter().map(String::as_str).collect::<Vec<_>>());
        number += 37;
    }
    browser.screenshot("overview", 520);
    browser.run(
        "location.hash = '#/topics/letters/records'; (await having('.records tr', 'customer')).click();
         await until(() => document.querySelector('.details pre'));",
    );
    browser.screenshot("records", 560);
}
