//! The caller identities and their ACLs.

use super::caller::OwnResources;
use super::rows::ApiRow;
use broker_data_plane::api::check::Action;
use broker_security::{CLUSTER_NAME, ResourceType};
use protocol_codec::messages::{
    create_acls, create_topics, describe_groups, describe_transactions, init_producer_id,
};
use protocol_codec::{StrBytes, Uuid};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use tests::client::Client;
use tests::coordinator::{
    GROUP_KEY_TYPE, SHARE_KEY_TYPE, TRANSACTION_KEY_TYPE, retry_transient, wait_for_coordinator,
};
use tests::transactions::Producer;

const ALL: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

/// The resource types for which an anonymous user can have permissions.
const KINDS: [ResourceType; 4] = [
    ResourceType::Topic,
    ResourceType::Group,
    ResourceType::Cluster,
    ResourceType::TransactionalId,
];

/// The permissions of one identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rights {
    None,
    All,
    /// Only this permission, for all resources of its type.
    Only(Action),
    /// Only this permission, for the caller's own resource.
    OnlyTo(Action),
    /// Only this permission, for a prefix of the caller's own resource.
    OnlyPrefixed(Action),
    AllBut(Action),
}

#[derive(Debug)]
pub(super) struct CallerIdentity {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
    pub(super) rights: Rights,
    pub(super) own: OwnResources,
    /// The address of an OAuth listener, if the caller has its permissions as a member of the group `name`.
    pub(super) oauth: Option<String>,
}

impl CallerIdentity {
    pub(super) fn connect(&self, bootstrap: &str) -> Client {
        let mut client =
            Client::connect_from(self.address, self.oauth.as_deref().unwrap_or(bootstrap));
        if self.oauth.is_some() {
            crate::security::oauth::groups::log_in(&mut client, &["other", self.name.as_str()]);
        }
        client
    }
}

impl Rights {
    /// Returns whether to test an API with these permissions. An unrelated permission is tested too, because it must
    /// not grant access.
    pub(super) fn matter_to(&self, row: &ApiRow) -> bool {
        match self {
            Self::None | Self::All | Self::Only(_) => true,
            Self::OnlyTo(permission)
            | Self::OnlyPrefixed(permission)
            | Self::AllBut(permission) => row.permissions.contains(permission),
        }
    }
}

/// Returns one identity for each combination of permissions to test.
pub(super) fn all_identities(rows: &[ApiRow], oauth: Option<&str>) -> Vec<CallerIdentity> {
    let permissions: BTreeSet<Action> =
        rows.iter().flat_map(|row| row.permissions.iter().copied()).collect();
    let mut rights = vec![Rights::None, Rights::All];
    for permission in permissions {
        rights.push(Rights::Only(permission));
        rights.push(Rights::AllBut(permission));
        if permission.1 != ResourceType::Cluster {
            rights.push(Rights::OnlyTo(permission));
            rights.push(Rights::OnlyPrefixed(permission));
        }
    }
    let identity = |(number, rights): (u8, Rights)| {
        let name = name(&rights);
        CallerIdentity {
            own: OwnResources::of(&name),
            name,
            address: Ipv4Addr::new(127, 0, 1, number),
            rights,
            oauth: oauth.map(str::to_owned),
        }
    };
    (1..).zip(rights).map(identity).collect()
}

fn name(rights: &Rights) -> String {
    let build =
        |prefix: &str, (operation, kind): &Action| format!("{prefix}-{operation:?}-{kind:?}");
    match rights {
        Rights::None => "nothing".to_owned(),
        Rights::All => "everything".to_owned(),
        Rights::Only(permission) => build("only", permission),
        Rights::OnlyTo(permission) => build("only-own", permission),
        Rights::OnlyPrefixed(permission) => build("only-below", permission),
        Rights::AllBut(permission) => build("all-but", permission),
    }
}

