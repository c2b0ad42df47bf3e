//! The web console and its API. This file holds the helpers that the test modules share.

mod access;
mod admin;
mod javascript;
pub(crate) mod login;
mod outage;
mod overview;
mod record_search;
mod records;
mod reference;
mod tables;
mod topics;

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
use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};

/// Starts three nodes with writable web consoles, and returns them with the address of the console of node 1.
fn start_with_consoles(properties: &[(&str, &str)]) -> (Cluster, String) {
    let mut cluster = Cluster::new(properties);
    let addresses = NODES.map(|_| format!("127.0.0.1:{}", tests::ports::free_port()));
    for (id, address) in NODES.into_iter().zip(&addresses) {
        cluster.configure(id, "barnabas.http.listeners", &format!("http://{address}"));
        cluster.configure(id, "barnabas.http.write", "true");
    }
    cluster.start_all();
    let [first, ..] = addresses;
    (cluster, first)
}

/// Sends a GET request and returns the JSON body of the response, which may describe an error.
pub(crate) fn get_json(address: &str, path: &str) -> serde_json::Value {
    let response = http_request(address, &format!("GET {path}"), "Host: localhost");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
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

/// Posts a JSON body without a session, and returns the whole response.
pub(crate) fn post_anonymously(address: &str, path: &str, body: &str) -> String {
    let length = body.len();
    let rest = format!(
        "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    http_request(address, &format!("POST {path}"), &rest)
}

/// Writes these values to partition 0.
pub(crate) fn produce(client: &mut Client, topic: &str, values: &[&str]) {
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

/// Commits an offset for partition 0 of the topic `orders`.
pub(crate) fn commit(client: &mut Client, group: &str, committed_offset: i64) {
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
