//! Requests for ACLs, users and quotas.

use super::super::caller::{Caller, OwnResources};
use protocol_codec::messages::{
    alter_client_quotas, alter_user_scram_credentials, create_acls, create_delegation_token,
    delete_acls, describe_acls, describe_client_quotas, describe_delegation_token,
    describe_user_scram_credentials, expire_delegation_token, renew_delegation_token,
    sasl_authenticate, sasl_handshake,
};

/// The wildcard code in an ACL filter.
const ANY: i8 = 1;

const TOPIC: i8 = 2;

pub(super) fn acls(caller: &mut Caller<'_>, api: &str, version: i16, own: &OwnResources) -> bool {
    match api {
        "DescribeAcls" => caller.call(
            version,
            &describe_acls::Request {
                resource_type_filter: ANY,
                pattern_type_filter: ANY,
                principal_filter: Some("User:matrix".into()),
                operation: ANY,
                permission_type: ANY,
                ..Default::default()
            },
        ),
        "CreateAcls" => {
            let acl = create_acls::AclCreation {
                resource_type: TOPIC,
                resource_name: own.topic.clone(),
                principal: "User:matrix".into(),
                host: "*".into(),
                operation: 3,
                permission_type: 3,
                ..Default::default()
            };
            caller.call(version, &create_acls::Request { creations: vec![acl] });
        }
        "DeleteAcls" => {
            let filter = delete_acls::DeleteAclsFilter {
                resource_type_filter: ANY,
                pattern_type_filter: ANY,
                principal_filter: Some("User:matrix".into()),
                operation: ANY,
                permission_type: ANY,
                ..Default::default()
            };
            caller.call(version, &delete_acls::Request { filters: vec![filter] });
        }
        _ => return false,
    }
    true
}

pub(super) fn users(caller: &mut Caller<'_>, api: &str, version: i16, _: &OwnResources) -> bool {
    match api {
        // These always fail on a listener without SASL.
        "SaslHandshake" => {
            caller.call(version, &sasl_handshake::Request { mechanism: "PLAIN".into() });
        }
        "SaslAuthenticate" => caller.call(version, &sasl_authenticate::Request::default()),
        "CreateDelegationToken" => {
            caller.call(version, &create_delegation_token::Request::default());
        }
        "RenewDelegationToken" => caller.call(version, &renew_delegation_token::Request::default()),
        "ExpireDelegationToken" => {
            caller.call(version, &expire_delegation_token::Request::default());
        }
        "DescribeDelegationToken" => {
            caller.call(version, &describe_delegation_token::Request::default());
        }
        "DescribeUserScramCredentials" => {
            let user = describe_user_scram_credentials::UserName { name: "nobody".into() };
            let users = Some(vec![user]);
            caller.call(version, &describe_user_scram_credentials::Request { users });
        }
        "AlterUserScramCredentials" => {
            let deletion = alter_user_scram_credentials::ScramCredentialDeletion {
                name: "nobody".into(),
                mechanism: 1,
            };
            let deletions = vec![deletion];
            let upsertions = Vec::new();
            caller.call(version, &alter_user_scram_credentials::Request { deletions, upsertions });
        }
        _ => return false,
    }
    true
}

pub(super) fn quotas(caller: &mut Caller<'_>, api: &str, version: i16, _: &OwnResources) -> bool {
    match api {
        "DescribeClientQuotas" => {
            caller.call(version, &describe_client_quotas::Request::default());
        }
        "AlterClientQuotas" => {
            let entity = alter_client_quotas::EntityData {
                entity_type: "user".into(),
                entity_name: Some("matrix".into()),
            };
            let op = alter_client_quotas::OpData {
                key: "producer_byte_rate".into(),
                value: 1000.0,
                remove: false,
            };
            let entry =
                alter_client_quotas::RequestEntryData { entity: vec![entity], ops: vec![op] };
            let entries = vec![entry];
            caller.call(version, &alter_client_quotas::Request { entries, validate_only: true });
        }
        _ => return false,
    }
    true
}
