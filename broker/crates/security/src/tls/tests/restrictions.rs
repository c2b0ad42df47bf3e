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
    let (files, root) = (Files::new(), TestCa::new("root"));
    let numbered = |name: &str, serial: u64, is_ca: bool| {
        let mut params = params(name);
        params.serial_number = Some(serial.into());
        params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
        params
    };
    let (key, issuing) = (KeyPair::generate().unwrap(), numbered("issuing", 1, true));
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
