//! Tokens, client certificates, requests from browsers and the limit of a principal.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use serde_json::json;
use tests::barnabas::Node;
use tests::client::Transport;
use tests::cluster::wait_until;
use tests::ports::free_port;
use tests::registry::{LISTENERS_KEY, Registry};
use tests::secured::{Access, Secured, password};

const MISSING: &str = "/subjects/orders-value/versions";

/// Returns the status for [`MISSING`], which is 404 if the client may read it.
fn status(address: &str, access: Option<&Access>, headers: &str) -> u16 {
    wait_until("the registry is loaded", || {
        let mut stream = Transport::new(TcpStream::connect(address).unwrap(), access).unwrap();
        let request = format!("GET {MISSING} HTTP/1.1\r\n{headers}\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut line = [0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut line).unwrap();
        let code: u16 = String::from_utf8_lossy(&line[9..]).parse().unwrap();
        (code < 500).then_some(code)
    })
}

#[test]
fn a_certificate_has_the_principal_of_the_ssl_listener() {
    let secured = Secured::new("SSL").with_authorizer();
    let address = format!("127.0.0.1:{}", free_port());
    let node = secured
        .node()
        .with(LISTENERS_KEY, &format!("https://{address}"))
        .with("listener.name.https.ssl.client.auth", "requested");
    let _broker = node.start();
    let mut anonymous = secured.admin();
    anonymous.certificate = None;
    let clients = [secured.admin(), secured.access("alice"), anonymous];
    assert_eq!(clients.map(|access| status(&address, Some(&access), "Host: x")), [404, 403, 401]);
}

#[test]
fn a_token_has_the_principal_of_the_oauth_listener() {
    let jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                unsecuredLoginStringClaim_sub=\"node\";";
    let secured = Secured::new("SASL_PLAINTEXT")
        .with_authorizer()
        .with("listener.name.sasl_plaintext.sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER")
        .with("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config", jaas);
    let mut node = secured.node();
    let registry = Registry::on(&mut node);
    let _broker = node.start();
    for (user, expiry, expected) in
        [("admin", u32::MAX, 404), ("alice", u32::MAX, 403), ("admin", 1, 401)]
    {
        let [header, claims] = [json!({"alg": "none"}), json!({"sub": user, "exp": expiry})]
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        let response =
            registry.with_authorization(&format!("Bearer {header}.{claims}.")).get(MISSING);
        assert_eq!(response.status, expected, "{response:?}");
    }
}

#[test]
fn other_sites_cannot_use_a_browser() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with(LISTENERS_KEY, &format!("http://{address}"));
    let _broker = node.start();
    for (headers, expected) in [
        ("Host: balancer.example", 404),
        ("Host: service:8081\r\nAccept-Language: *\r\nSec-Fetch-Mode: cors", 404),
        ("Host: evil.example\r\nSec-Fetch-Mode: cors\r\nSec-Fetch-Site: same-origin", 403),
        ("Host: localhost\r\nAccept-Language: en", 404),
        ("Host: evil.example\r\nAccept-Language: en", 403),
        ("Host: localhost\r\nOrigin: http://evil.example", 403),
    ] {
        assert_eq!(status(&address, None, headers), expected, "{headers}");
    }
}

#[test]
fn unfinished_requests_exhaust_only_their_own_principal() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let address = format!("127.0.0.1:{}", free_port());
    let node = secured.node().with(LISTENERS_KEY, &format!("http://{address}"));
    let _broker = node.start();
    assert_eq!(Registry::at(&address).as_user("alice").get(MISSING).status, 404);
    let mut open = Vec::new();
    let mut begin = |user: &str| {
        let credentials = BASE64_STANDARD.encode(format!("{user}:{}", password(user)));
        let request = format!(
            "POST {MISSING} HTTP/1.1\r\nHost: x\r\nAuthorization: Basic {credentials}\r\n\
             Content-Length: 2000000\r\nExpect: 100-continue\r\n\r\n"
        );
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut line = [0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut line).unwrap();
        open.push(stream);
        line
    };
    assert!((0..200).any(|_| begin("alice").ends_with(b"429")));
    assert_eq!(&begin("admin"), b"HTTP/1.1 100");
}
