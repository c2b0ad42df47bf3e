//! Single sign-on for the web console, on clusters without an OAuth listener.

mod ecosystem;
mod user_info;

use std::io::Read as _;
use std::net::TcpStream;

use node_common::scram::ScramMechanism;
use serde_json::{Value, json};
use tests::cluster::NODES;
use tests::ports::free_port;

use super::groups::create_orders;
use super::*;
use crate::web_console::post_anonymously;

/// Serves HTTPS with one request per connection, and returns the URL.
fn serve(secured: &Secured, respond: Arc<dyn Fn(&str) -> String + Send + Sync>) -> String {
    let config = server_tls(&std::fs::read(secured.authority().issue("web").pem()).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let tls = rustls::ServerConnection::new(config.clone()).unwrap();
            let mut stream = rustls::StreamOwned::new(tls, socket);
            let respond = respond.clone();
            std::thread::spawn(move || {
                let Some(request) = read_request(&mut stream) else { return };
                let _sent = stream.write_all(respond(&request).as_bytes());
                stream.conn.send_close_notify();
                let _sent = stream.flush();
            });
        }
    });
    url
}

fn parameter<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.split(['?', '&', '\n']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// An OIDC provider whose authorization code is the PKCE challenge. Its tokens are valid only because of the allowed
/// clock skew, so each use of a session refreshes them.
struct Issuer {
    keys_url: String,
    signer: Provider,
    /// Claims that replace the valid ones.
    changes: Value,
    /// The only valid refresh token.
    serial: u32,
    is_down: bool,
    sends_id_token: bool,
    expires_in: Value,
    /// The claims of the access token, which is opaque without them.
    access_claims: Option<Value>,
    /// The status and the body of the UserInfo endpoint.
    user_info: (u16, Value),
}

impl Issuer {
    fn respond(&mut self, request: &str) -> (u16, Value) {
        let url = format!("https://{}", header(request, "host").unwrap());
        if self.is_down {
            return (503, Value::Null);
        }
        if request.starts_with("GET /.well-known/openid-configuration ") {
            return (
                200,
                json!({
                    "issuer": url, "authorization_endpoint": url, "token_endpoint": url, "jwks_uri": self.keys_url,
                    "userinfo_endpoint": format!("{url}/userinfo"),
                }),
            );
        }
        if request.starts_with("GET /userinfo ") {
            let token = header(request, "authorization").and_then(|it| it.strip_prefix("Bearer "));
            let is_valid = token == Some(&*format!("opaque-{}", self.serial))
                || (token.is_some() && self.access_claims.is_some());
            return if is_valid { self.user_info.clone() } else { (401, Value::Null) };
        }
        let (name, expected) = match parameter(request, "code_verifier") {
            Some(verifier) => {
                ("code", BASE64.encode(ScramMechanism::Sha256.digest(verifier.as_bytes())))
            }
            None => ("refresh_token", self.serial.to_string()),
        };
        let basic = format!("Basic {}", BASE64.encode("console:hunter2"));
        if parameter(request, name) != Some(&*expected)
            || header(request, "authorization") != Some(&*basic)
        {
            return (400, json!({"error": "invalid_grant"}));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        let mut claims = json!({
            "iss": url, "aud": "console", "iat": now, "exp": now, "email": "a@b", "groups": ["developers"],
            "sub": "7", "email_verified": true,
        });
        claims.as_object_mut().unwrap().extend(self.changes.as_object().unwrap().clone());
        self.serial += 1;
        let access_token = match &self.access_claims {
            Some(claims) => self.signer.sign(&claims.to_string()),
            None => format!("opaque-{}", self.serial),
        };
        (
            200,
            json!({
                "token_type": "Bearer", "access_token": access_token, "refresh_token": self.serial.to_string(),
                "id_token": self.sends_id_token.then(|| self.signer.sign(&claims.to_string())), "expires_in": self.expires_in,
            }),
        )
    }
}

fn start_issuer() -> (Secured, Arc<Mutex<Issuer>>) {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let signer = Provider::start(&secured);
    let issuer = Issuer {
        keys_url: signer.url.clone(),
        signer,
        changes: json!({}),
        serial: 0,
        is_down: false,
        sends_id_token: true,
        expires_in: json!(0),
        access_claims: None,
        user_info: (200, json!({"sub": "7"})),
    };
    let issuer = Arc::new(Mutex::new(issuer));
    let shared = issuer.clone();
    let respond = move |request: &str| {
        let (status, body) = shared.lock().unwrap().respond(request);
        let body = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
        format!("HTTP/1.1 {status} Status\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    };
    let url = serve(&secured, Arc::new(respond));
    let ca = secured.authority().pem().display().to_string();
    let secured = with_client(secured, &url, "https://localhost/kafka/")
        .with("sasl.oauthbearer.clock.skew.seconds", "6000")
        .with("barnabas.http.oidc.scopes", "groups")
        .with("barnabas.http.oidc.truststore.location", &ca);
    (secured, issuer)
}

fn with_client(secured: Secured, issuer: &str, console: &str) -> Secured {
    secured
        .with("barnabas.oauth.groups.claim", "groups")
        .with("barnabas.http.oidc.issuer.url", issuer)
        .with("barnabas.http.oidc.client.id", "console")
        .with("barnabas.http.oidc.client.secret", "hunter2")
        .with("barnabas.http.oidc.redirect.url", &format!("{console}oidc/callback"))
}

fn start_cluster(secured: &Secured, consoles: &[String; 3]) -> tests::cluster::Cluster {
    let mut cluster = secured.cluster();
    for (id, address) in NODES.into_iter().zip(consoles) {
        cluster.configure(id, "barnabas.http.listeners", &format!("http://{address}"));
    }
    cluster.start_all();
    let bootstrap = cluster.broker(1).bootstrap();
    create_orders(&mut Client::connect_as(&secured.admin(), &bootstrap));
    cluster
}

fn get(address: &str, path: &str, cookie: &str) -> String {
    http_request(address, &format!("GET {path}"), &format!("Host: localhost\r\nCookie: {cookie}"))
}

fn cookie_of(response: &str) -> &str {
    header(response, "set-cookie").expect(response).split(';').next().unwrap()
}

/// Starts a login, and returns the path to which the provider would redirect, and the browser's cookie.
fn begin(address: &str) -> (String, String) {
    let response = get(address, "/oidc/login", "");
    let location = header(&response, "location").expect(&response);
    let [code, state, scope, redirect] = ["code_challenge", "state", "scope", "redirect_uri"]
        .map(|name| parameter(location, name).unwrap());
    assert_eq!(scope, "openid+groups");
    assert_eq!(redirect, "https%3A%2F%2Flocalhost%2Fkafka%2Foidc%2Fcallback");
    (format!("/oidc/callback?code={code}&state={state}"), cookie_of(&response).to_owned())
}

#[test]
fn a_session_follows_the_provider_on_every_node() {
    let (secured, issuer) = start_issuer();
    let secured = secured
        .with("barnabas.http.oidc.username.claim", "email")
        .with("barnabas.http.oidc.username.prefix", "sso-");
    let consoles = NODES.map(|_| format!("127.0.0.1:{}", free_port()));
    let _cluster = start_cluster(&secured, &consoles);
    let [first, holder, third] = &consoles;
    let (callback, login) = begin(first);
    let response = get(holder, &callback, &login);
    assert!(response.contains("; Path=/kafka/api\r\n"), "{response}");
    let session = cookie_of(&response);
    let expect = |address: &str, status: u16| {
        wait_until(&format!("the topic has the status {status}"), || {
            let response = get(address, "/api/topics/orders", session);
            response.starts_with(&format!("HTTP/1.1 {status}")).then_some(())
        });
    };
    expect(third, 200);
    assert!(get(holder, "/api/session", session).contains(r#""user":"sso-a@b""#));
    issuer.lock().unwrap().is_down = true;
    expect(holder, 503);
    issuer.lock().unwrap().signer.add_key("second");
    issuer.lock().unwrap().is_down = false;
    expect(holder, 200);
    issuer.lock().unwrap().sends_id_token = false;
    expect(holder, 200);
    issuer.lock().unwrap().sends_id_token = true;
    issuer.lock().unwrap().changes = json!({"groups": ["developers", "interns"]});
    expect(holder, 403);
    // The provider revokes the refresh token.
    issuer.lock().unwrap().serial += 1;
    expect(first, 401);
}

#[test]
fn a_session_has_neither_a_chosen_name_nor_old_groups() {
    let (secured, issuer) = start_issuer();
    let address = format!("127.0.0.1:{}", free_port());
    let node = secured
        .node()
        .with("barnabas.http.listeners", &format!("http://{address}"))
        .with("barnabas.http.oidc.username.claim", "preferred_username");
    let _broker = node.start();
    let old = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() - 4000;
    issuer.lock().unwrap().changes = json!({"preferred_username": "admin", "iat": old, "exp": old});
    let (callback, login) = begin(&address);
    let response = get(&address, &callback, &login);
    let session = cookie_of(&response);
    assert!(get(&address, "/api/session", session).contains("\"oidc:admin#7\""));
    issuer.lock().unwrap().sends_id_token = false;
    assert!(get(&address, "/api/topics", session).starts_with("HTTP/1.1 401"));
}

#[test]
fn a_failed_login_states_the_reason() {
    let (secured, issuer) = start_issuer();
    let address = format!("127.0.0.1:{}", free_port());
    let node = secured.node().with("barnabas.http.listeners", &format!("http://{address}"));
    let node = node
        .with("barnabas.http.oidc.username.claim", "email")
        .with("barnabas.http.oidc.username.prefix", "");
    let mut broker = node.start();
    let assert_fails = |path: &str, cookie: &str, reason: &str| {
        let response = get(&address, path, cookie);
        assert!(response.contains(reason) && !response.contains("eyJh"), "{reason}: {response}");
        assert_eq!(header(&response, "set-cookie"), None);
    };
    let (callback, login) = begin(&address);
    assert_fails(&callback, "", "another browser");
    assert_fails(&callback, &begin(&address).1, "another browser");
    assert_fails(&callback.replace("code=", "code=x"), &login, "invalid_grant");
    assert_fails(&callback.replace("code=", "error=%3Cdenied"), &login, "&lt;denied");
    for (changes, reason) in [
        (json!({"aud": "other"}), "its audience is"),
        (json!({"iss": "other"}), "its issuer is"),
        (json!({"azp": "other"}), "another client"),
        (json!({"exp": 1}), "it expired"),
        (json!({"email_verified": false}), "is not verified"),
        (json!({"email_verified": null}), "is not verified"),
        (json!({"email": "admin"}), "is a super user"),
    ] {
        issuer.lock().unwrap().changes = changes;
        assert_fails(&callback, &login, reason);
    }
    issuer.lock().unwrap().signer = Provider::start(&secured);
    assert_fails(&callback, &login, "signature");
    assert!(tests::metrics::scrape_as(&address, "admin", "admin-secret").contains("\"OIDC\""));
    let log = broker.process().output();
    assert!(!log.contains("eyJh") && !log.contains("hunter2"), "{log}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for a long accept queue")]
fn anonymous_callbacks_starve_neither_probes_nor_users() {
    node_common::rlimit::raise_open_files();
    let (secured, issuer) = start_issuer();
    let address = format!("127.0.0.1:{}", free_port());
    // With this open file limit, the listener keeps 512 unauthenticated connections.
    let node = secured
        .node()
        .with("barnabas.http.listeners", &format!("http://{address}"))
        .run_by(&["sh", "-c", "ulimit -n 8192 && exec \"$@\"", "sh"]);
    let _broker = node.start();
    let body = json!({"user": "admin", "password": tests::secured::password("admin")}).to_string();
    let log_in = || post_anonymously(&address, "/api/login", &body);
    let session = cookie_of(&log_in()).to_owned();
    let (callback, login) = begin(&address);

    let _unresponsive = issuer.lock().unwrap();
    let request = format!("GET {callback} HTTP/1.1\r\nHost: localhost\r\nCookie: {login}\r\n\r\n");
    let flood = (0..600).map(|_| {
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    });
    let mut flood = Vec::from_iter(flood);
    for response in
        [get(&address, "/healthz", ""), get(&address, "/api/topics", &session), log_in()]
    {
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
    // Old callbacks were closed without a response. Any four of them may have reached the provider instead.
    assert!(flood[50..55].iter_mut().any(|stream| stream.read(&mut [0]).unwrap_or(0) == 0));
}
