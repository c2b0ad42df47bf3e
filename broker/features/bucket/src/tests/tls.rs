//! Tests of the certificates that `barnabas.tier.ca.file` makes trusted.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::open;
use crate::ErrorKind;

/// Returns the parameters of a certificate that is also a CA, and is valid between these years.
fn params(host: &str, years: [i32; 2]) -> CertificateParams {
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    [params.not_before, params.not_after] = years.map(|year| rcgen::date_time_ymd(year, 1, 1));
    params
}

/// Serves an empty listing, and returns the URL.
fn serve(certificate: &Certificate, key: &KeyPair) -> String {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key);
    let config = Arc::new(config.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let tls = ServerConnection::new(config.clone()).unwrap();
            let mut stream = BufReader::new(StreamOwned::new(tls, socket));
            while stream.read_line(&mut String::new()).unwrap_or(0) > 2 {}
            let response = "HTTP/1.1 200 OK\r\ncontent-length: 19\r\n\r\n<ListBucketResult/>";
            let _sent = stream.get_mut().write_all(response.as_bytes());
        }
    });
    url
}

/// Asserts that a request fails with this text, or succeeds if the text is empty.
async fn assert_connects(url: &str, trusted: &Certificate, failure: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, trusted.pem()).unwrap();
    let configs = format!(
        ".url=s3://b .endpoint={url} .ca.file={} .s3.access.key.id=a .s3.secret.access.key=b",
        file.path().display()
    );
    match open(&configs, &[]).unwrap().list("").await {
        Ok(_) => assert_eq!(failure, ""),
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Certificate, "{error}");
            assert!(!failure.is_empty() && error.to_string().contains(failure), "{error}");
        }
    }
}

#[tokio::test]
async fn a_self_signed_certificate_in_the_file_needs_its_name_and_validity() {
    let key = KeyPair::generate().unwrap();
    for (host, years, failure) in [
        ("127.0.0.1", [2000, 3000], ""),
        ("other", [2000, 3000], "not valid for name"),
        ("127.0.0.1", [2000, 2001], "Expired"),
        ("127.0.0.1", [2999, 3000], "NotValidYet"),
    ] {
        let certificate = params(host, years).self_signed(&key).unwrap();
        assert_connects(&serve(&certificate, &key), &certificate, failure).await;
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for a validity of 1,000 years")]
async fn any_other_certificate_needs_a_trusted_issuer() {
    let [ca_key, key] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let mut params = params("127.0.0.1", [2000, 3000]);
    let ca = params.self_signed(&ca_key).unwrap();
    let lookalike = params.self_signed(&key).unwrap();
    assert_connects(&serve(&lookalike, &key), &ca, "is not trusted").await;
    let issuer = Issuer::new(params.clone(), &ca_key);
    params.is_ca = IsCa::NoCa;
    let url = serve(&params.signed_by(&key, &issuer).unwrap(), &key);
    assert_connects(&url, &ca, "").await;
    assert_connects(&url, &lookalike, "is not trusted").await;
}
