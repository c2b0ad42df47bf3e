//! Tests of the cloud backends against a scripted HTTP server.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::open;
use crate::backend::{Backend, ObjectInfo, Progress, Response};
use crate::diagnosis::Diagnosis;
use crate::{Bucket, ErrorKind};

const KEYS: &str = ".s3.access.key.id=config-id .s3.secret.access.key=config-secret";

/// The status that makes the server send the first half of the body and then stall.
const STALL: u16 = 0;

/// Starts a server and returns its URL. `respond` maps the request line and the headers to a status and a body. The body
/// of a redirect is also its location, and a body that starts with `--b` has several parts.
async fn serve(mut respond: impl FnMut(&str) -> (u16, String) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            let mut socket = BufReader::new(listener.accept().await.unwrap().0);
            let mut request = String::new();
            while socket.read_line(&mut request).await.unwrap() > 2 {}
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
            socket
                .read_exact(&mut vec![0; length.map_or(0, |it| it.parse().unwrap())])
                .await
                .unwrap();
            let (status, body) = respond(&request);
            let (sent, length) =
                if status == STALL { (200, 2 * body.len()) } else { (status, body.len()) };
            let header = match status {
                206 => format!("content-range: bytes 0-{}/1000\r\n", length - 1),
                302..=308 => format!("location: {body}\r\n"),
                _ if body.starts_with("--b") => {
                    "content-type: multipart/mixed; boundary=b\r\n".into()
                }
                _ => String::new(),
            };
            let response = format!(
                "HTTP/1.1 {sent} X\r\nconnection: close\r\ncontent-length: {length}\r\netag: \"1\"\r\n\
                 last-modified: Tue, 14 Nov 2023 22:13:20 GMT\r\n{header}\r\n{body}"
            );
            socket.write_all(response.as_bytes()).await.unwrap();
            if status == STALL {
                std::future::pending::<()>().await;
            }
        }
    });
    url
}

fn error_body(code: &str, rest: &str) -> String {
    format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code>{rest}</Error>")
}

/// Returns the request that reads the object `k`.
async fn request_of(configs: &str, variables: &[(&str, &str)]) -> String {
    let url = serve(|request| (200, request.to_owned())).await;
    let variables: Vec<_> = variables
        .iter()
        .map(|(name, value)| (*name, if *value == "URL" { &url } else { *value }))
        .collect();
    let bucket = open(&configs.replace("URL", &url), &variables).unwrap();
    assert!(!format!("{bucket:?}").contains("secret"), "{bucket:?}");
    String::from_utf8(bucket.get("k").await.unwrap().to_vec()).unwrap()
}

#[tokio::test]
async fn s3_configs_take_precedence_over_the_environment() {
    let mut variables = [
        ("AWS_ENDPOINT_URL", "URL"),
        ("AWS_REGION", "env-region"),
        ("AWS_ACCESS_KEY_ID", "env-id"),
        ("AWS_SECRET_ACCESS_KEY", "env-secret"),
        ("AWS_SESSION_TOKEN", "env-token"),
    ];
    let request = request_of(".url=s3://b/p/q/", &variables).await;
    for part in ["GET /b/p/q/k ", "Credential=env-id/", "/env-region/s3/", "token: env-token"] {
        assert!(request.contains(part), "{request}");
    }
    variables[0] = ("AWS_ENDPOINT_URL_S3", "http://elsewhere.invalid");
    let configs = format!(".url=s3://b .endpoint=URL .region=config-region {KEYS}");
    let request = request_of(&configs, &variables).await;
    for part in ["GET /b/k ", "Credential=config-id/", "/config-region/s3/"] {
        assert!(request.contains(part) && !request.contains("env-"), "{request}");
    }
    let request =
        request_of(&format!("{configs} .s3.session.token=config-token"), &variables).await;
    assert!(request.contains("token: config-token"), "{request}");
}

