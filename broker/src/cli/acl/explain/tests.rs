//! Tests the explanations for common ACL mistakes.

use clap::Parser as _;
use controller::acl::{DENY, OPERATIONS, RESOURCE_TYPES};

use super::*;
use crate::cli::Cli;

/// Parses `alice allow READ TOPIC orders`, optionally followed by ` prefixed` and ` from HOST`.
fn acl(text: &str) -> AclBinding {
    let (text, host) = text.split_once(" from ").unwrap_or((text, WILDCARD));
    let (text, pattern_type) =
        text.strip_suffix(" prefixed").map_or((text, LITERAL), |text| (text, PREFIXED));
    let words: Vec<&str> = text.split(' ').collect();
    let code = |words: &[&str], word: &str| {
        i8::try_from(words.iter().position(|one| *one == word).unwrap()).unwrap()
    };
    AclBinding {
        resource_type: code(RESOURCE_TYPES, words[3]),
        resource_name: words[4].into(),
        pattern_type,
        principal: format!("User:{}", words[0]).into(),
        host: host.into(),
        operation: code(OPERATIONS, words[2]),
        permission_type: if words[1] == "deny" { DENY } else { ALLOW },
    }
}

/// Asserts that the command suggested on the last line parses.
fn assert_taken(said: &str) {
    let line = said.lines().next_back().unwrap().trim().replace('\'', "");
    let parsed = Cli::try_parse_from(line.split(' '));
    assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
}

/// Checks whether alice may read topic orders-1 from 10.0.0.1.
fn told(acls: &[&str]) -> (bool, String) {
    answered(acls, Operation::Read, ResourceType::Topic, "orders-1")
}

fn answered(acls: &[&str], operation: Operation, kind: ResourceType, name: &str) -> (bool, String) {
    let known = Known::Acls {
        acls: acls.iter().map(|text| acl(text)).collect(),
        super_users: Some([Principal::parse("User:admin").unwrap()].into()),
        everyone_if_no_acl_found: Some(false),
    };
    let question = Question {
        principal: Principal::parse("User:alice").unwrap(),
        address: "10.0.0.1".parse().unwrap(),
        operation,
        kind,
        name: name.to_owned(),
    };
    explain(&known, &question, " -b h:9092")
}

#[test]
fn what_nearly_allows_it_is_named_with_what_it_lacks() {
    let cases = [
        ("alice allow READ TOPIC * prefixed", "it matches names that start with an asterisk"),
        ("alice allow READ TOPIC orders", "it only matches the exact name orders;"),
        ("Alice allow READ TOPIC orders-1", "it is for User:Alice"),
        ("alice allow WRITE TOPIC orders-1", "it allows Write only"),
        ("alice allow READ TOPIC orders-1 from 10.0.0.0/32", "it only applies to host 10.0.0.0/32"),
    ];
    for (acl, expected) in cases {
        let (may, said) = told(&[acl, "bob allow READ TOPIC other"]);
        assert!(!may && said.contains(expected), "{acl}: {said}");
        assert_eq!(said.matches("nearly").count(), 1, "{said}");
        let line = "barnabas acl add -b h:9092 --user alice --operation Read --topic orders-1\n";
        assert!(said.ends_with(line), "{said}");
        assert_taken(&said);
    }
}

#[test]
fn a_denial_is_named_with_the_line_that_takes_it_back() {
    let acls = ["alice allow READ TOPIC *", "* deny ALL TOPIC ord prefixed from 10.0.0.1"];
    let (may, said) = told(&acls);
    assert!(!may && said.contains("overrides any allow ACL"), "{said}");
    let line = "acl remove -b h:9092 --user '*' --operation All --topic ord --prefixed --host 10.0.0.1 --deny\n";
    assert!(said.ends_with(line), "{said}");
    assert_taken(&said);
}

#[test]
fn the_forgotten_group_is_named() {
    let (may, said) = told(&["alice allow READ TOPIC orders-1"]);
    assert!(may && said.contains("also needs Read on the group"), "{said}");
    let (may, said) = told(&["alice allow READ TOPIC *", "alice allow READ GROUP g"]);
    assert!(may && !said.contains("group"), "{said}");
}

/// Brokers accept either permission (KIP-679).
#[test]
fn who_may_write_any_topic_may_do_it_idempotently() {
    let told = |acls| {
        answered(
            acls,
            Operation::IdempotentWrite,
            ResourceType::Cluster,
            broker_security::CLUSTER_NAME,
        )
    };
    let (may, said) = told(&["alice allow WRITE TOPIC orders"]);
    assert!(may && said.contains("may write to a topic"), "{said}");
    assert!(!told(&["alice allow READ TOPIC orders", "bob allow WRITE TOPIC orders"]).0);
    let (may, said) = told(&["alice allow IDEMPOTENT_WRITE CLUSTER kafka-cluster"]);
    assert!(may && said.contains("because of this ACL"), "{said}");
}
