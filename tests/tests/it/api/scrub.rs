//! Scrub. `cluster/repair/bad_sectors.rs` covers the damage that a scrub finds.

use protocol_codec::ErrorCode;
use protocol_codec::messages::scrub::Request;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::secured::Secured;

#[test]
fn only_an_authorized_client_starts_a_scrub() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let node = secured.node();
    let broker = node.start();
    let connect = |user| Client::connect_as(&secured.access(user), &broker.bootstrap());
    let [mut admin, mut alice] = ["admin", "alice"].map(connect);
    let denied = alice.call(0, &Request { start: true });
    assert_eq!(denied.error_code, ErrorCode::ClusterAuthorizationFailed.code());
    assert!(!admin.call(0, &Request { start: false }).is_running);
    assert_eq!(admin.call(0, &Request { start: true }).error_code, 0);
    wait_until("the scrub has finished", || {
        (!admin.call(0, &Request { start: false }).is_running).then_some(())
    });
}
