//! The authorization matrix: every API is called with all permissions, none, exactly one, and all but one. Barnabas
//! must deny whatever Apache Kafka denies, and must reveal no more.
//!
//! Callers are identified by IP address, so the ACLs are for `User:ANONYMOUS` at a host and no authentication is
//! needed. The relevant permissions come from [`broker_data_plane::api::APIS`], so new APIs are covered automatically.

mod caller;
mod facts;
mod requests;
mod rows;
mod rules;

use self::caller::{Caller, Observation};
use self::rows::ApiRow;
use self::rules::{Rights, all_identities};
use crate::differential::{ACL_CONFIGS, assert_matches_kafka, assert_same};
use protocol_codec::ErrorCode;
use protocol_codec::messages::share_group_heartbeat::{self, BarnabasPartition};
use protocol_codec::messages::{quorum_command, quorum_fetch, quorum_hello, quorum_messages};
use std::collections::BTreeSet;
use tests::barnabas::Node;
use tests::client::Client;
use tests::environment::rounds;
use tests::kafka::Kafka;
use tests::ports::free_port;

const SHOWN: usize = 30;

/// All responses to one caller for one API version.
#[derive(Debug)]
struct ApiResults {
    caller: String,
    rights: Rights,
    api: &'static str,
    version: i16,
    responses: Vec<Observation>,
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for 127.0.0.0/8")]
fn authorization_matches_kafka_for_every_api() {
    let rows = rows::read();
    let node = ACL_CONFIGS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let broker = node.start();
    let ours = run_matrix(&broker.bootstrap(), &rows, None);
    broker.stop();
    let count: usize = ours.iter().map(|results| results.responses.len()).sum();
    assert!(count > 1000, "only {count} requests were sent");
    let run_on_kafka = || {
        let kafka = Kafka::start(ACL_CONFIGS);
        transcript(&run_matrix(&kafka.bootstrap(), &rows, None))
    };
    if is_long() {
        // Only the short form has a stored transcript.
        assert_same(("Barnabas", &transcript(&ours)), ("Kafka", &run_on_kafka()), "");
    } else {
        assert_matches_kafka(&transcript(&ours), run_on_kafka);
    }
    assert_none(
        "permissions in the API table affect no response",
        &ineffective_permissions(&rows, &ours),
    );
}

mod ecosystem {
    use super::*;
    use crate::security::oauth::groups::unsigned_jaas;

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn group_acls_equal_user_acls_for_every_api() {
        let mut rows = rows::read();
        // The SASL and delegation token APIs depend on the listener.
        rows.retain(|row| !row.name.starts_with("Sasl") && !row.name.contains("DelegationToken"));
        let [users, groups] = [false, true].map(|uses_groups| {
            let node =
                ACL_CONFIGS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
            let oauth = format!("127.0.0.1:{}", free_port());
            let listeners = format!("PLAINTEXT://{},SASL_PLAINTEXT://{oauth}", node.bootstrap());
            let node = node
                .with("listeners", &listeners)
                .with("barnabas.oauth.groups.claim", "groups")
                .with("sasl.enabled.mechanisms", "OAUTHBEARER")
                .with(
                    "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config",
                    &unsigned_jaas(),
                );
            let broker = node.start();
            transcript(&run_matrix(
                &broker.bootstrap(),
                &rows,
                uses_groups.then_some(oauth.as_str()),
            ))
        });
        assert_same(("groups", &groups), ("users", &users), "");
    }
}

/// A client that reaches the controller listener could otherwise change all metadata.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for 127.0.0.0/8")]
fn quorum_apis_require_cluster_action() {
    let controller = format!("127.0.0.1:{}", free_port());
    let node = ACL_CONFIGS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let listeners = format!("PLAINTEXT://{},CONTROLLER://{controller}", node.bootstrap());
    let node = node
        .with("listeners", &listeners)
        .with("controller.listener.names", "CONTROLLER")
        .with("controller.quorum.voters", &format!("1@{controller}"));
    let broker = node.start();
    let _ = rules::lock_down(&broker.bootstrap());
    let error_codes = |address: [u8; 4]| {
        let mut client = Client::connect_from(address.into(), &controller);
        [
            client.call(0, &quorum_hello::Request::default()).error_code,
            client.call(0, &quorum_messages::Request::default()).error_code,
            client.call(0, &quorum_command::Request::default()).error_code,
            client.call(0, &quorum_fetch::Request::default()).error_code,
        ]
    };
    assert_eq!(error_codes([127, 0, 1, 1]), [ErrorCode::ClusterAuthorizationFailed.code(); 4]);
    let other_cluster = ErrorCode::InconsistentClusterId.code();
    assert_eq!(error_codes([127, 0, 0, 1]), [0, other_cluster, other_cluster, other_cluster]);
    broker.stop();
}

/// A client could otherwise change the assignment of any share group. Kafka has no such request.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for 127.0.0.0/8")]
fn a_report_of_failing_share_partitions_requires_cluster_action() {
    let node = ACL_CONFIGS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let broker = node.start();
    let _ = rules::lock_down(&broker.bootstrap());
    let report = share_group_heartbeat::Request {
        group_id: "jobs".into(),
        barnabas_failing: vec![BarnabasPartition::default()],
        ..Default::default()
    };
    let is_denied = |address: [u8; 4]| {
        let response = Client::connect_from(address.into(), &broker.bootstrap()).call(1, &report);
        response.error_code == ErrorCode::ClusterAuthorizationFailed.code()
    };
    assert_eq!([[127, 0, 1, 1], [127, 0, 0, 1]].map(is_denied), [true, false]);
    broker.stop();
}

fn assert_none(description: &str, found: &[String]) {
    let shown = found[..found.len().min(SHOWN)].join("\n");
    assert!(found.is_empty(), "{} {description}:\n{shown}", found.len());
}

fn is_long() -> bool {
    rounds(0, 1) == 1
}

/// Formats the facts of each response as one line, grouped by caller.
fn transcript(results: &[ApiResults]) -> String {
    let mut text = String::new();
    for results in results.chunk_by(|left, right| left.caller == right.caller) {
        text += &format!("{}: {:?}\n", results[0].caller, results[0].rights);
        for Observation { request, facts } in results.iter().flat_map(|api| &api.responses) {
            text += &format!("  {request} {{{}}}\n", Vec::from_iter(facts.clone()).join(", "));
        }
    }
    text
}

/// Checked only for active groups, whose topics are hidden or auto-created. This test has no active groups.
const FOR_ACTIVE_GROUPS: [&str; 7] = [
    "ConsumerGroupDescribe: (Describe, Topic)",
    "DeleteShareGroupOffsets: (Read, Topic)",
    "ShareGroupDescribe: (Describe, Topic)",
    "StreamsGroupDescribe: (Describe, Topic)",
    "StreamsGroupHeartbeat: (Create, Cluster)",
    "StreamsGroupHeartbeat: (Create, Topic)",
    "StreamsGroupHeartbeat: (DescribeConfigs, Topic)",
];

/// Checked only for dead-letter configs, which Kafka does not authorize. `dead_letters.rs` tests them.
const FOR_DEAD_LETTER_TOPICS: [&str; 6] = [
    "AlterConfigs: (Write, Topic)",
    "AlterConfigs: (Create, Cluster)",
    "AlterConfigs: (Create, Topic)",
    "IncrementalAlterConfigs: (Write, Topic)",
    "IncrementalAlterConfigs: (Create, Cluster)",
    "IncrementalAlterConfigs: (Create, Topic)",
];

/// [`a_report_of_failing_share_partitions_requires_cluster_action`] tests this.
const FOR_REPORTS: &str = "ShareGroupHeartbeat: (ClusterAction, Cluster)";

/// Returns the permissions in the API table for which neither having only it nor lacking only it changes a response.
fn ineffective_permissions(rows: &[ApiRow], results: &[ApiResults]) -> Vec<String> {
    let mut idle = Vec::new();
    for row in rows {
        for permission in &row.permissions {
            let same = |left: Rights, other: Rights| {
                revealed(results, row, &left) == revealed(results, row, &other)
            };
            if same(Rights::AllBut(*permission), Rights::All)
                && same(Rights::Only(*permission), Rights::None)
            {
                idle.push(format!("{}: {permission:?}", row.name));
            }
        }
    }
    idle.retain(|right| !FOR_ACTIVE_GROUPS.contains(&right.as_str()));
    idle.retain(|right| !FOR_DEAD_LETTER_TOPICS.contains(&right.as_str()) && right != FOR_REPORTS);
    idle
}

/// Returns the facts that an API revealed to a caller with `rights`, in the versions that all callers use.
fn revealed<'a>(
    results: &'a [ApiResults],
    row: &ApiRow,
    rights: &Rights,
) -> Vec<(i16, Vec<&'a BTreeSet<String>>)> {
    let ends = [row.versions.start(), row.versions.end()];
    let mut facts = Vec::new();
    for entry in results {
        if entry.api == row.name && entry.rights == *rights && ends.contains(&&entry.version) {
            facts.push((
                entry.version,
                entry.responses.iter().map(|response| &response.facts).collect(),
            ));
        }
    }
    facts
}

