//! Tests the HTTP client against servers that send fixed responses.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};

use broker_config::tls::StoreSource;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use rustls_pki_types::PrivateKeyDer;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nbody";

/// Reads the head of a request, sends `response`, and returns all that the client sent until it disconnected.
fn respond(stream: impl Read + Write, response: &str) -> io::Result<String> {
    let mut stream = BufReader::new(stream);
    let mut request = String::new();
    while stream.read_line(&mut request)? > "\r\n".len() {}
    stream.get_mut().write_all(response.as_bytes())?;
    let _reset = stream.read_to_string(&mut request);
    Ok(request)
}

/// Serves one connection for each response. Returns the URL and the requests.
fn serve(responses: &[&str]) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let responses: Vec<_> = responses.iter().map(ToString::to_string).collect();
    let (sender, requests) = mpsc::channel();
    thread::spawn(move || {
        for response in responses {
            let request = respond(listener.accept().unwrap().0, &response);
            let _unread = sender.send(request.unwrap_or_default());
        }
    });
    (url, requests)
}

fn redirect(to: &str) -> String {
    format!("HTTP/1.1 302 Found\r\nLocation: {to}\r\nConnection: close\r\n\r\n")
}

fn client(timeout: Duration) -> HttpClient {
    HttpClient::new("http://127.0.0.1", None, timeout, "body".len()).unwrap()
}

#[tokio::test]
async fn posts_a_form_from_an_async_task() {
    let (url, requests) = serve(&[OK]);
    assert_eq!(
        client(TIMEOUT).post_form(&url, Some("secret"), &[("scope", "a b&c".to_owned())]).unwrap(),
        b"body"
    );
    let request = requests.recv().unwrap();
    assert!(request.contains("authorization: secret"), "{request}");
    assert!(request.ends_with("scope=a+b%26c"), "{request}");
}

#[test]
fn rejects_error_statuses_and_large_bodies() {
    let (url, _) = serve(&["HTTP/1.1 404 Not Found\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n12345"]);
    assert!(matches!(client(TIMEOUT).get(&url, None), Err(HttpError::Status(404))));
    assert!(matches!(client(TIMEOUT).get(&url, None), Err(HttpError::TooLarge(4))));
}

#[test]
fn the_timeout_covers_the_body() {
    let (url, _) = serve(&[OK.trim_end_matches("dy")]);
    let error = client(Duration::from_millis(200)).get(&url, None).unwrap_err();
    assert!(error.to_string().contains("timed out"), "{error}");
}

#[test]
fn redirects_to_another_origin_drop_the_credentials() {
    let (other, redirected) = serve(&[&redirect("/again"), OK]);
    let (url, requests) = serve(&[&redirect(&other)]);
    assert_eq!(client(TIMEOUT).get(&format!("{url}?secret"), Some("secret")).unwrap(), b"body");
    assert!(requests.recv().unwrap().contains("authorization: secret"));
    for request in redirected {
        assert!(request.starts_with("GET") && !request.contains("secret"), "{request}");
    }
}

#[test]
fn a_redirect_loop_fails() {
    let (url, _) = serve(&[redirect("/").as_str(); REDIRECTS_MAX + 1]);
    assert!(matches!(client(TIMEOUT).get(&url, None), Err(HttpError::TooManyRedirects)));
}

#[test]
fn the_environment_selects_the_proxy() {
    for (host, variables, expected) in [
        ("127.0.0.1", "ALL_PROXY=socks5://127.0.0.1:1", "body"),
        ("127.0.0.1", "ALL_PROXY=socks5://127.0.0.1:1 http_proxy=URL", "prox"),
        ("127.0.0.1", "http_proxy=URL NO_PROXY=*", "body"),
        ("idp.example.com", "http_proxy=URL no_proxy=a,*.example.com", "body"),
        ("idp.example.com", "http_proxy=URL no_proxy=a,*.example.org", "prox"),
    ] {
        let url = serve(&[OK]).0.replace("127.0.0.1", host);
        let proxy = serve(&[&OK.replace("body", "prox")]).0;
        let variable = |name: &str| {
            let value =
                variables.split(' ').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
            Some(value?.replace("URL", &proxy))
        };
        let builder =
            Client::builder().tls_certs_only([]).resolve(host, ([127, 0, 0, 1], 0).into());
        let request = with_proxy(builder, variable).build().unwrap().get(url);
        assert_eq!(
            client(TIMEOUT).send(request, &[]).unwrap().1,
            expected.as_bytes(),
            "{variables}"
        );
    }
}

#[test]
fn https_requires_a_trusted_certificate_and_cannot_be_downgraded() {
    let generate = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let own = generate();
    let other = generate();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![own.cert.der().clone()], key).unwrap());
    let get = |trusted: String, response: String| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}/", listener.local_addr().unwrap());
        let tls = ServerConnection::new(config.clone()).unwrap();
        thread::spawn(move || {
            respond(StreamOwned::new(tls, listener.accept().unwrap().0), &response)
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, trusted).unwrap();
        let source = StoreSource::File(file.path().to_owned());
        let truststore = StoreConfig { source, password: None, key_password: None };
        HttpClient::new(&url, Some(&truststore), TIMEOUT, 4).unwrap().get(&url, None)
    };
    assert_eq!(get(own.cert.pem(), OK.to_owned()).unwrap(), b"body");
    let error = get(other.cert.pem(), OK.to_owned()).unwrap_err();
    assert!(error.to_string().contains("invalid peer certificate"), "{error}");
    let downgraded = get(own.cert.pem(), redirect(&serve(&[OK]).0));
    assert!(matches!(downgraded, Err(HttpError::InsecureRedirect)), "{downgraded:?}");
}

#[test]
fn uses_the_proxy_in_jvm_options() {
    let port = Url::parse(&serve(&[OK]).0).unwrap().port().unwrap();
    let options = format!("-Dhttp.proxyHost=127.0.0.1 -Dhttp.proxyPort={port}");
    let variable = |name: &str| (name == "KAFKA_OPTS").then(|| options.clone());
    let builder = with_proxy(Client::builder().tls_certs_only([]), variable);
    let request = builder.build().unwrap().get("http://provider.invalid/");
    assert_eq!(client(TIMEOUT).send(request, &[]).unwrap().1, b"body");
}
