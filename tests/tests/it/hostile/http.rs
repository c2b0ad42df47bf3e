//! The HTTP port and the log stay bounded when a client has no credentials or no permissions.

mod turns;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use protocol_codec::messages::{create_acls, describe_groups, sasl_authenticate, sasl_handshake};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::cluster::wait_until;
use tests::coordinator::eventually;
use tests::load::measure::peak_resident_mb;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::process::TEST_TIMEOUT;
use tests::secured::{Secured, password};
use tests::topics::create_topic;

use crate::web_console::http_request;

const RECORDS: &str = "/api/topics/orders/records";

/// A broker with SASL, an authorizer without ACLs, and the topic `orders`.
struct Console {
    broker: Barnabas,
    address: String,
    secured: Secured,
    _node: Node,
}

impl Console {
    fn start(log_format: &str) -> Self {
        let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
        let address = format!("127.0.0.1:{}", free_port());
        let node = secured
            .node()
            .with("barnabas.http.listeners", &format!("http://{address}"))
            .with("barnabas.http.metrics.public", "true")
            .with("barnabas.log.format", log_format);
        let broker = node.start();
        let mut admin = Client::connect_as(&secured.admin(), &broker.bootstrap());
        let _ = create_topic(&mut admin, "orders", 1, &[]);
        Self { broker, address, secured, _node: node }
    }

    /// Sends the head of a POST request. `headers` ends with a line break.
    fn send_head(&self, path: &str, headers: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        let common = "Host: localhost\r\nConnection: close\r\nContent-Type: application/json";
        let head = format!("POST {path} HTTP/1.1\r\n{common}\r\n{headers}\r\n");
        stream.write_all(head.as_bytes()).unwrap();
        stream
    }

    /// Announces a body and returns the first status. Status 100 means that the broker has started to read the body.
    fn announce(&self, path: &str, cookie: &str, bytes: usize) -> (u16, TcpStream) {
        let headers = format!("{cookie}Content-Length: {bytes}\r\nExpect: 100-continue\r\n");
        let stream = self.send_head(path, &headers);
        let mut line = String::new();
        BufReader::new(&stream).read_line(&mut line).unwrap();
        (status(&line), stream)
    }

    fn post(&self, path: &str, cookie: &str, body: &str) -> String {
        finish(self.send_head(path, &format!("{cookie}Content-Length: {}\r\n", body.len())), body)
    }

    /// Lets `user` read `orders`, and waits until the ACL is in effect.
    fn allow_read(&self, user: &str) {
        let acl = create_acls::AclCreation {
            resource_type: 2, // TOPIC
            resource_name: "orders".into(),
            resource_pattern_type: 3, // LITERAL
            principal: format!("User:{user}").into(),
            host: "*".into(),
            operation: 3,       // READ
            permission_type: 3, // ALLOW
        };
        let mut admin = Client::connect_as(&self.secured.admin(), &self.broker.bootstrap());
        let _ = admin.call(3, &create_acls::Request { creations: vec![acl] });
        let headers = format!("{}Host: localhost", self.log_in(user));
        let describe = || status(&http_request(&self.address, "GET /api/topics/orders", &headers));
        eventually(|| (describe() == 200).then_some(())).expect("the ACL takes effect");
    }

