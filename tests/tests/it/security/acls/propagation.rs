//! An ACL change is in effect on every broker by the time its response arrives.

use protocol_codec::messages::create_acls::{self, AclCreation};
use protocol_codec::messages::delete_acls::{self, DeleteAclsFilter};
use protocol_codec::messages::describe_acls;
use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::environment::rounds;
use tests::secured::AUTHORIZER;

/// All connections are anonymous, so that user is a super user. The nodes need this to form the cluster.
const SETTINGS: &[(&str, &str)] =
    &[("authorizer.class.name", AUTHORIZER), ("super.users", "User:ANONYMOUS")];

const TOPIC: &str = "letters";
const DENY: i8 = 2;
const DESCRIBE: i8 = 8;
const ANY: i8 = 1;

#[test]
fn acl_change_reaches_all_brokers_before_the_response() {
    let cluster = Cluster::start(SETTINGS);
    let mut clients = NODES.map(|id| Client::connect(&cluster.bootstrap_of(id)));
    for round in 0..rounds(30, 1000) {
        let admin = &mut clients[round % NODES.len()];
        let denial = AclCreation {
            resource_type: 2,
            resource_name: TOPIC.into(),
            resource_pattern_type: 3,
            principal: "User:ANONYMOUS".into(),
            host: "*".into(),
            operation: DESCRIBE,
            permission_type: DENY,
        };
        let created = admin.call(3, &create_acls::Request { creations: vec![denial] });
        assert_eq!(created.results[0].error_code, 0, "{created:?}");
        assert_eq!(clients.each_mut().map(entries), [1; 3], "round {round}");

        let filter = DeleteAclsFilter {
            resource_type_filter: 2,
            resource_name_filter: Some(TOPIC.into()),
            principal_filter: None,
            host_filter: None,
            operation: DESCRIBE,
            permission_type: DENY,
            ..Default::default()
        };
        let admin = &mut clients[(round + 1) % NODES.len()];
        let deleted = admin.call(3, &delete_acls::Request { filters: vec![filter] });
        assert_eq!(deleted.filter_results[0].matching_acls.len(), 1, "{deleted:?}");
        assert_eq!(clients.each_mut().map(entries), [0; 3], "round {round}");
    }
}

/// Returns the number of resources with ACLs. A broker enforces an ACL before it lists it.
fn entries(client: &mut Client) -> usize {
    let request = describe_acls::Request {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    client.call(3, &request).resources.len()
}
