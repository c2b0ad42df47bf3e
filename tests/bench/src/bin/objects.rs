//! Measures whether the cost of an object, such as an ACL or a group, grows with the number of existing ones.
//!
//!     cargo run --release -p bench --bin objects [KIND]...
//!
//! `BARNABAS_BIN` selects another broker binary. For each kind, a new node grows to the usual number of objects, and then
//! to ten times that. Before it reaches each size, separate requests create half of the usual number, and their CPU time
//! is measured. So is that of a typical change at that size. The other objects are created in batches if the API has them.
//! The kernel reports CPU time in steps of 10 ms, so a difference of less than 100 us per request is noise.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints its results")]

use std::ops::Range;

use protocol_codec::StrBytes;
use protocol_codec::messages::{
    alter_client_quotas, alter_user_scram_credentials as scram, create_acls,
    create_delegation_token, delete_acls, delete_topics, incremental_alter_configs, offset_commit,
    renew_delegation_token, share_group_heartbeat,
};
use tests::barnabas::Node;
use tests::client::Client;
use tests::configs::{self, CLIENT_METRICS, GROUP, TOPIC};
use tests::coordinator::{
    GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE, eventually, retry_transient, wait_for_coordinator,
};
use tests::load::measure::{cpu_seconds, resident_mb};
use tests::member::Member;
use tests::registry::{Registry, avro_record};
use tests::secured::Secured;
use tests::topics::create_topic;
use tests::transactions::Producer;

const BATCH_OBJECTS: usize = 500;

/// The number of measured changes at each size. They concern the newest objects.
const CHANGES: usize = 200;

const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

const MEMBER_TIMEOUT_MS: &str = "3600000";

/// One kind of object. Each object is identified by its number.
struct Kind {
    name: &'static str,
    usual: usize,
    create: fn(&mut Session, Range<usize>),
    change: Change,
}

