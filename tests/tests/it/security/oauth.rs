//! OAUTHBEARER authentication against a fake identity provider with its own CA.

pub(super) mod groups;
mod mirror;
mod outages;
mod sso;
mod strimzi;

use std::io::Write as _;
use std::net::TcpListener;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    describe_user_scram_credentials, metadata, sasl_authenticate, sasl_handshake,
};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tests::barnabas::Node;
use tests::client::Client;
use tests::clock::Clock;
use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::secured::{AUTHORIZER, Secured};
use tests::tool;

use crate::web_console::http_request;

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

/// An identity provider that serves its JWKS over HTTPS and returns a token for alice on every POST.
#[derive(Clone)]
struct Provider {
    url: String,
    keys: Arc<Mutex<Vec<(String, KeyPair)>>>,
    /// While it is set, the provider closes each connection without a response.
    is_down: Arc<AtomicBool>,
    /// The lifetime of issued tokens.
    seconds: Arc<AtomicI64>,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Provider {
    fn start(secured: &Secured) -> Self {
        Self::with_certificate(&std::fs::read(secured.authority().issue("provider").pem()).unwrap())
    }

    fn with_certificate(pem: &[u8]) -> Self {
        let config = server_tls(pem);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}/keys", listener.local_addr().unwrap());
        let provider = Self {
            url,
            keys: Arc::default(),
            is_down: Arc::default(),
            seconds: Arc::new(AtomicI64::new(600)),
            requests: Arc::default(),
        };
        provider.add_key("first");
        let server = provider.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut tls = rustls::ServerConnection::new(config.clone()).unwrap();
                let mut stream = rustls::Stream::new(&mut tls, &mut stream);
                if !server.is_down.load(SeqCst)
                    && let Some(request) = read_request(&mut stream)
                {
                    server.requests.lock().unwrap().push(request.clone());
                    let body = if request.starts_with("POST") {
                        let seconds = server.seconds.load(SeqCst);
                        let token = server.token("alice", seconds);
                        format!(r#"{{"access_token":"{token}","expires_in":{seconds}}}"#)
                    } else {
                        jwks(&server.keys.lock().unwrap())
                    };
                    // The body may contain a key that the test added after it began the outage.
                    if server.is_down.load(SeqCst) {
                        continue;
                    }
                    let length = body.len();
                    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n");
                    // The client may have disconnected.
                    let _sent = stream.write_all(format!("{head}{body}").as_bytes());
                    stream.conn.send_close_notify();
                    let _sent = stream.flush();
                }
            }
        });
        provider
    }

    fn add_key(&self, kid: &str) {
        let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        self.keys.lock().unwrap().push((kid.to_owned(), key));
    }

    /// Signs a token with the newest key that expires in `seconds`.
    fn token(&self, user: &str, seconds: i64) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
        let claims = format!(
            r#"{{"sub":"{user}","iss":"idp","aud":["kafka"],"scope":"all","iat":{},"exp":{}}}"#,
            now - 60,
            now + seconds
        );
        self.sign(&claims)
    }

    fn sign(&self, claims: &str) -> String {
        let keys = self.keys.lock().unwrap();
        let (kid, key) = keys.last().unwrap();
        let header = format!(r#"{{"alg":"EdDSA","kid":"{kid}"}}"#);
        let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
        let signature = key.sign(signed.as_bytes()).unwrap();
        format!("{signed}.{}", BASE64.encode(signature))
    }
}

fn server_tls(pem: &[u8]) -> Arc<rustls::ServerConfig> {
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().unwrap();
    let key = PrivateKeyDer::from_pem_slice(pem).unwrap();
    let crypto = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(crypto)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    Arc::new(config)
}

/// Reads an HTTP request, including its form body.
fn read_request(stream: &mut impl std::io::Read) -> Option<String> {
    let mut request = String::new();
    let mut buffer = [0; 4096];
    loop {
        let count = stream.read(&mut buffer).ok().filter(|count| *count > 0)?;
        request += &String::from_utf8_lossy(&buffer[..count]);
        let Some((head, body)) = request.split_once("\r\n\r\n") else { continue };
        if body.len() >= header(head, "content-length").map_or(0, |it| it.parse::<usize>().unwrap())
        {
            return Some(request);
        }
    }
}

fn header<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = message.lines().filter_map(|line| line.split_once(": "));
    headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