    /// Returns the `Cookie` header of a new session.
    fn log_in(&self, user: &str) -> String {
        let body = format!(r#"{{"user":"{user}","password":"{}"}}"#, password(user));
        let response = self.post("/api/login", "", &body);
        let (_, cookie) = response.split_once("set-cookie: ").expect("the login succeeds");
        format!("Cookie: {}\r\n", cookie.split(';').next().unwrap())
    }
}

/// Sends the body and returns the response. The broker may reset the connection if it rejects the body unread.
fn finish(mut stream: TcpStream, body: &str) -> String {
    let _ = stream.write_all(body.as_bytes());
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    String::from_utf8(response).unwrap()
}

fn status(response: &str) -> u16 {
    response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a response")
}

#[test]
fn failed_logins_write_short_log_lines() {
    let mut console = Console::start("text");
    // The log escapes each of these bytes as six characters.
    let login = |bytes| format!(r#"{{"user":"{}","password":"x"}}"#, "\x7f".repeat(bytes));
    console.post("/api/login", "", &login(2_000_000));
    assert_eq!(status(&console.post("/api/login", "", &login(60_000))), 401);
    let _ = console.broker.process().wait_for_line("Failed authentication of");
    let longest = console.broker.process().output().lines().map(str::len).max().unwrap();
    assert!(longest < 5000, "a line has {longest} bytes");
    assert_eq!(console.announce("/api/login", "", 2_000_000).0, 413);
    let chunked = console.send_head("/api/login", "Transfer-Encoding: chunked\r\n");
    assert_eq!(status(&finish(chunked, &format!("10001\r\n{}", " ".repeat(0x10001)))), 413);
    console.broker.stop();
}

#[test]
fn long_names_on_the_kafka_port_write_short_log_lines() {
    for format in ["text", "json"] {
        let mut console = Console::start(format);
        let access = console.secured.access("alice");
        let mut alice = Client::connect_as(&access, &console.broker.bootstrap());
        let groups = vec!["g".repeat(32_000).into()];
        let _ = alice.call(5, &describe_groups::Request { groups, ..Default::default() });
        let line = console.broker.process().wait_for_line("ggggg");
        assert!(line.len() < 5000, "the line has {} bytes", line.len());
        assert!(line.contains("User:alice is Denied") && line.contains("DescribeGroups"), "{line}");
        console.broker.stop();
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn large_bodies_need_permission_and_take_bounded_memory() {
    let mut console = Console::start("text");
    let [admin, node, alice] = ["admin", "node", "alice"].map(|user| console.log_in(user));
    let pid = console.broker.process().pid();
    let before = peak_resident_mb(pid);
    let objects = format!("[{}0]", r#"{"":0},"#.repeat(600_000));
    console.post(RECORDS, &alice, &objects);
    let response = console.post(RECORDS, &admin, &objects);
    let growth = peak_resident_mb(pid) - before;
    println!("two bodies of 4 MB added {growth:.0} MB");
    assert!(growth < 40.0, "two bodies of 4 MB added {growth:.0} MB");
    assert!(status(&response) == 413 && response.contains("JSON values"), "{response}");

    assert_eq!(console.announce(RECORDS, "", 10).0, 401);
    assert_eq!(console.announce("/api/topics", "", 10).0, 401);
    assert_eq!(console.announce("/api/topics", &admin, 100_000).0, 413);
    assert_eq!(console.announce(RECORDS, &admin, (32 << 20) + 1).0, 413);
    assert_eq!(console.announce(RECORDS, &alice, 100_000).0, 403);
    console.allow_read("alice");
    assert_eq!(console.announce(RECORDS, &alice, 100_000).0, 403);

    // One user's unfinished upload leaves capacity for another user.
    let (first, _upload) = console.announce(RECORDS, &admin, 32 << 20);
    assert_eq!((first, console.announce(RECORDS, &admin, 32 << 20).0), (100, 429));
    let record = format!(r#"{{"value":"{}"}}"#, "[{,".repeat(200_000));
    assert_eq!(status(&console.post(RECORDS, &node, &record)), 200);
    let rejected = value(&scrape(&console.address), "barnabas_http_requests_rejected_total");
    assert_eq!(rejected, Some(4.0));
    console.broker.stop();
}

#[test]
fn one_user_cannot_evict_the_sessions_of_another() {
    let console = Console::start("text");
    let [alice, first_of_bob] = ["alice", "bob"].map(|user| console.log_in(user));
    for _ in 0..199 {
        console.log_in("bob");
    }
    assert_eq!(console.announce("/api/topics", &alice, 10).0, 100);
    assert_eq!(console.announce("/api/topics", &first_of_bob, 10).0, 401);
    console.broker.stop();
}

/// Returns the number of failed authentications of all listeners and mechanisms.
fn failed_authentications(address: &str) -> usize {
    let text = scrape(address);
    let name = "kafka_server_socket_server_metrics_failed_authentication_total{";
    let samples = text.lines().filter(|line| line.starts_with(name));
    samples.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()).sum()
}

#[test]
fn an_abandoned_password_guess_is_logged_and_counted() {
    const GUESSES: usize = 40;
    let mut console = Console::start("text");
    // A valid password of a PLAIN user is accepted at once, so these clients need not wait for the hashing of SCRAM.
    let guess = |number| {
        let body = format!(r#"{{"user":"alice","password":"{number}"}}"#);
        let (_, mut stream) = console.announce("/api/login", "", body.len());
        stream.write_all(body.as_bytes()).unwrap();
        stream
    };
    let guesses: Vec<_> = (0..GUESSES).map(guess).collect();
    // The node has read the guesses once it responds to a later connection.
    wait_until("a guess is verified", || {
        (failed_authentications(&console.address) > 0).then_some(())
    });
    drop(guesses);
    wait_until("all guesses are counted", || {
        (failed_authentications(&console.address) == GUESSES).then_some(())
    });
    console.log_in("alice");
    let _ = console.broker.process().wait_for_line(&format!("{} more times", GUESSES - 1));
}

#[test]
fn a_rejected_token_is_logged_and_counted_without_its_acknowledgement() {
    let jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                unsecuredLoginStringClaim_sub=\"node\";";
    let address = format!("127.0.0.1:{}", free_port());
    let secured = Secured::new("SASL_PLAINTEXT")
        .with("listener.name.sasl_plaintext.sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER")
        .with("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config", jaas)
        .with("barnabas.http.metrics.public", "true")
        .with("barnabas.http.listeners", &format!("http://{address}"));
    let node = secured.node();
    let mut broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = client.call(1, &sasl_handshake::Request { mechanism: "OAUTHBEARER".into() });
    let mut send = |message: &'static str| {
        client.call(2, &sasl_authenticate::Request { auth_bytes: message.into() }).error_code
    };
    assert_eq!(send("n,,\x01auth=Bearer guess\x01\x01"), 0);
    assert_eq!(failed_authentications(&address), 1);
    let _ = broker.process().wait_for_line("the token was rejected");
    assert_ne!(send("\x01"), 0);
    assert_eq!(failed_authentications(&address), 1);
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn unread_metrics_take_bounded_memory() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{address}"));
    let mut broker = node.start();
    // Long names make the response larger than the socket buffers.
    let mut admin = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut admin, &"t".repeat(240), 2000, &[]);
    let size = wait_until("the metrics list all partitions", || {
        Some(scrape(&address).len()).filter(|size| *size > 4 << 20)
    });
    let pid = broker.process().pid();
    let before = peak_resident_mb(pid);
    let unread = (0..(300 << 20) / size).map(|_| {
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    });
    let _unread = Vec::from_iter(unread);
    let growth = peak_resident_mb(pid) - before;
    assert!(growth < 200.0, "300 MB of unread responses added {growth:.0} MB");
    assert!(scrape(&address).len() > 4 << 20);
}
