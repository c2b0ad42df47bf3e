//! Tests of the restrictions that an operator can add to TLS.

use super::*;

/// Returns a revocation list that expires at the start of `year`.
fn crl(ca: &TestCa, serials: &[u64], year: i32) -> String {
    let revoked = serials.iter().map(|serial| rcgen::RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: None,
        invalidity_date: None,
    });
    let list = rcgen::CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(year, 1, 1),
        crl_number: 1_u64.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    list.signed_by(&ca.issuer).unwrap().pem().unwrap()
}

#[test]
fn every_link_of_a_chain_needs_a_current_revocation_list() {
    let files = Files::new();
    let root = TestCa::new("root");
    let numbered = |name: &str, serial: u64, is_ca: bool| {
        let mut params = params(name);
        params.serial_number = Some(serial.into());
        params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
        params
    };
    let key = KeyPair::generate().unwrap();
    let issuing = numbered("issuing", 1, true);
    let pem = issuing.signed_by(&key, &root.issuer).unwrap().pem();
    let ca = TestCa { issuer: Issuer::new(issuing, key), pem };
    let broker = files.stores("broker", &root.issue("broker"), &[&root.pem]);
    // A CA certificate as the leaf needs the legacy validator.
    for is_legacy in [false, true] {
        let mut alice = ca.sign(&numbered("alice", 200, is_legacy));
        alice.certificate.push_str(&ca.pem);
        let alice = files.stores("alice", &alice, &[&root.pem]);
        for (of_root, of_ca, expected) in [
            (crl(&root, &[200], 3000), crl(&ca, &[1], 3000), "User:"),
            (crl(&root, &[], 3000), crl(&ca, &[200], 3000), "is revoked"),
            (crl(&root, &[1], 3000), crl(&ca, &[], 3000), "is revoked"),
            (crl(&root, &[], 3000), crl(&ca, &[], 2021), "has expired"),
            (crl(&root, &[], 3000), crl(&TestCa::new("issuing"), &[], 3000), "no revocation list"),
            (crl(&root, &[], 3000), String::new(), "no revocation list"),
            (String::new(), crl(&ca, &[], 3000), "no revocation list"),
        ] {
            let file = files.write("crl.pem", [of_root, of_ca].concat());
            let location = format!("barnabas.ssl.crl.location={}", file.display());
            let checks = ["ssl.client.auth=required", location.as_str()];
            let incoming = handshake(&server(&broker, &checks), &client(&alice, &[]), "localhost");
            let outgoing = handshake(&server(&alice, &[]), &client(&broker, &checks), "localhost");
            for result in [incoming, outgoing] {
                let (Ok(text) | Err(text)) = result;
                assert!(text.contains(expected), "{text}, expected {expected}");
            }
        }
    }
}

#[test]
fn jvm_options_set_the_truststore_and_restrict_algorithms() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let stores = files.stores("node", &ca.issue("node"), &[&ca.pem]);
    let truststore = files.write("jvm.pem", &ca.pem);
    let tls = |options: &str| {
        let options = format!("-Djavax.net.ssl.trustStore={} {options}", truststore.display());
        let environment = vec![("KAFKA_OPTS".to_owned(), options)];
        let overrides = vec![stores[0].clone(), "ssl.client.auth=required".to_owned()];
        let loaded = BrokerConfig::load(&Sources { overrides, environment, file: None });
        loaded.unwrap().config.tls("SSL").unwrap()
    };
    let connect = |server: &str, client: &str| {
        let server = ServerTls::open(&tls(server)).unwrap();
        handshake(&server, &ClientTls::open(&tls(client)).unwrap(), "localhost")
    };
    let disabling = |name: &str| {
        let file = files.write(name, format!("jdk.tls.disabledAlgorithms={name}"));
        format!("-Djava.security.properties={}", file.display())
    };
    for [one, other] in [
        ["TLSv1.2", "TLSv1.3"].map(disabling),
        ["AES", "CHACHA20_POLY1305"].map(disabling),
        ["x25519", "secp384r1"].map(|group| format!("-Djdk.tls.namedGroups={group}")),
        ["128_GCM_SHA256", "256_GCM_SHA384"]
            .map(|suite| format!("-Djdk.tls.server.cipherSuites=TLS_AES_{suite}")),
    ] {
        assert_eq!(connect(&one, "").unwrap(), "User:CN=node");
        assert!(connect(&one, &other).is_err(), "{one}");
    }
}
