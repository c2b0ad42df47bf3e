//! The caller identities and their ACLs.

use super::caller::Own;
use super::rows::Row;
use broker_security::{CLUSTER_NAME, ResourceType};
use broker_server::api::check::Question;
use protocol_codec::messages::{
    create_acls, create_topics, describe_groups, describe_transactions, init_producer_id,
};
use protocol_codec::{StrBytes, Uuid};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use tests::client::Client;
use tests::coordinator::{OF_GROUP, OF_SHARE, OF_TRANSACTION, settled, wait_for_coordinator};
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
    Only(Question),
    /// Only this permission, for the caller's own resource.
    OnlyTo(Question),
    /// Only this permission, for a prefix of the caller's own resource.
    OnlyBelow(Question),
    AllBut(Question),
}

#[derive(Debug)]
pub(super) struct Who {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
    pub(super) rights: Rights,
    pub(super) own: Own,
}

impl Rights {
    /// Returns whether to test an API with these permissions. An unrelated permission is tested too, because it must
    /// not grant access.
    pub(super) fn matter_to(&self, row: &Row) -> bool {
        match self {
            Self::None | Self::All | Self::Only(_) => true,
            Self::OnlyTo(question) | Self::OnlyBelow(question) | Self::AllBut(question) => {
                row.questions.contains(question)
            }
        }
    }
}

/// Returns one identity for each combination of permissions to test.
pub(super) fn everybody(rows: &[Row]) -> Vec<Who> {
    let questions: BTreeSet<Question> =
        rows.iter().flat_map(|row| row.questions.iter().copied()).collect();
    let mut rights = vec![Rights::None, Rights::All];
    for question in questions {
        rights.push(Rights::Only(question));
        rights.push(Rights::AllBut(question));
        if question.1 != ResourceType::Cluster {
            rights.push(Rights::OnlyTo(question));
            rights.push(Rights::OnlyBelow(question));
        }
    }
    let who = |(number, rights): (u8, Rights)| {
        let name = name(&rights);
        Who { own: Own::of(&name), name, address: Ipv4Addr::new(127, 0, 1, number), rights }
    };
    (1..).zip(rights).map(who).collect()
}

fn name(rights: &Rights) -> String {
    let of = |how: &str, (operation, kind): &Question| format!("{how}-{operation:?}-{kind:?}");
    match rights {
        Rights::None => "nothing".to_owned(),
        Rights::All => "everything".to_owned(),
        Rights::Only(question) => of("only", question),
        Rights::OnlyTo(question) => of("only-own", question),
        Rights::OnlyBelow(question) => of("only-below", question),
        Rights::AllBut(question) => of("all-but", question),
    }
}

/// Creates the ACLs and topics of all identities.
pub(super) fn prepare(bootstrap: &str, everybody: &mut [Who]) {
    let mut operator = close(bootstrap);
    create(&mut operator, everybody.iter().flat_map(rules).collect());
    let topic = |who: &Who| create_topics::CreatableTopic {
        name: who.own.topic.clone(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let topics = everybody.iter().map(topic).collect();
    let created = operator.call(7, &create_topics::Request { topics, ..Default::default() });
    let init = init_producer_id::Request { transactional_id: None, ..Default::default() };
    let _ = settled(|| operator.call(4, &init).error_code);
    // Otherwise the first caller would create the state topic, and later responses would depend on timing.
    wait_for_coordinator(&mut operator, OF_SHARE, &format!("any:{}:0", Uuid::ONE));
    for who in &*everybody {
        wait_for_coordinator(&mut operator, OF_GROUP, &who.own.group);
        wait_for_coordinator(&mut operator, OF_TRANSACTION, &who.own.transactional_id);
        let group =
            describe_groups::Request { groups: vec![who.own.group.clone()], ..Default::default() };
        let _ = settled(|| operator.call(5, &group).groups[0].error_code);
        let id = describe_transactions::Request {
            transactional_ids: vec![who.own.transactional_id.clone()],
        };
        let _ = settled(|| operator.call(0, &id).transaction_states[0].error_code);
        let open = Producer::begin(&mut operator, &who.own.open_transactional_id);
        assert_eq!(settled(|| open.add_partition(&mut operator, 3, &who.own.topic)), 0);
    }
    for topic in created.topics {
        assert_eq!(topic.error_code, 0, "{topic:?}");
        let who = everybody.iter_mut().find(|who| who.own.topic == topic.name);
        who.expect("a requested topic").own.topic_id = topic.topic_id;
    }
}

/// Creates the first ACLs, which end the default access and allow only the operator's address.
pub(super) fn close(bootstrap: &str) -> Client {
    let mut operator = Client::connect(bootstrap);
    create(&mut operator, all_of("127.0.0.1"));
    operator
}

fn create(operator: &mut Client, creations: Vec<create_acls::AclCreation>) {
    let created = operator.call(3, &create_acls::Request { creations });
    assert!(created.results.iter().all(|result| result.error_code == 0), "{created:?}");
}

fn rules(who: &Who) -> Vec<create_acls::AclCreation> {
    let host = who.address.to_string();
    let rule = |(operation, kind): &Question, permission, (pattern, name): (i8, &str)| {
        rule(&host, (kind.code(), name, pattern), operation.code(), permission)
    };
    match &who.rights {
        Rights::None => Vec::new(),
        Rights::All => all_of(&host),
        Rights::Only(question) => vec![rule(question, ALLOW, (LITERAL, whole(question.1)))],
        Rights::OnlyTo(question) => vec![rule(question, ALLOW, (LITERAL, own(who, question)))],
        Rights::OnlyBelow(question) => {
            let name = own(who, question);
            vec![rule(question, ALLOW, (PREFIXED, &name[..name.len() - 1]))]
        }
        Rights::AllBut(question) => {
            let mut rules = all_of(&host);
            rules.push(rule(question, DENY, (LITERAL, whole(question.1))));
            rules
        }
    }
}

fn own<'a>(who: &'a Who, (_, kind): &Question) -> &'a str {
    match kind {
        ResourceType::Topic => &who.own.topic,
        ResourceType::Group => &who.own.group,
        _ => &who.own.transactional_id,
    }
}

fn whole(kind: ResourceType) -> &'static str {
    if kind == ResourceType::Cluster { CLUSTER_NAME } else { "*" }
}

fn all_of(host: &str) -> Vec<create_acls::AclCreation> {
    let of = |kind: ResourceType| rule(host, (kind.code(), whole(kind), LITERAL), ALL, ALLOW);
    KINDS.into_iter().map(of).collect()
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
