//! Tests of keystore encodings, and of the selection of keys and chains.

use super::*;

#[test]
fn ber_keystore_is_read_and_its_mac_is_verified() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let der = ca.issue("broker").pkcs12("secret", EncryptionAlgorithm::PbeWithHmacSha256AndAes256);
    let open = |content: &[u8]| {
        let path = files.write("ber.p12", [&[0x30, 0x80][..], content, &[0, 0]].concat());
        let settings = [format!("ssl.keystore.location={}", path.display())];
        material(&settings, &["ssl.keystore.password=secret"]).unwrap().chain()
    };
    let mut content = der[4..].to_vec();
    assert_eq!(open(&content).unwrap().len(), 1);
    // The archive ends with the iteration count of the MAC.
    *content.last_mut().unwrap() ^= 1;
    assert!(open(&content).unwrap_err().to_string().contains("the password is wrong"));
    assert!(open(&[0x30_u8, 0x80].repeat(100_000)).is_err());
}

#[test]
fn selects_keys_by_issuer_usage_validity_and_host() {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

    let files = Files::new();
    let ca = TestCa::new("ca");
    let other = TestCa::new("other");
    let issue = |ca: &TestCa, name: &str, usage: ExtendedKeyUsagePurpose, year: i32| {
        let mut params = params(name);
        params.subject_alt_names = vec![SanType::DnsName(name.try_into().unwrap())];
        params.extended_key_usages = vec![usage];
        params.not_after = date_time_ymd(year, 1, 1);
        ca.sign(&params).pem()
    };
    let mut entries = [
        issue(&other, "foreign", ClientAuth, 3000),
        issue(&ca, "expired", ClientAuth, 2020),
        issue(&ca, "client", ClientAuth, 3000),
        issue(&ca, "internal", ServerAuth, 2020),
        issue(&ca, "internal", ServerAuth, 3000),
        issue(&ca, "external", ServerAuth, 3000),
    ];
    let settings = files.stores("node", &ca.issue("node"), &[&ca.pem]);
    for _ in 0..entries.len() {
        entries.rotate_left(1);
        files.write("node.keystore", entries.concat());
        let server = server(&settings, &["ssl.client.auth=required"]);
        assert_eq!(server.own_principal().unwrap().to_string(), "User:CN=client");
        for host in ["internal", "external"] {
            assert_eq!(
                handshake(&server, &client(&settings, &[]), host).unwrap(),
                "User:CN=client"
            );
        }
    }
}
