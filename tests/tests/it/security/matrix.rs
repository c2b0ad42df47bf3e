//! The authorization matrix: every API is called with all permissions, none, exactly one, and all but one. Barnabas
//! must deny whatever Apache Kafka denies, and must reveal no more.
//!
//! Callers are identified by IP address, so the ACLs are for `User:ANONYMOUS` at a host and no authentication is
//! needed. The relevant permissions come from [`broker::dispatch::APIS`], so new APIs are covered automatically.

mod caller;
mod facts;
mod requests;
mod rows;
mod rules;

use self::caller::{Answer, Caller};
use self::rows::Row;
use self::rules::{Rights, everybody};
use crate::against::BY_ACLS;
use protocol_codec::ErrorCode;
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
struct Asked {
    who: String,
    rights: Rights,
    api: &'static str,
    version: i16,
    answers: Vec<Answer>,
}

#[test]
fn whoever_asks_whatever_is_answered_as_by_kafka() {
    let rows = rows::read();
    let node = BY_ACLS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let broker = node.start();
    let ours = ask_all(&broker.bootstrap(), &rows);
    broker.stop();
    let kafka = Kafka::start(BY_ACLS);
    let theirs = ask_all(&kafka.bootstrap(), &rows);
    let mut count = 0;
    let mut differing = Vec::new();
    for (ours, theirs) in ours.iter().zip(&theirs) {
        count += theirs.answers.len();
        let pairs = ours.answers.iter().zip(&theirs.answers);
        differing.extend(pairs.filter_map(|(a, b)| difference(&ours.who, a, b)));
    }
    assert!(count > 1000, "only {count} requests were sent");
    complain("responses differ from Kafka's", &differing);
    complain("permissions in the API table affect no response", &idle(&rows, &ours));
}

/// A client that reaches the controller listener could otherwise change all metadata.
#[test]
fn who_may_not_act_for_the_cluster_takes_no_part_in_the_quorum() {
    let controller = format!("127.0.0.1:{}", free_port());
    let node = BY_ACLS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let listeners = format!("PLAINTEXT://{},CONTROLLER://{controller}", node.bootstrap());
    let node = node
        .with("listeners", &listeners)
        .with("controller.listener.names", "CONTROLLER")
        .with("controller.quorum.voters", &format!("1@{controller}"));
    let broker = node.start();
    let _ = rules::close(&broker.bootstrap());
    let answers = |address: [u8; 4]| {
        let mut client = Client::connect_from(address.into(), &controller);
        [
            client.call(0, &quorum_hello::Request::default()).error_code,
            client.call(0, &quorum_messages::Request::default()).error_code,
            client.call(0, &quorum_command::Request::default()).error_code,
            client.call(0, &quorum_fetch::Request::default()).error_code,
        ]
    };
    assert_eq!(answers([127, 0, 1, 1]), [ErrorCode::ClusterAuthorizationFailed.code(); 4]);
    let other_cluster = ErrorCode::InconsistentClusterId.code();
    assert_eq!(answers([127, 0, 0, 1]), [0, other_cluster, other_cluster, other_cluster]);
    broker.stop();
}

fn complain(what: &str, found: &[String]) {
    let shown = found[..found.len().min(SHOWN)].join("\n");
    assert!(found.is_empty(), "{} {what}:\n{shown}", found.len());
}

fn difference(who: &str, ours: &Answer, theirs: &Answer) -> Option<String> {
    let only = |one: &Answer, other: &Answer| {
        one.facts.difference(&other.facts).cloned().collect::<Vec<_>>().join(", ")
    };
    let (question, a, b) = (&ours.question, only(ours, theirs), only(theirs, ours));
    (a != b).then(|| format!("{who}: {question}\n  Barnabas {a}\n  Kafka    {b}"))
}

/// Checked only for active groups, whose topics are hidden or auto-created. This test has no active groups.
const ABOUT_GROUPS_AT_WORK: [&str; 7] = [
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

/// Returns the permissions in the API table for which neither having only it nor lacking only it changes a response.
fn idle(rows: &[Row], asked: &[Asked]) -> Vec<String> {
    let mut idle = Vec::new();
    for row in rows {
        for question in &row.questions {
            let same =
                |one: Rights, other: Rights| told(asked, row, &one) == told(asked, row, &other);
            if same(Rights::AllBut(*question), Rights::All)
                && same(Rights::Only(*question), Rights::None)
            {
                idle.push(format!("{}: {question:?}", row.name));
            }
        }
    }
    idle.retain(|right| !ABOUT_GROUPS_AT_WORK.contains(&right.as_str()));
    idle.retain(|right| !FOR_DEAD_LETTER_TOPICS.contains(&right.as_str()));
    idle
}

/// Returns the facts that an API revealed to a caller with `rights`, in the versions that all callers use.
fn told<'a>(
    asked: &'a [Asked],
    row: &Row,
    rights: &Rights,
) -> Vec<(i16, Vec<&'a BTreeSet<String>>)> {
    let ends = [row.versions.start(), row.versions.end()];
    let mut told = Vec::new();
    for one in asked {
        if one.api == row.name && one.rights == *rights && ends.contains(&&one.version) {
            told.push((one.version, one.answers.iter().map(|answer| &answer.facts).collect()));
        }
    }
    told
}

/// Sends, for each identity, the requests that could depend on its permissions. The long form sends all requests in all
/// versions. Deletions come last.
fn ask_all(bootstrap: &str, rows: &[Row]) -> Vec<Asked> {
    let mut everybody = everybody(rows);
    rules::prepare(bootstrap, &mut everybody);
    let (last, first): (Vec<_>, Vec<_>) =
        rows.iter().partition(|row| row.name.starts_with("Delete"));
    let is_long = rounds(0, 1) == 1;
    let mut all = Vec::new();
    for who in &everybody {
        let mut caller = Caller::connect(bootstrap, who);
        let asks_all = is_long || who.rights == Rights::None;
        for row in first.iter().chain(&last).filter(|row| is_long || who.rights.matter_to(row)) {
            for version in versions(row, asks_all) {
                requests::ask(&mut caller, row.name, version, &who.own);
                let mut answers = std::mem::take(&mut caller.answers);
                if row.questions.is_empty() {
                    // This API needs no permission, and other tests compare its content.
                    let is_code = |fact: &String| fact.starts_with("error_code");
                    answers.iter_mut().for_each(|answer| answer.facts.retain(is_code));
                }
                all.push(Asked {
                    who: who.name.clone(),
                    rights: who.rights.clone(),
                    api: row.name,
                    version,
                    answers,
                });
            }
        }
    }
    all
}

/// Returns the versions to send: all of them, or only the first and the last.
fn versions(row: &Row, asks_all: bool) -> Vec<i16> {
    let (first, last) = (*row.versions.start(), *row.versions.end());
    let mut versions: Vec<i16> = row.versions.clone().rev().collect();
    versions.retain(|version| asks_all || [first, last].contains(version));
    versions
}