#[tokio::test]
async fn azure_and_gcs_requests_use_the_configured_credentials() {
    let azure = ".url=az://c/p .endpoint=URL .azure.account.name=acct";
    let variables = [("AZURE_STORAGE_KEY", "c2VjcmV0"), ("AZURE_STORAGE_ACCOUNT", "other")];
    let request = request_of(&format!("{azure} .azure.account.key=c2VjcmV0"), &[]).await;
    assert!(request.contains("GET /c/p/k ") && request.contains("SharedKey acct:"), "{request}");
    let request =
        request_of(&format!("{azure} .azure.sas.token=?sv=1&sig=secret"), &variables).await;
    assert!(request.contains("GET /c/p/k?sv=1&sig=secret "), "{request}");
    let request = request_of(".url=az://c .endpoint=URL", &variables).await;
    assert!(request.contains("SharedKey other:"), "{request}");

    // Without these credentials, the client would request a token from the instance's metadata server.
    let key =
        r#"{"private_key":"secret","private_key_id":"","client_email":"","disable_oauth":true}"#;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, key).unwrap();
    for credentials in [format!("json={key}"), format!("file={}", file.path().display())] {
        let configs = format!(".url=gs://b .endpoint=URL .gcs.credentials.{credentials}");
        let request = request_of(&configs, &[]).await;
        assert!(request.starts_with("GET /b/k "), "{request}");
    }
}

#[tokio::test]
async fn errors_state_the_cause_and_the_fix_without_credentials() {
    let echo =
        "<Message>config-secret is wrong</Message><CanonicalRequest>hunter2</CanonicalRequest>";
    let region = "<Message>the region is wrong</Message><Region>eu-west-1</Region>";
    let coded = |code| error_body(code, "");
    for (status, body, kind, expected) in [
        (404, coded("NoSuchKey"), ErrorKind::NotFound, "the object does not exist"),
        (404, coded("NoSuchBucket"), ErrorKind::NoBucket, "create it at http://127.0.0.1"),
        (404, "<html>hunter2</html>".to_owned(), ErrorKind::Config, "barnabas.tier.endpoint"),
        (
            403,
            error_body("SignatureDoesNotMatch", echo),
            ErrorKind::Credentials,
            "s3.secret.access.key",
        ),
        (403, coded("RequestTimeTooSkewed"), ErrorKind::Credentials, "synchronize the clock"),
        (403, coded("AccessDenied"), ErrorKind::Permission, "s3:GetObject"),
        (403, coded("SecondLevelDomainForbidden"), ErrorKind::Config, "path.style=false"),
        (
            400,
            error_body("AuthorizationHeaderMalformed", region),
            ErrorKind::Region,
            "region=eu-west-1",
        ),
        (301, String::new(), ErrorKind::Region, "instead of us-east-1"),
        (416, coded("InvalidRange"), ErrorKind::TooShort, "the object is truncated"),
        (503, coded("SlowDown"), ErrorKind::Unavailable, "503 Service Unavailable: SlowDown"),
    ] {
        let url = serve(move |_| (status, body.clone())).await;
        let bucket = open(&format!(".url=s3://b/p .endpoint={url} {KEYS}"), &[]).unwrap();
        let error = bucket.get("k").await.unwrap_err();
        let text = error.to_string();
        assert_eq!(error.kind(), kind, "{text}");
        assert!(text.starts_with("cannot read s3://b/p/k: ") && text.contains(expected), "{text}");
        assert!(!text.contains("hunter2") && !text.contains("config-secret"), "{text}");
    }
    let url = serve(|request| (403, request.to_owned())).await;
    let configs =
        format!(".url=az://c .endpoint={url} .azure.account.name=a .azure.sas.token=sig=hunter2");
    let error = open(&configs, &[]).unwrap().list("").await.unwrap_err().to_string();
    assert!(error.contains("access is denied") && !error.contains("hunter2"), "{error}");
    let error = std::io::Error::other("cannot connect to https://host/c?sig=hunter2");
    assert!(!Diagnosis::default().of_request(&error).to_string().contains("hunter2"));
}

