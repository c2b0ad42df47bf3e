//! Fuzz harness for the HTTP port of a node that runs in this process.
//!
//! The first byte of an input selects whether the request has a session cookie. The rest holds three parts, separated
//! by line breaks: the method and target, one extra header, and the body.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A failed login is delayed by a second, so a mutated request is abandoned after this time.
const MUTATED_TIMEOUT: Duration = Duration::from_millis(200);

const RECORD: &str = r#"{"partition":0,"timestamp":1,"key":{"base64":"AAE="},"value":"é","headers":[{"key":"h","value":null}]}"#;

/// A logged-in client of the web console.
pub(super) struct Console {
    address: SocketAddr,
    cookie: String,
}

/// Returns a free address for the HTTP port, and the config overrides for a node that requires a login there.
pub(super) fn config() -> (SocketAddr, Vec<String>) {
    let sockets = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [http, plain, sasl] = sockets.map(|socket| socket.local_addr().unwrap());
    let overrides = vec![
        format!("barnabas.http.listeners=http://{http}"),
        format!("listeners=PLAINTEXT://{plain},SASL_PLAINTEXT://{sasl}"),
        "auto.create.topics.enable=false".to_owned(),
        "offsets.topic.num.partitions=1".to_owned(),
        "sasl.enabled.mechanisms=PLAIN".to_owned(),
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"a\" user_b=\"b\";"
            .to_owned(),
    ];
    (http, overrides)
}

/// Returns a valid request for each route.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let write = format!("POST /api/topics/orders/records\n\n{RECORD}");
    let requests = [
        write.as_str(),
        "POST /api/group/reset-offsets\n\n{\"group\":\"g\",\"to\":\"@1\",\"topic\":\"orders\",\"dry_run\":false}",
        "POST /api/login\nOrigin: http://localhost\n{\"user\":\"b\",\"password\":\"b\"}",
        "POST /api/logout\n\nnull",
        "POST /api/topics\n\n{\"name\":\"x\",\"replication_factor\":1,\"configs\":{\"retention.ms\":\"1\"}}",
        "POST /api/topics/x/configs\n\n{\"cleanup.policy\":\"compact\",\"retention.ms\":null}",
        "POST /api/topics/x/delete\n\nnull",
        "POST /api/brokers/1/configs\n\n{\"log.cleaner.backoff.ms\":null}",
        "GET /main.js\nSec-Fetch-Site: none",
        "GET /readyz",
        "GET /api/session\nCookie: a=b; c=d",
        "GET /api/search?text=%C3%A9",
        "GET /api/cluster",
        "GET /api/overview",
        "GET /api/topics?search=o&internal=true&from=0",
        "GET /api/topics?sort=-size_bytes&unhealthy=false&details=true",
        "GET /api/topics/orders",
        "GET /api/topics/orders/summary",
        "GET /api/topics/orders/consumers",
        "GET /api/topics/orders/partitions",
        "GET /api/topics/orders/delete-records?before=@1&partition=0",
        "POST /api/topics/orders/delete-records\n\n{\"offsets\":{\"0\":0}}",
        "POST /api/topics/orders/partitions\n\n{\"count\":3,\"dry_run\":true}",
        "GET /api/topics/orders/records?from=0&key=k&header=a%3Db&where=a.0%3E%3D1",
        "GET /api/topics/orders/records?undecodable=true&where=%24timestamp%3E2026-12-17",
        "POST /api/topics/orders/resend\n\n{\"offsets\":\"0:0-1,1:0\",\"to\":\"orders\",\"dry_run\":true}",
        "GET /api/topics/orders/configs",
        "GET /api/topics/orders/records?from=@1&partition=0&limit=5&search=%C3%A9",
        "GET /api/topics/orders/records?from=0",
        "GET /api/topics/orders/records?forward=0:0,1:0",
        "GET /api/topics/orders/records?backward=0:9223372036854775807",
        "GET /api/topics/orders/records?newest=0:1",
        "GET /api/topics/orders/records/0/0/value",
        "GET /api/groups?search=g&from=0&sort=-lag",
        "GET /api/group?group=g",
        "GET /api/users?search=a&from=0",
        "GET /api/acls?search=a",
        "GET /api/acls/check?user=a&operation=Read&resource=topic&name=orders&host=::1",
        "POST /api/acls\n\n{\"user\":\"a\",\"resources\":[{\"resource\":\"topic\",\"name\":\"o\"}],\"consume\":true,\"dry_run\":true}",
        "GET /api/clients?by_principal=true",
        "GET /api/quotas",
        "POST /api/quotas\n\n{\"entity\":{\"client-id\":\"c\"},\"values\":{\"request_percentage\":null}}",
        "GET /api/transactions",
        "GET /api/transactions/hanging?topic=orders",
        "GET /api/reassignments",
        "POST /api/reassignments/cancel\n\n{\"partitions\":[{\"topic\":\"orders\",\"partition\":0}]}",
    ];
    requests.iter().map(|request| [&[1], request.as_bytes()].concat()).collect()
}

