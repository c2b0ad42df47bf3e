//! Property tests that compare the ACL index with a naive implementation.

use std::net::IpAddr;
use std::time::Instant;

use broker_config::SecurityProtocol;
use controller::acl::{ALL_OPERATIONS, ALLOW, AclBinding, HostPattern, LITERAL, PREFIXED};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use protocol_codec::ApiKey;

use super::*;
use crate::context::{ConnectionInfo, ListenerInfo, ListenerKind};

const OPERATIONS: [Operation; 7] = [
    Operation::Read,
    Operation::Write,
    Operation::Alter,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];

/// Names that are prefixes of each other or diverge, also within a multi-byte character.
const NAMES: [&str; 10] = ["a", "ab", "abc", "abd", "ac", "b", "ä", "äß", "äà", "*"];

const PRINCIPALS: [&str; 4] = ["User:alice", "User:bob", "User:*", "Role:alice"];

fn acl() -> impl Strategy<Value = AclBinding> {
    let resource = (select(&[2_i8, 3][..]), select(&NAMES[..]), select(&[LITERAL, PREFIXED][..]));
    let hosts = ["*", "10.0.0.1", "10.0.0.0/30", "::1"];
    let subject = (select(&PRINCIPALS[..]), select(hosts.to_vec()));
    let operations = OPERATIONS.map(Operation::code).into_iter().chain([ALL_OPERATIONS]);
    let permission = (select(operations.collect::<Vec<_>>()), select(&[2_i8, ALLOW, ALLOW][..]));
    (resource, subject, permission).prop_map(|(resource, subject, permission)| AclBinding {
        resource_type: resource.0,
        resource_name: resource.1.into(),
        pattern_type: resource.2,
        principal: subject.0.into(),
        host: subject.1.into(),
        operation: permission.0,
        permission_type: permission.1,
    })
}

/// Evaluates the ACLs one by one, as Kafka's documentation describes.
fn naive_decision(
    acls: &[AclBinding],
    client: Requester<'_>,
    operation: Operation,
    name: &str,
) -> Option<bool> {
    let of_name: Vec<&AclBinding> = acls
        .iter()
        .filter(|acl| acl.resource_type == ResourceType::Topic.code())
        .filter(|acl| match acl.pattern_type {
            PREFIXED => name.starts_with(&*acl.resource_name),
            _ => *acl.resource_name == *name || &*acl.resource_name == "*",
        })
        .collect();
    let principal = client.principal.to_string();
    let applies = |acl: &&&AclBinding| {
        let implied = match operation {
            Operation::Describe => vec![3, 4, 6, 7],
            Operation::DescribeConfigs => vec![11],
            _ => vec![],
        };
        (*acl.principal == *principal || &*acl.principal == "User:*")
            && HostPattern::new(&acl.host).contains(client.address)
            && (acl.operation == ALL_OPERATIONS
                || acl.operation == operation.code()
                || acl.permission_type == ALLOW && implied.contains(&acl.operation))
    };
    let mut applicable = of_name.iter().filter(applies).map(|acl| acl.permission_type == ALLOW);
    if of_name.is_empty() {
        None
    } else {
        Some(applicable.clone().any(|a| a) && applicable.all(|a| a))
    }
}

proptest! {
    /// The index is updated from a random earlier state, which must not affect the result.
    #[test]
    fn index_matches_naive_evaluation(
        before in vec(acl(), 0..12),
        acls in vec(acl(), 0..12),
        names in vec(select(&["a", "ab", "abcd", "abd", "ä", "äß", "äx", "*", "x"][..]), 4),
        address in select(&["10.0.0.1", "10.0.0.2", "10.0.0.9", "::1"][..]),
    ) {
        let [before, after] = [before, acls.clone()].map(|acls| acls.into_iter().collect::<AclsImage>());
        let index = AclIndex::default().updated(&AclsImage::default(), &before);
        let index = index.updated(&before, &after);
        let address: IpAddr = address.parse().unwrap();
        for principal in ["User:alice", "User:carol", "Role:alice"] {
            let principal = &Principal::parse(principal).unwrap();
            let client = Requester { principal, groups: &[], address };
            for name in &names {
                for operation in OPERATIONS {
                    let found = match index.find(client, operation, ResourceType::Topic, name) {
                        AclMatch::Acl(acl) => Some(acl.permission_type == ALLOW),
                        AclMatch::NoneAllows => Some(false),
                        AclMatch::NoAcl => None,
                    };
                    prop_assert_eq!(found, naive_decision(&acls, client, operation, name));
                }
            }
        }
        let empty = index.updated(&after, &AclsImage::default());
        prop_assert_eq!(format!("{empty:?}"), format!("{:?}", AclIndex::default()));
    }

    /// `allows_any` is true exactly if the operation is allowed on one of the test names.
    #[test]
    fn allows_any_matches_naive_evaluation(acls in vec(acl(), 0..8)) {
        let index = AclIndex::default().updated(&AclsImage::default(), &acls.iter().cloned().collect());
        let principal = &Principal::parse("User:alice").unwrap();
        let client = Requester { principal, groups: &[], address: "10.0.0.1".parse().unwrap() };
        let operation = Operation::Write;
        let allowed = index.allows_any(client, operation, ResourceType::Topic);
        // `name~` matches the prefix `name` but no longer pattern.
        let names = NAMES.iter().flat_map(|name| [(*name).to_owned(), format!("{name}~")]);
        let expected = names
            .chain(["~".to_owned()])
            .any(|name| naive_decision(&acls, client, operation, &name) == Some(true));
        prop_assert_eq!(allowed, expected, "{:?}", acls);
    }
}

fn request(principal: &str) -> RequestContext {
    let at = ListenerInfo {
        name: "PLAINTEXT".into(),
        kind: ListenerKind::Broker,
        protocol: SecurityProtocol::Plaintext,
    };
    let connection = ConnectionInfo::new(1, &at, "10.0.0.1:5".parse().unwrap());
    assert!(connection.authenticated_as(Principal::parse(principal).unwrap()));
    RequestContext {
        api_key: ApiKey::Fetch,
        api_version: 4,
        correlation_id: 0,
        client_id: None,
        connection: Arc::new(connection),
        received: Instant::now(),
        response_bytes_max: 0,
    }
}

#[test]
fn super_users_need_neither_acls_nor_metadata() {
    let super_users = [Principal::parse("User:admin").unwrap()].into();
    let exceptions = AuthorizerConfig { super_users, everyone_if_no_acl_found: true };
    let authorizer = StandardAuthorizer::new(exceptions);
    let decided = |principal: &str| {
        let request = request(principal);
        let read = Operation::Read;
        let decision = authorizer.authorize(&request, read, Resource::Topic("t"), Purpose::Act);
        (decision, authorizer.authorize_any(&request, read, ResourceType::Topic))
    };
    assert_eq!(decided("User:admin"), (Decision::Allowed, Decision::Allowed));
    assert_eq!(decided("User:alice"), (Decision::Denied, Decision::Denied));
    authorizer.on_metadata_update(&MetadataImage::default());
    assert_eq!(decided("User:alice"), (Decision::Allowed, Decision::Allowed));
}