#[tokio::test]
async fn a_gcs_deletion_ignores_only_missing_objects() {
    let key = r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#;
    for (status, message, expected) in [
        (404, "No such object: b/k", None),
        (404, "The specified bucket does not exist.", Some(ErrorKind::NoBucket)),
        (
            403,
            "The caller does not have storage.objects.delete access.",
            Some(ErrorKind::Permission),
        ),
        (401, "Invalid Credentials", Some(ErrorKind::Credentials)),
        (503, "Backend Error", Some(ErrorKind::Unavailable)),
    ] {
        let body = format!(
            "--b\r\nContent-Type: application/http\r\nContent-ID: <response-x+0>\r\n\r\n\
             HTTP/1.1 {status} X\r\n\r\n{{\"error\":{{\"message\":\"{message}\"}}}}\r\n--b--\r\n"
        );
        let url = serve(move |_| (200, body.clone())).await;
        let configs = format!(".url=gs://b .endpoint={url} .gcs.credentials.json={key}");
        let error = open(&configs, &[]).unwrap().delete(&["k".to_owned()]).await.err();
        assert_eq!(error.as_ref().map(crate::BucketError::kind), expected, "{error:?}");
    }
}

#[tokio::test]
async fn a_silent_token_service_is_not_reported_as_a_silent_store() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let configs = format!(".url=s3://b .endpoint={url} .timeout.ms=200");
    let bucket = open(&configs, &[("AWS_METADATA_ENDPOINT", &url)]).unwrap();
    let error = bucket.get("k").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Credentials, "{error}");
    for part in ["the token service did not respond", "hop limit"] {
        assert!(error.to_string().contains(part), "{error}");
    }
}

#[tokio::test]
async fn an_empty_page_of_a_listing_is_progress_unless_it_repeats() {
    let progress = Progress::default();
    let reported = progress.clone();
    // The token in each request, whether the previous page was progress, and the token in the response.
    let mut pages =
        [("", false, "a"), ("a", true, "b"), ("b", true, "b"), ("b", false, "")].into_iter();
    let url = serve(move |request| {
        let (token, is_progress, next) = pages.next().unwrap();
        assert!(request.contains("prefix=p%2Fd%2F"), "{request}");
        assert_eq!(request.contains(&format!("continuation-token={token}")), !token.is_empty());
        assert_eq!(reported.take(), is_progress);
        let page = match next {
            "" => "<Contents><Key>p/d/k</Key><Size>1</Size>\
                   <LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"
                .to_owned(),
            next => format!("<NextContinuationToken>{next}</NextContinuationToken>"),
        };
        (200, format!("<ListBucketResult>{page}</ListBucketResult>"))
    })
    .await;
    let bucket = open(&format!(".url=s3://b/p .endpoint={url} {KEYS}"), &[]).unwrap();
    let listed = bucket.backend().list("d/", progress).await.unwrap();
    assert_eq!(listed, [ObjectInfo { key: "d/k".to_owned(), size: 1 }]);
}

