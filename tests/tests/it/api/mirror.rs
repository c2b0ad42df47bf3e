//! Mirror, the API behind `barnabas mirror`. The `mirror` module covers its effects.

use protocol_codec::ErrorCode;
use protocol_codec::messages::create_acls::{self, AclCreation};
use protocol_codec::messages::mirror::Request;
use serde_json::json;
use tests::client::Client;
use tests::secured::Secured;

#[test]
fn each_request_needs_its_cluster_permission() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let node = secured.node();
    let broker = node.start();
    let connect = |user| Client::connect_as(&secured.access(user), &broker.bootstrap());
    let [mut admin, mut alice] = ["admin", "alice"].map(connect);
    let alter = 7;
    let describe = 8;
    let cluster_action = 9;
    let requests = [
        (describe, json!({"describe": {}})),
        (describe, json!({"cutovers": {"source_cluster_id": "other"}})),
        (describe, json!({"compare_group": {"mirror": "m", "group": "g"}})),
        (alter, json!({"check": {"mirror": "m", "settings": {}}})),
        (alter, json!({"create": {"mirror": "m", "settings": {}}})),
        (describe, json!({"assess": {"mirror": "m", "goal": {"caught_up": {"max_lag": 0}}}})),
        (alter, json!({"alter": {"mirror": "m", "version": 0, "settings": {}}})),
        (alter, json!({"delete": {"mirror": "m", "dry_run": true}})),
        (alter, json!({"promote": {"mirror": "m", "topics": {}, "options": {}, "dry_run": true}})),
        (alter, json!({"failover": {"mirror": "m", "topics": {}, "dry_run": true}})),
        (alter, json!({"unfence": {"mirror": "m", "topics": {}}})),
        (alter, json!({"cancel": {"mirror": "m", "topics": {}}})),
        (alter, json!({"resync": {"mirror": "m", "topics": {}, "dry_run": true}})),
        (alter, json!({"describe_transfer": {"mirror": "m", "topics": {}, "direction": "return"}})),
        (
            alter,
            json!({"compare_offsets": {"mirror": "m", "group": "g", "is_share_group": false, "topic": "t", "offsets": []}}),
        ),
        (alter, json!({"advance_transfer": {"mirror": "m", "steps": []}})),
        (cluster_action, json!({"peer": {"commit_offsets": []}})),
    ];
    let mut granted = Vec::new();
    for next in [None, Some(describe), Some(alter), Some(cluster_action)] {
        if let Some(operation) = next {
            let acl = AclCreation {
                resource_type: 4,
                resource_name: "kafka-cluster".into(),
                principal: "User:alice".into(),
                host: "*".into(),
                operation,
                permission_type: 3,
                ..Default::default()
            };
            let created = admin.call(3, &create_acls::Request { creations: vec![acl] });
            assert_eq!(created.results[0].error_code, 0);
            granted.push(operation);
        }
        for (needed, body) in &requests {
            let response = alice.call(0, &Request { body: body.to_string().into() });
            let is_allowed = response.error_code != ErrorCode::ClusterAuthorizationFailed.code();
            assert_eq!(is_allowed, granted.contains(needed), "{body} with {granted:?}");
        }
    }
}
