//! Our ACL index and Kafka's `StandardAuthorizer` make the same decisions for random ACLs and requests.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use broker_config::AuthorizerConfig;
use broker_security::standard;
use broker_security::standard::{AclIndex, Requester};
use broker_security::{Decision, Operation, ResourceType};
use controller::acl::{
    AclBinding, OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES, code_name,
};
use controller::image::security::AclsImage;
use node_common::principal::Principal;
use seeded_rng::SeededRng;
use tests::environment::{kafka_libs, rounds};
use tests::java::java;
use tests::tool::output_of;

/// Only the wildcard starts with an asterisk, because Kafka misses wildcard ACLs for other such names.
const NAMES: [&str; 9] = ["a", "ab", "abc", "abd", "abcde", "b", "ä", "äö", "*"];
const KINDS: [ResourceType; 2] = [ResourceType::Topic, ResourceType::Group];
const CHECKED_OPERATIONS: [Operation; 8] = [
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
const CHECKS_PER_SET: usize = 12;

/// The input for Kafka's authorizer, and our decisions.
#[derive(Default)]
struct Script {
    input: String,
    ours: String,
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn random_acls_match_kafkas_authorizer() {
    let mut numbers = SeededRng::new(7);
    let mut script = Script::default();
    for _ in 0..rounds(3000, 100_000) {
        script.add_set(&mut numbers);
    }
    let theirs = output_of(&mut java(&kafka_libs(), "Authorize.java"), &script.input).ok();
    let checks = script.input.lines().enumerate().filter(|(_, line)| is_check(line));
    let decisions = script.ours.lines().zip(theirs.lines());
    assert_eq!(script.ours.lines().count(), theirs.lines().count());
    let different = checks.zip(decisions).find(|(_, (ours, theirs))| ours != theirs);
    if let Some(((index, check), (ours, theirs))) = different {
        let before: Vec<&str> = script.input.lines().take(index).collect();
        let set_start = before.iter().rposition(|line| line.starts_with("new")).unwrap_or_default();
        let entries = before[set_start..].join("\n");
        panic!("{check}: {ours} here, {theirs} in Kafka\n{entries}");
    }
}

fn is_check(line: &str) -> bool {
    line.starts_with("check") || line.starts_with("any")
}

impl Script {
    /// Adds a random set of ACLs, and checks against it.
    fn add_set(&mut self, numbers: &mut SeededRng) {
        let everyone_if_no_acl_found = numbers.below(4) == 0;
        writeln!(self.input, "new {everyone_if_no_acl_found}").unwrap();
        // The set removes duplicates.
        let acls: BTreeSet<AclBinding> =
            (0..numbers.below(ENTRIES_MAX)).map(|_| acl(numbers)).collect();
        for acl in &acls {
            writeln!(
                self.input,
                "acl {} {} {} {} {} {} {}",
                code_name(RESOURCE_TYPES, acl.resource_type),
                acl.resource_name,
                code_name(PATTERN_TYPES, acl.pattern_type),
                acl.principal,
                acl.host,
                code_name(OPERATIONS, acl.operation),
                code_name(PERMISSION_TYPES, acl.permission_type),
            )
            .unwrap();
        }
        let index =
            AclIndex::default().updated(&AclsImage::default(), &acls.iter().cloned().collect());
        let exceptions =
            AuthorizerConfig { everyone_if_no_acl_found, ..AuthorizerConfig::default() };
        for _ in 0..CHECKS_PER_SET {
            self.add_check(numbers, &exceptions, &index);
        }
    }

    fn add_check(
        &mut self,
        numbers: &mut SeededRng,
        exceptions: &AuthorizerConfig,
        index: &AclIndex,
    ) {
        let mut one_of = |choices: &[&'static str]| choices[numbers.index(choices.len())];
        let principal = one_of(&["User:alice", "User:bob", "User:ANONYMOUS"]);
        let host = one_of(&["10.0.0.1", "10.0.0.2", "10.0.0.9", "2001:db8::1"]);
        let name = one_of(&["a", "ab", "abcd", "abcdef", "abe", "äöü", "äü", "c", "*"]);
        let operation = CHECKED_OPERATIONS[numbers.index(CHECKED_OPERATIONS.len())];
        let kind = KINDS[numbers.index(2)];
        let action = format!(
            "{principal} {host} {} {}",
            code_name(OPERATIONS, operation.code()),
            code_name(RESOURCE_TYPES, kind.code())
        );
        let principal = Principal::parse(principal).unwrap();
        let client =
            Requester { principal: &principal, groups: &[], address: host.parse().unwrap() };
        let is_allowed = if numbers.below(4) == 0 {
            writeln!(self.input, "any {action}").unwrap();
            standard::allow_any(exceptions, index, client, operation, kind)
        } else {
            writeln!(self.input, "check {action} {name}").unwrap();
            let found = index.find(client, operation, kind, name);
            standard::matching_rule(exceptions, found).decision() == Decision::Allowed
        };
        self.ours.push_str(if is_allowed { "ALLOWED\n" } else { "DENIED\n" });
    }
}

fn acl(numbers: &mut SeededRng) -> AclBinding {
    let mut one_of = |choices: &[&'static str]| choices[numbers.index(choices.len())];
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