#[tokio::test]
async fn expired_credentials_are_refreshed() {
    // The store accepts only the current token. Without one, the token service fails.
    let current = Arc::new(Mutex::new(None));
    let token = current.clone();
    let url = serve(move |request| match *token.lock() {
        Some(token) if request.starts_with("GET /credentials ") => {
            let keys = r#""AccessKeyId":"id","SecretAccessKey":"secret""#;
            (200, format!(r#"{{{keys},"Token":"{token}","Expiration":"2020-01-01T00:00:00Z"}}"#))
        }
        Some(token) if request.contains(&format!("token: {token}")) => (200, "data".to_owned()),
        Some(_) => (400, error_body("ExpiredToken", "")),
        None => (404, error_body("NoSuchKey", "")),
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*format!("{url}/credentials")),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.path().to_str().unwrap()),
    ];
    let bucket = open(&format!(".url=s3://b .endpoint={url}"), &variables).unwrap();
    for token in [Some("first"), None, Some("second")] {
        *current.lock() = token;
        let expected = token.map(|_| Bytes::from("data")).ok_or(ErrorKind::Credentials);
        assert_eq!(bucket.get("k").await.map_err(|error| error.kind()), expected);
    }
}

#[tokio::test]
async fn a_redirected_download_keeps_its_range_but_no_credentials() {
    let other = serve(|request| {
        assert!(!request.contains("hunter2") && !request.contains("authorization"), "{request}");
        assert!(request.contains("range: bytes=0-3"), "{request}");
        if request.starts_with("GET / ") { (307, "/again".into()) } else { (206, "data".into()) }
    })
    .await;
    let url = serve(move |_| (302, other.replace("127.0.0.1", "localhost"))).await;
    for store in [
        &format!(".url=s3://b {KEYS}"),
        &format!(".url=s3://b {KEYS} .s3.session.token=hunter2"),
        ".url=az://c .azure.account.name=a .azure.sas.token=sig=hunter2",
    ] {
        let bucket = open(&format!("{store} .endpoint={url}"), &[]).unwrap();
        assert_eq!(bucket.get_range("k", 0..4).await.unwrap(), "data");
    }
}

#[tokio::test]
async fn a_redirected_upload_fails() {
    let page = serve(|_| (200, "a maintenance page".to_owned())).await;
    let url = serve(move |_| (303, page.clone())).await;
    let bucket = open(&format!(".url=s3://b .endpoint={url} {KEYS}"), &[]).unwrap();
    let error = bucket.put("k", Bytes::new()).await.unwrap_err();
    assert!(error.to_string().contains("303 See Other"), "{error}");
}

#[tokio::test]
async fn a_redirect_loop_or_an_invalid_location_fails() {
    for location in ["/", "mailto:a", "http://["] {
        let url = serve(move |_| (302, location.to_owned())).await;
        let bucket = open(&format!(".url=s3://b .endpoint={url} {KEYS}"), &[]).unwrap();
        let error = bucket.get("k").await.unwrap_err();
        assert!(error.to_string().contains("302 Found"), "{error}");
    }
}

#[tokio::test]
async fn a_stalled_download_times_out() {
    let url = serve(|_| (STALL, "data".to_owned())).await;
    let bucket = open(&format!(".url=s3://b .endpoint={url} .timeout.ms=50 {KEYS}"), &[]).unwrap();
    let error = bucket.get("k").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
    assert!(error.to_string().contains("within 50 ms"), "{error}");
}

/// A store whose downloads take an hour but never stall.
#[derive(Debug)]
struct Trickle;

impl Backend for Trickle {
    fn put<'a>(&'a self, _: &'a str, _: Bytes) -> Response<'a, ()> {
        Box::pin(std::future::pending())
    }

    fn get<'a>(
        &'a self,
        _: &'a str,
        _: Option<std::ops::Range<u64>>,
        progress: Progress,
    ) -> Response<'a, Bytes> {
        Box::pin(async move {
            for _ in 0..180 {
                tokio::time::sleep(Duration::from_secs(20)).await;
                progress.report();
            }
            Ok(Bytes::new())
        })
    }

    fn list<'a>(&'a self, _: &'a str, _: Progress) -> Response<'a, Vec<ObjectInfo>> {
        Box::pin(std::future::pending())
    }

    fn delete<'a>(&'a self, _: &'a [String], _: Progress) -> Response<'a, ()> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_download_does_not_time_out() {
    Bucket::new("memory://slow", Arc::new(Trickle)).get("k").await.unwrap();
}

#[tokio::test]
async fn only_an_object_may_exceed_the_response_limit() {
    let listing = format!("<ListBucketResult></ListBucketResult>{}", " ".repeat(16 << 20));
    let length = listing.len();
    let url = serve(move |_| (200, listing.clone())).await;
    let bucket = open(&format!(".url=s3://b .endpoint={url} {KEYS}"), &[]).unwrap();
    assert_eq!(bucket.get("k").await.unwrap().len(), length);
    assert!(bucket.list("d/").await.is_err());
}