fn jwks(keys: &[(String, KeyPair)]) -> String {
    let keys: Vec<String> = keys
        .iter()
        .map(|(kid, key)| {
            let x = BASE64.encode(key.public_key_raw());
            format!(r#"{{"kty":"OKP","crv":"Ed25519","use":"sig","kid":"{kid}","x":"{x}"}}"#)
        })
        .collect();
    format!(r#"{{"keys":[{}]}}"#, keys.join(","))
}

/// Returns a node that accepts only OAUTHBEARER.
fn node(secured: &Secured, provider: &Provider) -> Node {
    let ca = secured.authority().pem();
    let jaas = format!("{MODULE} ssl.truststore.location=\"{}\";", ca.display());
    let node = Node::new();
    let listeners = format!("SASL_PLAINTEXT://{}", node.bootstrap());
    node.with("listeners", &listeners)
        .with("inter.broker.listener.name", "SASL_PLAINTEXT")
        .with("barnabas.http.listeners", "http://127.0.0.1:0")
        .with("listener.name.sasl_plaintext.sasl.enabled.mechanisms", "OAUTHBEARER")
        .with("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config", &jaas)
        .with("sasl.oauthbearer.jwks.endpoint.url", &provider.url)
        .with("sasl.oauthbearer.expected.audience", "kafka")
        .with("sasl.oauthbearer.expected.issuer", "idp")
        .with("sasl.oauthbearer.clock.skew.seconds", "0")
}

/// Presents a token and returns the first response.
fn send_token(client: &mut Client, token: &str) -> sasl_authenticate::Response {
    try_send_token(client, token).expect("the broker responds")
}

fn try_send_token(client: &mut Client, token: &str) -> Option<sasl_authenticate::Response> {
    let mechanism = "OAUTHBEARER".into();
    assert_eq!(client.call(1, &sasl_handshake::Request { mechanism }).error_code, 0);
    let message = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
    client.try_call(2, &sasl_authenticate::Request { auth_bytes: message.into() })
}

/// Returns the broker's first verdict. Like a real client, it reconnects only after a disconnection.
fn authenticates(bootstrap: &str, token: &str) -> bool {
    let (mut client, response) = wait_until("the broker verifies the token", || {
        let mut client = Client::connect(bootstrap);
        let response = try_send_token(&mut client, token)?;
        Some((client, response))
    });
    if response.auth_bytes.is_empty() {
        assert_eq!(response.error_code, 0, "{response:?}");
        return client.call(1, &metadata::Request::default()).brokers.len() == 1;
    }
    // The broker sends a JSON error, the client acknowledges it, and the broker closes the connection.
    assert_eq!(&*response.auth_bytes, br#"{"status":"invalid_token"}"#);
    let acknowledgement = sasl_authenticate::Request { auth_bytes: b"\x01"[..].into() };
    let response = client.call(2, &acknowledgement);
    assert_eq!(response.error_code, ErrorCode::SaslAuthenticationFailed.code());
    assert_eq!(response.error_message.as_deref(), Some(r#"{"status":"invalid_token"}"#));
    assert!(client.try_call(1, &metadata::Request::default()).is_none());
    false
}

#[test]
fn accepts_provider_tokens_until_they_expire() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let broker = node(&secured, &provider).start();
    let bootstrap = broker.bootstrap();
    assert!(authenticates(&bootstrap, &provider.token("alice", 60)));
    assert!(!authenticates(&bootstrap, &provider.token("alice", -1)));
    let untrusted = Provider::start(&secured);
    assert!(!authenticates(&bootstrap, &untrusted.token("alice", 60)));

    // A token with an unknown key ID triggers a refresh, which decides whether it is valid.
    untrusted.add_key("forged");
    assert!(!authenticates(&bootstrap, &untrusted.token("alice", 600)));
    provider.add_key("second");
    assert!(authenticates(&bootstrap, &provider.token("alice", 60)));

    // The session ends when the token expires.
    let mut client = Client::connect(&bootstrap);
    let lifetime = send_token(&mut client, &provider.token("alice", 3)).session_lifetime_ms;
    assert!((1..=3000).contains(&lifetime), "{lifetime}");
    wait_until("the connection ends with the token", || {
        client.try_call(1, &metadata::Request::default()).is_none().then_some(())
    });
    broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn logins_follow_a_corrected_clock() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let clock = Clock::new();
    let runner = clock.runner();
    let runner: Vec<&str> = runner.iter().map(String::as_str).collect();
    let node = node(&secured, &provider).run_by(&runner);
    clock.set(8 * 3_600);
    let broker = node.start();
    let token = provider.token("alice", 600);
    assert!(!authenticates(&broker.bootstrap(), &token));
    clock.set(0);
    assert!(authenticates(&broker.bootstrap(), &token));
    broker.stop();
    let broker = node.start();
    assert!(authenticates(&broker.bootstrap(), &token));
    broker.stop();
}

/// `openssl req -x509` marks its certificates as CAs, and webpki rejects a CA as a server certificate.
#[test]
fn trusts_a_self_signed_provider_certificate() {
    let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap().pem();
    let provider = Provider::with_certificate((key.serialize_pem() + &certificate).as_bytes());
    let secured = Secured::new("SASL_PLAINTEXT");
    std::fs::write(secured.authority().pem(), certificate).unwrap();
    let node = node(&secured, &provider);
    let broker = node.start();
    assert!(authenticates(&broker.bootstrap(), &provider.token("alice", 600)));
    broker.stop();
}

#[test]
fn a_subject_with_extra_white_space_is_not_the_super_user() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let node = node(&secured, &provider)
        .with("authorizer.class.name", AUTHORIZER)
        .with("super.users", "User:admin");
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    assert!(authenticates(&bootstrap, &provider.token("admin", 600)));
    let describe_users = |subject: &str| {
        let mut client = Client::connect(&bootstrap);
        assert!(send_token(&mut client, &provider.token(subject, 600)).auth_bytes.is_empty());
        client.call(0, &describe_user_scram_credentials::Request::default()).error_code
    };
    assert_eq!(describe_users("admin"), 0);
    for subject in ["admin\u{a0}", "\u{2003}admin", "admin\u{85}"] {
        let denied = ErrorCode::ClusterAuthorizationFailed.code();
        assert_eq!(describe_users(subject), denied, "{subject:?}");
    }
    for subject in ["admin ", r"\tadmin", r"admin\u0000"] {
        assert!(!authenticates(&bootstrap, &provider.token(subject, 600)), "{subject:?}");
    }
    broker.stop();
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn clients_and_console_authenticate_with_tokens() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let node = node(&secured, &provider);
    let mut broker = node.start();
    let bootstrap = broker.bootstrap();
    assert!(authenticates(&bootstrap, &provider.token("alice", 60)));
    let token = node.scratch().join("token");
    std::fs::write(&token, provider.token("alice", 600)).unwrap();
    let url = format!("file://{}", token.display());
    let mut settings = [
        "security.protocol=SASL_PLAINTEXT".to_owned(),
        "sasl.mechanism=OAUTHBEARER".to_owned(),
        format!("sasl.jaas.config={MODULE};"),
        "sasl.login.callback.handler.class=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"
            .to_owned(),
        format!("sasl.oauthbearer.token.endpoint.url={url}"),
    ];
    let file = node.scratch().join("client.properties");
    std::fs::write(&file, settings.join("\n")).unwrap();
    let allowed = format!(
        "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url} \
         -Dorg.apache.kafka.sasl.oauthbearer.allowed.files={}",
        token.display()
    );
    // The CLI uses the same settings, and later also a token from the provider's endpoint.
    let barnabas = |settings: &[String]| {
        std::fs::write(&file, settings.join("\n")).unwrap();
        let mut command = Command::new(barnabas_binary());
        command.args(["topic", "list", "-b", &bootstrap, "--command-config"]).arg(&file);
        tool::output_of(&mut command, "").ok()
    };
    let run = |args: &str| {
        let mut command = tool::command("kafka-topics");
        command.args(["--bootstrap-server", &bootstrap, "--command-config"]).arg(&file);
        command.args(args.split(' ')).env("JAVA_TOOL_OPTIONS", &allowed);
        tool::output_of(&mut command, "").ok()
    };
    let _ = run("--create --topic letters");
    assert!(run("--list").contains("letters"));
    assert!(barnabas(&settings).contains("letters"));
    let ca = secured.authority().pem();
    let options = format!(
        "clientId=\"letters\" clientSecret=\"hush\" ssl.truststore.location=\"{}\"",
        ca.display()
    );
    settings[2] = format!("sasl.jaas.config={MODULE} {options};");
    settings[4] = format!("sasl.oauthbearer.token.endpoint.url={}", provider.url);
    assert!(barnabas(&settings).contains("letters"));

    let console = broker.process().wait_for_line("Web console: ");
    let (_, console) = console.split_once("Web console: http://").unwrap();
    let session = http_request(console, "GET /api/session", "Host: localhost");
    assert!(session.contains(r#""token_auth":true"#), "{session}");
    let login = |token: &str| {
        let body = format!(r#"{{"password":"{token}"}}"#);
        let length = body.len();
        let head = "Host: localhost\r\nContent-Type: application/json\r\nContent-Length";
        http_request(console, "POST /api/login", &format!("{head}: {length}\r\n\r\n{body}"))
    };
    let rejected = login(&provider.token("alice", -1));
    assert!(rejected.starts_with("HTTP/1.1 401"), "{rejected}");
    let accepted = login(&provider.token("alice", 600));
    let cookie = accepted.split("set-cookie: ").nth(1).and_then(|rest| rest.split(';').next());
    let cookie = format!("Host: localhost\r\nCookie: {}", cookie.expect("a cookie"));
    assert!(http_request(console, "GET /api/topics", &cookie).contains("letters"));
    assert!(http_request(console, "GET /api/session", &cookie).contains(r#""user":"alice""#));
    broker.stop();
}