/// Creates the ACLs and topics of all identities.
pub(super) fn prepare(bootstrap: &str, identities: &mut [CallerIdentity]) {
    let mut operator = lock_down(bootstrap);
    create(&mut operator, identities.iter().flat_map(rules).collect());
    let topic = |identity: &CallerIdentity| create_topics::CreatableTopic {
        name: identity.own.topic.clone(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let topics = identities.iter().map(topic).collect();
    let created = operator.call(7, &create_topics::Request { topics, ..Default::default() });
    let init = init_producer_id::Request { transactional_id: None, ..Default::default() };
    let _ = retry_transient(|| operator.call(4, &init).error_code);
    // Otherwise the first caller would create the state topic, and later responses would depend on timing.
    wait_for_coordinator(&mut operator, SHARE_KEY_TYPE, &format!("any:{}:0", Uuid::ONE));
    for identity in &*identities {
        wait_for_coordinator(&mut operator, GROUP_KEY_TYPE, &identity.own.group);
        wait_for_coordinator(&mut operator, TRANSACTION_KEY_TYPE, &identity.own.transactional_id);
        let group = describe_groups::Request {
            groups: vec![identity.own.group.clone()],
            ..Default::default()
        };
        let _ = retry_transient(|| operator.call(5, &group).groups[0].error_code);
        let id = describe_transactions::Request {
            transactional_ids: vec![identity.own.transactional_id.clone()],
        };
        let _ = retry_transient(|| operator.call(0, &id).transaction_states[0].error_code);
        let open = Producer::start(&mut operator, &identity.own.open_transactional_id);
        assert_eq!(
            retry_transient(|| open.add_partition(&mut operator, 3, &identity.own.topic)),
            0
        );
    }
    for topic in created.topics {
        assert_eq!(topic.error_code, 0, "{topic:?}");
        let identity = identities.iter_mut().find(|identity| identity.own.topic == topic.name);
        identity.expect("a requested topic").own.topic_id = topic.topic_id;
    }
}

/// Creates the first ACLs, which end the default access and allow only the operator's address.
pub(super) fn lock_down(bootstrap: &str) -> Client {
    let mut operator = Client::connect(bootstrap);
    create(&mut operator, all_of("127.0.0.1"));
    operator
}

fn create(operator: &mut Client, creations: Vec<create_acls::AclCreation>) {
    let created = operator.call(3, &create_acls::Request { creations });
    assert!(created.results.iter().all(|result| result.error_code == 0), "{created:?}");
}

fn rules(identity: &CallerIdentity) -> Vec<create_acls::AclCreation> {
    let host = identity.address.to_string();
    let rule = |(operation, kind): &Action, permission, (pattern, name): (i8, &str)| {
        rule(&host, (kind.code(), name, pattern), operation.code(), permission)
    };
    let mut acls = match &identity.rights {
        Rights::None => Vec::new(),
        Rights::All => all_of(&host),
        Rights::Only(permission) => vec![rule(permission, ALLOW, (LITERAL, whole(permission.1)))],
        Rights::OnlyTo(permission) => {
            vec![rule(permission, ALLOW, (LITERAL, own(identity, permission)))]
        }
        Rights::OnlyPrefixed(permission) => {
            let name = own(identity, permission);
            vec![rule(permission, ALLOW, (PREFIXED, &name[..name.len() - 1]))]
        }
        Rights::AllBut(permission) => {
            let mut rules = all_of(&host);
            rules.push(rule(permission, DENY, (LITERAL, whole(permission.1))));
            rules
        }
    };
    if identity.oauth.is_some() {
        for acl in &mut acls {
            acl.principal = format!("Group:{}", identity.name).into();
            acl.host = "*".into();
        }
    }
    acls
}

fn own<'a>(identity: &'a CallerIdentity, (_, kind): &Action) -> &'a str {
    match kind {
        ResourceType::Topic => &identity.own.topic,
        ResourceType::Group => &identity.own.group,
        _ => &identity.own.transactional_id,
    }
}

fn whole(kind: ResourceType) -> &'static str {
    if kind == ResourceType::Cluster { CLUSTER_NAME } else { "*" }
}

fn all_of(host: &str) -> Vec<create_acls::AclCreation> {
    let build = |kind: ResourceType| rule(host, (kind.code(), whole(kind), LITERAL), ALL, ALLOW);
    KINDS.into_iter().map(build).collect()
}

fn rule(
    host: &str,
    (resource_type, name, resource_pattern_type): (i8, &str, i8),
    operation: i8,
    permission_type: i8,
) -> create_acls::AclCreation {
    create_acls::AclCreation {
        resource_type,
        resource_name: StrBytes::from(name),
        resource_pattern_type,
        principal: "User:ANONYMOUS".into(),
        host: host.into(),
        operation,
        permission_type,
    }
}
