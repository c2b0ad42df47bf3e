//! Our ACL index and Kafka's `StandardAuthorizer` make the same decisions for random ACLs and requests.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use broker_common::principal::Principal;
use broker_config::Exceptions;
use broker_security::standard;
use broker_security::standard::{AclIndex, Client};
use broker_security::{Decision, Operation, ResourceType};
use controller::acl::{
    AclBinding, OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES, word,
};
use controller::image::security::AclsImage;
use tests::environment::{kafka_libs, rounds};
use tests::java::java;
use tests::numbers::Numbers;
use tests::tool::output_of;

/// Only the wildcard starts with an asterisk, because Kafka misses wildcard ACLs for other such names.
const NAMES: [&str; 9] = ["a", "ab", "abc", "abd", "abcde", "b", "ä", "äö", "*"];
const KINDS: [ResourceType; 2] = [ResourceType::Topic, ResourceType::Group];
const ASKED: [Operation; 8] = [
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];
const ENTRIES_MAX: u64 = 10;
const QUESTIONS: usize = 12;

/// The input for Kafka's authorizer, and our decisions.
#[derive(Default)]
struct Script {
    input: String,
    ours: String,
}

#[test]
fn random_entries_decide_as_in_kafka() {
    let mut numbers = Numbers::new(7);
    let mut script = Script::default();
    for _ in 0..rounds(3000, 100_000) {
        script.add_set(&mut numbers);
    }
    let theirs = output_of(&mut java(&kafka_libs(), "Authorize.java"), &script.input).ok();
    let questions = script.input.lines().enumerate().filter(|(_, line)| is_question(line));
    let answers = script.ours.lines().zip(theirs.lines());
    assert_eq!(script.ours.lines().count(), theirs.lines().count());
    let different = questions.zip(answers).find(|(_, (ours, theirs))| ours != theirs);
    if let Some(((at, question), (ours, theirs))) = different {
        let before: Vec<&str> = script.input.lines().take(at).collect();
        let begun = before.iter().rposition(|line| line.starts_with("new")).unwrap_or_default();
        let entries = before[begun..].join("\n");
        panic!("{question}: {ours} here, {theirs} in Kafka\n{entries}");
    }
}

fn is_question(line: &str) -> bool {
    line.starts_with("ask") || line.starts_with("any")
}

impl Script {
    /// Adds a random set of ACLs, and checks against it.
    fn add_set(&mut self, numbers: &mut Numbers) {
        let everyone_if_no_acl_found = numbers.below(4) == 0;
        writeln!(self.input, "new {everyone_if_no_acl_found}").unwrap();
        // The set removes duplicates.
        let acls: BTreeSet<AclBinding> =
            (0..numbers.below(ENTRIES_MAX)).map(|_| acl(numbers)).collect();
        for acl in &acls {
            writeln!(
                self.input,
                "acl {} {} {} {} {} {} {}",
                word(RESOURCE_TYPES, acl.resource_type),
                acl.resource_name,
                word(PATTERN_TYPES, acl.pattern_type),
                acl.principal,
                acl.host,
                word(OPERATIONS, acl.operation),
                word(PERMISSION_TYPES, acl.permission_type),
            )
            .unwrap();
        }
        let index =
            AclIndex::default().following(&AclsImage::default(), &acls.iter().cloned().collect());
        let exceptions = Exceptions { everyone_if_no_acl_found, ..Exceptions::default() };
        for _ in 0..QUESTIONS {
            self.ask(numbers, &exceptions, &index);
        }
    }

    fn ask(&mut self, numbers: &mut Numbers, exceptions: &Exceptions, index: &AclIndex) {
        let mut one_of = |words: &[&'static str]| words[numbers.index(words.len())];
        let principal = one_of(&["User:alice", "User:bob", "User:ANONYMOUS"]);
        let host = one_of(&["10.0.0.1", "10.0.0.2", "10.0.0.9", "2001:db8::1"]);
        let name = one_of(&["a", "ab", "abcd", "abcdef", "abe", "äöü", "äü", "c", "*"]);
        let (operation, kind) = (ASKED[numbers.index(ASKED.len())], KINDS[numbers.index(2)]);
        let asked = format!(
            "{principal} {host} {} {}",
            word(OPERATIONS, operation.code()),
            word(RESOURCE_TYPES, kind.code())
        );
        let principal = Principal::parse(principal).unwrap();
        let client = Client { principal: &principal, address: host.parse().unwrap() };
        let is_allowed = if numbers.below(4) == 0 {
            writeln!(self.input, "any {asked}").unwrap();
            standard::allow_any(exceptions, index, client, operation, kind)
        } else {
            writeln!(self.input, "ask {asked} {name}").unwrap();
            let found = index.find(client, operation, kind, name);
            standard::judge(exceptions, found).decision() == Decision::Allowed
        };
        self.ours.push_str(if is_allowed { "ALLOWED\n" } else { "DENIED\n" });
    }
}

fn acl(numbers: &mut Numbers) -> AclBinding {
    let mut one_of = |words: &[&'static str]| words[numbers.index(words.len())];
    let resource_name = one_of(&NAMES).into();
    let principal = one_of(&["User:alice", "User:alice", "User:bob", "User:*"]).into();
    let host = one_of(&["*", "*", "10.0.0.1", "10.0.0.0/30", "2001:db8::/32"]).into();
    let mut code = |codes: &[i8]| codes[numbers.index(codes.len())];
    AclBinding {
        resource_type: code(&KINDS.map(ResourceType::code)),
        resource_name,
        pattern_type: code(&[3, 4]),
        principal,
        host,
        operation: code(&[2, 3, 4, 5, 6, 7, 8, 10, 11]),
        permission_type: code(&[2, 3, 3]),
    }
}