/// A description, and the function that sends the request.
type Change = (&'static str, fn(&mut Session, usize));

struct Session {
    client: Client,
    registry: Option<Registry>,
    /// The request that renews each token.
    renewals: Vec<renew_delegation_token::Request>,
}

const NEW_TOPIC: Change = ("create a topic", |it, number| topics(it, number..number + 1));
const NEW_ACL: Change = ("create an ACL", |it, number| acls(it, number..number + 1));

const KINDS: [Kind; 15] = [
    Kind { name: "acls", usual: 2_000, create: acls, change: ("delete", delete_acl) },
    Kind { name: "users", usual: 2_000, create: users, change: ("delete", delete_user) },
    Kind {
        name: "quotas",
        usual: 2_000,
        create: |it, numbers| quotas(it, numbers, false, false),
        change: ("delete", |it, number| quotas(it, number..number + 1, false, true)),
    },
    Kind {
        name: "ip-quotas",
        usual: 1_000,
        create: |it, numbers| quotas(it, numbers, true, false),
        change: ("delete", |it, number| quotas(it, number..number + 1, true, true)),
    },
    Kind { name: "tokens", usual: 500, create: tokens, change: ("renew", renew_token) },
    Kind { name: "topics", usual: 300, create: topics, change: ("delete", delete_topic) },
    Kind {
        name: "topic-configs",
        usual: 300,
        create: configured_topics,
        change: ("set min.insync.replicas", |it, number| {
            configs::set(&mut it.client, (TOPIC, &name(number)), &[("min.insync.replicas", "1")]);
        }),
    },
    Kind {
        name: "group-configs",
        usual: 2_000,
        create: |it, numbers| set_configs(it, numbers, GROUP, SESSION_TIMEOUT),
        change: ("delete", |it, number| {
            configs::delete(&mut it.client, (GROUP, &name(number)), SESSION_TIMEOUT);
        }),
    },
    Kind {
        name: "subscriptions",
        usual: 500,
        create: |it, numbers| set_configs(it, numbers, CLIENT_METRICS, "interval.ms"),
        change: ("delete", |it, number| {
            configs::delete(&mut it.client, (CLIENT_METRICS, &name(number)), "interval.ms");
        }),
    },
    Kind { name: "groups", usual: 1_000, create: groups, change: NEW_TOPIC },
    Kind { name: "live-groups", usual: 500, create: live_groups, change: NEW_ACL },
    Kind { name: "live-groups-topics", usual: 500, create: live_groups, change: NEW_TOPIC },
    Kind {
        name: "share-groups",
        usual: 500,
        create: share_groups,
        change: ("create and delete a topic", |it, number| {
            topics(it, number..number + 1);
            delete_topic(it, number);
        }),
    },
    Kind { name: "transactional-ids", usual: 1_000, create: transactional_ids, change: NEW_TOPIC },
    Kind { name: "schemas", usual: 500, create: schemas, change: ("add a version", add_version) },
];

fn main() {
    let names = KINDS.map(|kind| kind.name);
    let selected: Vec<String> = std::env::args().skip(1).collect();
    for name in &selected {
        assert!(names.contains(&name.as_str()), "{name} is not a kind; use one of {names:?}");
    }
    println!("| Kind | Objects | CPU per object (us) | RSS (MB) | Change | CPU per change (us) |");
    println!("|---|---|---|---|---|---|");
    for kind in &KINDS {
        if selected.is_empty() || selected.iter().any(|name| name == kind.name) {
            measure(kind);
        }
    }
}

fn measure(kind: &Kind) {
    let secured = Secured::new("SASL_PLAINTEXT")
        .with_authorizer()
        .with("delegation.token.secret.key", "secret")
        // The members send no further heartbeats, and must not expire during the measurement.
        .with("group.consumer.session.timeout.ms", MEMBER_TIMEOUT_MS)
        .with("group.consumer.max.session.timeout.ms", MEMBER_TIMEOUT_MS)
        .with("group.share.session.timeout.ms", MEMBER_TIMEOUT_MS)
        .with("group.share.max.session.timeout.ms", MEMBER_TIMEOUT_MS);
    let has_registry = kind.name == "schemas";
    let mut node = if has_registry { Node::new() } else { secured.node() };
    let registry = has_registry.then(|| Registry::on(&mut node));
    let mut broker = node.start();
    let pid = broker.process().pid();
    let client = if has_registry {
        Client::connect(&broker.bootstrap())
    } else {
        Client::connect_as(&secured.admin(), &broker.bootstrap())
    };
    let session = &mut Session { client, registry, renewals: Vec::new() };
    let _ = create_topic(&mut session.client, "orders", 1, &[]);
    let (change_name, change) = kind.change;
    let mut count = 0;
    for size in [kind.usual, 10 * kind.usual] {
        let measured = size - kind.usual / 2..size;
        for start in (count..measured.start).step_by(BATCH_OBJECTS) {
            (kind.create)(session, start..measured.start.min(start + BATCH_OBJECTS));
        }
        let object_us = microseconds_each(pid, measured, |n| (kind.create)(session, n..n + 1));
        let memory_mb = resident_mb(pid);
        let change_us = microseconds_each(pid, size - CHANGES..size, |n| change(session, n));
        let name = kind.name;
        println!(
            "| {name} | {size} | {object_us:.0} | {memory_mb:.1} | {change_name} | {change_us:.0} |"
        );
        count = size;
    }
    broker.kill();
}

/// Returns the broker's CPU time per call of `send`.
fn microseconds_each(pid: u32, numbers: Range<usize>, send: impl FnMut(usize)) -> f64 {
    let count = numbers.len();
    let before = cpu_seconds(pid);
    numbers.for_each(send);
    (cpu_seconds(pid) - before) * 1e6 / count as f64
}

fn name(number: usize) -> StrBytes {
    format!("object-{number}").as_str().into()
}

/// Returns an ACL that lets one of 500 users read its own topic.
fn acl(number: usize) -> create_acls::AclCreation {
    create_acls::AclCreation {
        resource_type: 2,
        resource_name: name(number),
        resource_pattern_type: 3,
        principal: format!("User:{}", number % 500).as_str().into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    }
}

fn acls(session: &mut Session, numbers: Range<usize>) {
    let request = create_acls::Request { creations: numbers.map(acl).collect() };
    let response = session.client.call(3, &request);
    assert!(response.results.iter().all(|it| it.error_code == 0), "{response:?}");
}

fn delete_acl(session: &mut Session, number: usize) {
    let acl = acl(number);
    let filter = delete_acls::DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name),
        pattern_type_filter: acl.resource_pattern_type,
        principal_filter: Some(acl.principal),
        host_filter: Some(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
    };
    let response = session.client.call(3, &delete_acls::Request { filters: vec![filter] });
    assert_eq!(response.filter_results[0].matching_acls.len(), 1, "{response:?}");
}

fn users(session: &mut Session, numbers: Range<usize>) {
    let upsertion = |number| scram::ScramCredentialUpsertion {
        name: name(number),
        mechanism: 1,
        iterations: 4096,
        salt: vec![1_u8; 24].into(),
        salted_password: vec![2_u8; 32].into(),
    };
    let upsertions = numbers.map(upsertion).collect();
    alter_users(session, &scram::Request { deletions: Vec::new(), upsertions });
}

fn delete_user(session: &mut Session, number: usize) {
    let deletions = vec![scram::ScramCredentialDeletion { name: name(number), mechanism: 1 }];
    alter_users(session, &scram::Request { deletions, upsertions: Vec::new() });
}

fn alter_users(session: &mut Session, request: &scram::Request) {
    let response = session.client.call(0, request);
    assert!(response.results.iter().all(|it| it.error_code == 0), "{response:?}");
}

/// Sets or removes the quotas of users or of IP addresses.
fn quotas(session: &mut Session, numbers: Range<usize>, is_ip: bool, remove: bool) {
    let entry = |number: usize| {
        let (entity_type, name, key) = if is_ip {
            let address = format!("127.1.{}.{}", number / 256, number % 256);
            ("ip", address.as_str().into(), "connection_creation_rate")
        } else {
            ("user", name(number), "producer_byte_rate")
        };
        let entity_type = entity_type.into();
        alter_client_quotas::RequestEntryData {
            entity: vec![alter_client_quotas::EntityData { entity_type, entity_name: Some(name) }],
            ops: vec![alter_client_quotas::OpData { key: key.into(), value: 1e6, remove }],
        }
    };
    let entries = numbers.map(entry).collect();
    let request = alter_client_quotas::Request { entries, validate_only: false };
    let response = session.client.call(1, &request);
    assert!(response.entries.iter().all(|it| it.error_code == 0), "{response:?}");
}