impl Console {
    /// Waits until the node accepts a login, creates a topic, and checks that every seed succeeds.
    pub(super) fn connect(address: SocketAddr) -> Self {
        let mut console = Self { address, cookie: String::new() };
        let login = console.retry(b"\0POST /api/login\n\n{\"user\":\"a\",\"password\":\"a\"}");
        let (_, cookie) = login.split_once("set-cookie: ").unwrap();
        cookie.split(';').next().unwrap().clone_into(&mut console.cookie);
        console.retry(b"\x01POST /api/topics\n\n{\"name\":\"orders\",\"partitions\":2}");
        for seed in seeds() {
            console.retry(&seed);
        }
        console
    }

    fn retry(&self, input: &[u8]) -> String {
        let start = std::time::Instant::now();
        loop {
            match self.send(input, TIMEOUT) {
                Ok(response) if response.starts_with("HTTP/1.1 200") => return response,
                failure => {
                    assert!(start.elapsed() < TIMEOUT, "{}: {failure:?}", input.escape_ascii())
                }
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Sends one request and returns whether it succeeded. Panics if the handler panics or skips authentication.
    pub(super) fn run(&self, input: &[u8]) -> bool {
        // These requests would remove the topic that the seeds use, or fill the disk with partitions.
        if input.is_empty() || contains(input, "orders/delete") || contains(input, "\"partitions\"")
        {
            return false;
        }
        let Ok(response) = self.send(input, MUTATED_TIMEOUT) else { return false };
        let status = response.split(' ').nth(1).expect("the connection closed without a response");
        assert_ne!(status, "500", "{response}");
        let is_public =
            ["/api/session", "/api/login", "/api/logout"].map(|path| contains(input, path));
        if !has_cookie(input) && !is_public.contains(&true) {
            assert!(status != "200" || !response.contains("content-type: application/json"));
        }
        status == "200"
    }

    fn send(&self, input: &[u8], timeout: Duration) -> io::Result<String> {
        let mut parts = input[1..].splitn(3, |&byte| byte == b'\n');
        let [target, header, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let cookie = if has_cookie(input) { self.cookie.as_str() } else { "" };
        let head = format!(
            " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nCookie: {cookie}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n",
            body.len()
        );
        let end: &[u8] = if header.is_empty() { b"\r\n" } else { b"\r\n\r\n" };
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(&[target, head.as_bytes(), header, end, body].concat())?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response)?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    }
}

/// A logout never gets the cookie, because the following requests need the session.
fn has_cookie(input: &[u8]) -> bool {
    input[0] % 2 == 1 && !contains(input, "logout")
}

fn contains(input: &[u8], text: &str) -> bool {
    input.windows(text.len()).any(|window| window == text.as_bytes())
}
