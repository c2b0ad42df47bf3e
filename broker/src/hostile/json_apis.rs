//! Fuzz harness for the private JSON APIs of a node that runs in this process.
//!
//! The first byte of an input selects the API, and the rest is the body of a request.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use protocol_codec::frame::encode_request;
use protocol_codec::messages::{balancer, console, mirror, registry, schedule, tier};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A request may wait for a partition that does not exist, so a mutated one is abandoned after this time.
const MUTATED_TIMEOUT: Duration = Duration::from_millis(200);

/// The bodies for Balancer, Console, Mirror, Registry, Schedule and Tier.
const SEEDS: [&[&str]; 6] = [
    &[
        r#""status""#,
        r#"{"preview":{"goal":{"spread":[1]},"replication_factor":1,"options":{"allow_fewer_replicas":true,"allow_fewer_racks":false}}}"#,
        r#"{"submit":{"moves":[{"topic":"_schemas","partition":0,"replicas":[1]}],"is_manual":true}}"#,
        r#"{"cancel_drain":{"broker":1}}"#,
        r#"{"cancel":{"partitions":[{"topic":"t","partition":0}]}}"#,
        r#"{"set_paused":false}"#,
        r#"{"set_maintenance":{"broker":1,"is_enabled":false}}"#,
    ],
    &[
        r#"{"broker_id":1,"proof":"AAAAAAAAAAAAAAAAAAAAAQ","action":"confirm"}"#,
        r#"{"broker_id":1,"proof":"x","action":{"assume":{"identity":{"user":"a","groups":["g"]},"address":"::1"}}}"#,
    ],
    &[
        r#"{"describe":{"mirror":null}}"#,
        r#"{"check":{"mirror":"m","settings":{"topics":{"include":["a.*"]},"configs":{"retention.ms":"1"}}}}"#,
        r#"{"failover":{"mirror":"m","topics":{"exclude":["b"]},"dry_run":false}}"#,
        r#"{"promote":{"mirror":"m","topics":{},"options":{"idle_ms":5},"dry_run":true}}"#,
        r#"{"assess":{"mirror":"m","goal":{"source_unused":{"topics":{},"idle_ms":5}}}}"#,
        r#"{"unfence":{"mirror":"m","topics":{}}}"#,
        r#"{"compare_group":{"mirror":"m","group":"g"}}"#,
        r#"{"compare_offsets":{"mirror":"m","group":"g","is_share_group":false,"topic":"t","offsets":[[0,1]]}}"#,
        r#"{"advance_transfer":{"mirror":"m","steps":[]}}"#,
        r#"{"cutovers":{"source_cluster_id":"c"}}"#,
        r#"{"peer":{"progress":{"mirror":"m"}}}"#,
    ],
    &[
        r#"{"rest":{"method":"POST","path":"/subjects/a/versions","query":"","body":"{\"schema\":\"\\\"int\\\"\"}"}}"#,
        r#""problem""#,
        r#"{"unchecked":{"topic":"a"}}"#,
        r#"{"write_access":{"topics":["a"]}}"#,
        r#"{"peer":{"write_access":{"principal":"User:a"}}}"#,
        r#"{"peer":{"read":null}}"#,
        r#"{"peer":{"merge":{"records":[],"reserved":1}}}"#,
    ],
    &[r#"{"status":{"topic":null}}"#, r#"{"pending":{"topic":"t","limit":10}}"#],
    &[
        r#""status""#,
        r#"{"verify":{"topic":"_schemas","partition":0,"offset":0}}"#,
        r#"{"restore_offsets":[]}"#,
        r#"{"is_schedule_restored":{"topic":"t","partition":0}}"#,
    ],
];

/// A client with all permissions.
pub(super) struct JsonApis(SocketAddr);

/// Returns a free address, and the config overrides for a node that serves all APIs there. `bucket` is an empty directory.
pub(super) fn config(bucket: &Path) -> (SocketAddr, Vec<String>) {
    let sockets = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [kafka, http, rest] = sockets.map(|socket| socket.local_addr().unwrap());
    let overrides = vec![
        format!("listeners=PLAINTEXT://{kafka}"),
        format!("barnabas.http.listeners=http://{http}"),
        format!("barnabas.registry.listeners=http://{rest}"),
        format!("barnabas.tier.url=file://{}", bucket.display()),
    ];
    (kafka, overrides)
}

/// Returns well-formed requests for each API.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (api, bodies) in (0_u8..).zip(SEEDS) {
        seeds.extend(bodies.iter().map(|body| [&[api], body.as_bytes()].concat()));
    }
    seeds
}

impl JsonApis {
    /// Waits until the node responds, and checks that it can parse every seed.
    pub(super) fn connect(address: SocketAddr) -> Self {
        let apis = Self(address);
        let start = Instant::now();
        for seed in seeds() {
            let response = loop {
                match apis.send(&seed, TIMEOUT) {
                    Ok(response) => break response,
                    Err(error) => assert!(start.elapsed() < TIMEOUT, "{error}"),
                }
                std::thread::sleep(Duration::from_millis(20));
            };
            assert!(!contains(&response, "request is invalid at"), "{}", seed.escape_ascii());
        }
        apis
    }

    /// Sends one request and returns whether it got a response in time. Panics if the node closes the connection instead.
    pub(super) fn run(&self, input: &[u8]) -> bool {
        // A restore would open the URL that the input names.
        if input.is_empty() || contains(input, "url") {
            return false;
        }
        let result = self.send(input, MUTATED_TIMEOUT);
        if let Err(error) = &result {
            let is_late =
                matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut);
            assert!(is_late, "{}: {error}", input.escape_ascii());
        }
        result.is_ok()
    }

    fn send(&self, input: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
        let buffer = BytesMut::new();
        let body = Bytes::copy_from_slice(&input[1..]);
        let frame = match usize::from(input[0]) % SEEDS.len() {
            0 => encode_request(buffer, 0, 0, None, &balancer::Request { body }),
            1 => encode_request(buffer, 0, 0, None, &console::Request { body }),
            2 => encode_request(buffer, 0, 0, None, &mirror::Request { body }),
            3 => encode_request(buffer, 0, 0, None, &registry::Request { body }),
            4 => encode_request(buffer, 0, 0, None, &schedule::Request { body }),
            _ => encode_request(buffer, 0, 0, None, &tier::Request { body }),
        };
        let mut stream = TcpStream::connect(self.0)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(&frame.unwrap().buf)?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut response)?;
        Ok(response)
    }
}

fn contains(input: &[u8], text: &str) -> bool {
    input.windows(text.len()).any(|window| window == text.as_bytes())
}
