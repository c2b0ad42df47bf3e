//! Tests of the store formats. `tests/tests/it/security/certificates.rs` covers files from real keytool and openssl.

use rcgen::{CertificateParams, KeyPair};

use super::*;

const PASSWORDS: Passwords<'_> = Passwords { store: Some("secret"), key: None };

/// Returns a key and its certificate as PEM.
fn pem() -> String {
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let certificate = params.self_signed(&key).unwrap();
    format!("{}{}", key.serialize_pem(), certificate.pem())
}

fn read(bytes: impl AsRef<[u8]>) -> Result<(usize, usize), StoreError> {
    let store = Store::read(bytes.as_ref(), PASSWORDS, StoreUsage::Identity)?;
    assert_eq!(store.certificates, store.trusted);
    Ok((store.keys.len(), store.certificates.len()))
}

#[test]
fn reads_pem_variants() {
    let pem = pem();
    for form in [
        pem.clone(),
        pem.replace('\n', "\r\n"),
        pem.replace('\n', " "),
        pem.replace('\n', "\\n"),
        format!("Bag Attributes\n    friendlyName: me\n{pem}\ntrailing"),
    ] {
        assert_eq!(read(&form), Ok((1, 1)), "{form}");
    }
    assert_eq!(
        read(pem.replace("-----END CERT", "")).unwrap_err().to_string(),
        "it is corrupt: the line -----END CERTIFICATE----- is missing"
    );
    assert!(matches!(read(pem.replace("MII", "M!I")), Err(StoreError::Corrupt(_))));
}

#[test]
fn rejects_unknown_formats() {
    assert_eq!(read(""), Err(StoreError::Empty));
    assert_eq!(read("hello"), Err(StoreError::Unknown));
    assert_eq!(read([0xce, 0xce, 0xce, 0xce, 0]), Err(StoreError::Jceks));
    assert!(matches!(read([0x30, 1, 0]), Err(StoreError::Corrupt(_))));
    assert!(matches!(read([0xfe, 0xed, 0xfe, 0xed, 0]), Err(StoreError::Corrupt(_))));
}

#[test]
fn rejects_truncated_jks() {
    // One entry, whose certificate claims 4 GiB.
    let header = [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 2, 0, 1, b'a'];
    let entry = [&[0; 8][..], &[0, 4], b"X509", &[0xff; 4], &[0; 20]].concat();
    let store = [&header[..], &entry].concat();
    for length in 4..=store.len() {
        let read = Store::read(&store[..length], Passwords::default(), StoreUsage::Trust);
        assert!(read.is_err(), "{length}");
    }
}
