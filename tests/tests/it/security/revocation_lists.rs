//! Certificate revocation lists on a running broker.

use protocol_codec::messages::metadata;
use rcgen::CertificateParams;
use tests::client::call_once_as;
use tests::cluster::wait_until;
use tests::secured::Secured;

#[test]
fn certificate_is_revoked_while_the_broker_runs() {
    let secured = Secured::new("SSL");
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.serial_number = Some(7_u64.into());
    let _ = secured.authority().issue_with("alice", &params);
    let list = secured.authority().revoke(&[]).display().to_string();
    let node = secured.node().with("barnabas.ssl.crl.location", &list);
    let mut broker = node.start();
    let address = broker.bootstrap();
    let request = metadata::Request::default();
    let connects =
        |user: &str| call_once_as(Some(&secured.access(user)), &address, 12, &request).is_some();
    wait_until("alice connects", || connects("alice").then_some(()));

    secured.authority().revoke(&[7]);
    // The controller listener reloads the same file first.
    let _ = broker.process().wait_for_line("keys and certificates listener=SSL");
    assert!(!connects("alice"));
    wait_until("bob connects", || connects("bob").then_some(()));
}
