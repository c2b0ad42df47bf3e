//! Tests of the store formats. `tests/tests/it/security/certificates.rs` covers files from real keytool and openssl.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rcgen::{CertificateParams, KeyPair};

use super::*;

const PASSWORDS: Passwords<'_> = Passwords { store: Some("secret"), key: None };

/// A key and its certificate from OpenSSL 3.6: `pkcs12 -export -pbmac1_pbkdf2 -pbmac1_pbkdf2_md sha512 -passout pass:Grüße`.
const PBMAC1_KEYSTORE: &str = "\
    MIIEGQIBAzCCA4IGCSqGSIb3DQEHAaCCA3MEggNvMIIDazCCAhoGCSqGSIb3DQEHBqCCAgswggIHAgEAMIICAAYJKoZIhvcN\
    AQcBMF8GCSqGSIb3DQEFDTBSMDEGCSqGSIb3DQEFDDAkBBAOroEehVu/XLbMiWWREuV0AgIIADAMBggqhkiG9w0CCQUAMB0G\
    CWCGSAFlAwQBKgQQbqvcYnyl4StG1KDOJpRjVICCAZActkZTFTzXEPtG/4RrKR82a1hFmtSlEHIHHAcCEY1cXAFZKlj3Lqur\
    awuyYysz+HwcQOH2XOpgN/jQj9qlDQDrwgBYVz6ddq5lzmih5k/qBGDJdtWeUQMSxph3qz35hif9sULf7WGK/Acmp9NSuUdm\
    LzpDnAjOG4P6amOIVa8Ggq83xRucUocDbjzRi4TpnsRpugPx2wK9DHDVSaTRBkiOcILFBuMZj8npBhaJ6PbM39UXcrB/Frsh\
    dyB9FyiUsZbwf4oU50NxcuSpz/hcz3Ts9ZXYYlcE2AERLvBK89Pez3xnSEj7PZCxnh4XEZFzXYqrObtIduuwsptpXPLQKwTy\
    Xr1qS2teo8peTureXpNIUh6oh43RPAVYGQ8WtaMJsIixaXG44Z1HFsYu212DP2uCLj3D7uTa+VFtIgEk/dZl7Kd/ZpYJtAhz\
    xSYH+H9keUTKGEMtSCOPrN21JVlEpcVvP5cjDOQDX6WBFveHH2Az8PqSmcgI6u30whJ322DNWPdSP2eMOE5UESO/51h7JP/0\
    MIIBSQYJKoZIhvcNAQcBoIIBOgSCATYwggEyMIIBLgYLKoZIhvcNAQwKAQKggfcwgfQwXwYJKoZIhvcNAQUNMFIwMQYJKoZI\
    hvcNAQUMMCQEEAjnYfZCFrdBVfof3eLv++ACAggAMAwGCCqGSIb3DQIJBQAwHQYJYIZIAWUDBAEqBBAn9zovmSYsVtb+HuH0\
    EswbBIGQWA723nF3rtP798S0hQ2NzAp/aQ0S8e57Z8K60mo/dEDvHTXr67+tpFEMeNQ1N5IEDuxzDR05s3BT76KzYS/iRTRU\
    vrwKRjcemjrv/RPXUxhcRMiXBNtDfIzKcXJ9aFvfWTuOPRMFM2M8KeHxIgJaLCdD4/4M9KuQlsflssKQVFo1dycq3JrCWd2c\
    lr+7TchiMSUwIwYJKoZIhvcNAQkVMRYEFNS+CyqNFwGuIZdZdG5Qe6ssCizaMIGNMHUwUQYJKoZIhvcNAQUOMEQwNAYJKoZI\
    hvcNAQUMMCcEEB8Im8My3LGUm4dewnKA8BsCAggAAgEgMAwGCCqGSIb3DQILBQAwDAYIKoZIhvcNAgkFAAQgCNXjTMB6wpzm\
    XV5JUTHNs/Z1dtjZhO5JKymHVMawPb8EEB8Im8My3LGUm4dewnKA8BsCAggA";

/// That certificate from `pkcs12 -export -pbmac1_pbkdf2 -nokeys -certpbe NONE`. Only the MAC protects it.
const PBMAC1_TRUSTSTORE: &str = "\
    MIICJAIBAzCCAY0GCSqGSIb3DQEHAaCCAX4EggF6MIIBdjCCAXIGCSqGSIb3DQEHAaCCAWMEggFfMIIBWzCCAVcGCyqGSIb3\
    DQEMCgEDoIIBRjCCAUIGCiqGSIb3DQEJFgGgggEyBIIBLjCCASowgdCgAwIBAgIBATAKBggqhkjOPQQDAjAMMQowCAYDVQQD\
    DAFhMCAXDTI3MDEwOTE4NTYwM1oYDzIxMjYxMjE2MTg1NjAzWjAMMQowCAYDVQQDDAFhMFkwEwYHKoZIzj0CAQYIKoZIzj0D\
    AQcDQgAEYT8fgYsRWsfj1iuf+22MOQQ2UgjmgaITd+2AlbUM2ApXG02RNSzyuBN8wdOTWJCTE2wkPoLdBDciHvXArH1GD6Mh\
    MB8wHQYDVR0OBBYEFEbHjBUib46ujKLbTXBWoeJ243HnMAoGCCqGSM49BAMCA0kAMEYCIQDJuqkjenb9iExtIxNEr92EHz4D\
    ZGhWPonvcEdxfLJCpQIhAKaEUm8CMMiZ6tbOIL4suGyCiXnHtazygooBZyXM6stoMIGNMHUwUQYJKoZIhvcNAQUOMEQwNAYJ\
    KoZIhvcNAQUMMCcEEHF34D3hZkGrdIRzOOLAtRwCAggAAgEgMAwGCCqGSIb3DQIJBQAwDAYIKoZIhvcNAgkFAAQgvckn0CtW\
    O3sy+Ueg1Fcxk2fLIPP/dOOMhE1bDwvNPM0EEHF34D3hZkGrdIRzOOLAtRwCAggA";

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

#[test]
fn verifies_pbmac1() {
    let read = |bytes: &[u8], password| {
        let passwords = Passwords { store: Some(password), key: None };
        let store = Store::read(bytes, passwords, StoreUsage::Identity)?;
        Ok::<_, StoreError>((store.keys.len(), store.certificates.len()))
    };
    let keystore = BASE64_STANDARD.decode(PBMAC1_KEYSTORE).unwrap();
    let truststore = BASE64_STANDARD.decode(PBMAC1_TRUSTSTORE).unwrap();
    assert_eq!(read(&keystore, "Grüße"), Ok((1, 1)));
    assert_eq!(read(&truststore, "Grüße"), Ok((0, 1)));
    assert_eq!(read(&truststore, "wrong"), Err(StoreError::WrongPassword));

    let with_last_byte = |pattern: &[u8], byte: u8| {
        let start = truststore.windows(pattern.len()).position(|it| it == pattern).unwrap();
        let mut changed = truststore.clone();
        changed[start + pattern.len() - 1] = byte;
        read(&changed, "Grüße")
    };
    // The certificate gets another name.
    assert_eq!(with_last_byte(b"\x0c\x01a", b'b'), Err(StoreError::WrongPassword));
    // After 2,048 iterations, the key has one byte instead of 32.
    let error = with_last_byte(&[2, 2, 8, 0, 2, 1, 32], 1).unwrap_err();
    assert!(error.to_string().contains("its MAC has unsupported parameters"), "{error}");
}