fn tokens(session: &mut Session, numbers: Range<usize>) {
    let request = create_delegation_token::Request {
        owner_principal_type: None,
        owner_principal_name: None,
        renewers: Vec::new(),
        max_lifetime_ms: -1,
    };
    for _ in numbers {
        let response = session.client.call(3, &request);
        assert_eq!(response.error_code, 0);
        let renewal = renew_delegation_token::Request { hmac: response.hmac, renew_period_ms: -1 };
        session.renewals.push(renewal);
    }
}

fn renew_token(session: &mut Session, number: usize) {
    assert_eq!(session.client.call(2, &session.renewals[number]).error_code, 0);
}

fn topics(session: &mut Session, numbers: Range<usize>) {
    numbers.for_each(|number| _ = create_topic(&mut session.client, &name(number), 1, &[]));
}

fn configured_topics(session: &mut Session, numbers: Range<usize>) {
    let configs = [("retention.ms", "86400000"), ("max.message.bytes", "2000000")];
    numbers.for_each(|number| _ = create_topic(&mut session.client, &name(number), 1, &configs));
}

fn delete_topic(session: &mut Session, number: usize) {
    let topic_names = vec![name(number)];
    let request = delete_topics::Request { topic_names, timeout_ms: 30_000, topics: Vec::new() };
    let response = session.client.call(5, &request);
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// Sets a duration of 50 s for each resource.
fn set_configs(session: &mut Session, numbers: Range<usize>, resource_type: i8, key: &str) {
    let resource = |number| incremental_alter_configs::AlterConfigsResource {
        resource_type,
        resource_name: name(number),
        configs: vec![incremental_alter_configs::AlterableConfig {
            name: key.into(),
            config_operation: 0,
            value: Some("50000".into()),
        }],
    };
    let resources = numbers.map(resource).collect();
    let request = incremental_alter_configs::Request { resources, validate_only: false };
    let response = session.client.call(1, &request);
    assert!(response.responses.iter().all(|it| it.error_code == 0), "{response:?}");
}

/// Creates the coordinator's topic before the first object, which is not measured.
fn start_coordinator(session: &mut Session, numbers: &Range<usize>, key_type: i8) {
    if numbers.start == 0 {
        wait_for_coordinator(&mut session.client, key_type, "first");
    }
}

/// Creates groups that have one committed offset and no members.
fn groups(session: &mut Session, numbers: Range<usize>) {
    start_coordinator(session, &numbers, GROUP_KEY_TYPE);
    for number in numbers {
        let topics = vec![offset_commit::OffsetCommitRequestTopic {
            name: "orders".into(),
            partitions: vec![offset_commit::OffsetCommitRequestPartition::default()],
            ..Default::default()
        }];
        let request =
            offset_commit::Request { group_id: name(number), topics, ..Default::default() };
        let commit = || session.client.call(8, &request).topics[0].partitions[0].error_code;
        assert_eq!(retry_transient(commit), 0);
    }
}

/// Creates KIP-848 groups with one member, which stays for its session timeout.
fn live_groups(session: &mut Session, numbers: Range<usize>) {
    start_coordinator(session, &numbers, GROUP_KEY_TYPE);
    for number in numbers {
        let request = Member::new(&name(number), "member", "orders").request();
        assert_eq!(retry_transient(|| session.client.call(1, &request).error_code), 0);
    }
}

/// Creates share groups with one member and one initialized share partition.
fn share_groups(session: &mut Session, numbers: Range<usize>) {
    start_coordinator(session, &numbers, GROUP_KEY_TYPE);
    for number in numbers {
        let request = share_group_heartbeat::Request {
            group_id: name(number),
            member_id: "member".into(),
            subscribed_topic_names: Some(vec!["orders".into()]),
            ..Default::default()
        };
        assert_eq!(retry_transient(|| session.client.call(1, &request).error_code), 0);
    }
}

fn transactional_ids(session: &mut Session, numbers: Range<usize>) {
    start_coordinator(session, &numbers, TRANSACTION_KEY_TYPE);
    for number in numbers {
        let producer = Producer::uninitialized(&name(number));
        eventually(|| producer.init(&mut session.client, 4).ok()).expect("a producer ID");
    }
}

fn schemas(session: &mut Session, numbers: Range<usize>) {
    numbers.for_each(|number| register(session, number, "first"));
}

fn add_version(session: &mut Session, number: usize) {
    register(session, number, "second");
}

fn register(session: &Session, number: usize, field: &str) {
    let registry = session.registry.as_ref().expect("the node has a registry");
    let _ = registry.register(&name(number), &avro_record(&format!("{field}_{number}")));
}