/// Sends, for each identity, the requests that could depend on its permissions. The long form sends all requests in all
/// versions. Deletions come last.
fn run_matrix(bootstrap: &str, rows: &[ApiRow], oauth: Option<&str>) -> Vec<ApiResults> {
    let mut identities = all_identities(rows, oauth);
    rules::prepare(bootstrap, &mut identities);
    let (last, first): (Vec<_>, Vec<_>) =
        rows.iter().partition(|row| row.name.starts_with("Delete"));
    let is_long = is_long();
    let mut all = Vec::new();
    for identity in &identities {
        let mut caller = Caller::connect(bootstrap, identity);
        let all_versions = is_long || identity.rights == Rights::None;
        for row in first.iter().chain(&last).filter(|row| is_long || identity.rights.matter_to(row))
        {
            for version in versions(row, all_versions) {
                requests::send(&mut caller, row.name, version, &identity.own);
                let mut responses = std::mem::take(&mut caller.responses);
                if row.permissions.is_empty() {
                    // This API needs no permission, and other tests compare its content.
                    let is_code = |fact: &String| fact.starts_with("error_code");
                    responses.iter_mut().for_each(|response| response.facts.retain(is_code));
                }
                all.push(ApiResults {
                    caller: identity.name.clone(),
                    rights: identity.rights.clone(),
                    api: row.name,
                    version,
                    responses,
                });
            }
        }
    }
    all
}

/// Returns the versions to send: all of them, or only the first and the last.
fn versions(row: &ApiRow, all_versions: bool) -> Vec<i16> {
    let first = *row.versions.start();
    let last = *row.versions.end();
    let mut versions: Vec<i16> = row.versions.clone().rev().collect();
    versions.retain(|version| all_versions || [first, last].contains(version));
    versions
}
