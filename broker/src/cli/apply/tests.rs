//! Tests the file's checks and the comparisons that need no cluster.

use std::path::Path;

use super::acls::AclDiff;
use super::change::Change;
use super::file::{Desired, Passwords, ResourceFile};
use super::topics::{self, CurrentTopic};

fn desired(text: &str) -> Desired {
    let mut problems = Vec::new();
    let desired =
        ResourceFile::parse(text).unwrap().resolve(Path::new(""), Passwords::All, &mut problems);
    assert_eq!(problems.pop().map(|problem| problem.message), None);
    desired
}

fn lines(changes: &[Change]) -> Vec<String> {
    changes.iter().flat_map(Change::lines).collect()
}

fn compare(fields: &str, configs: &[(&str, &str)]) -> Result<Vec<String>, String> {
    let configs = configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    let current = CurrentTopic { partitions: 2, replicas: 3, configs };
    let file = desired(&format!("topics: [{{name: t, {fields}}}]"));
    topics::changes(&file.topics[0].1, Some(&current)).map(|changes| lines(&changes))
}

#[test]
fn rejects_an_endless_password_file() {
    let mut problems = Vec::new();
    let file = ResourceFile::parse("users: [{name: a, password_file: /dev/zero}]").unwrap();
    file.resolve(Path::new(""), Passwords::All, &mut problems);
    assert!(problems[0].message.contains("larger than the limit of 64 KiB"));
}

#[test]
fn reports_every_invalid_entry_with_its_line() {
    let text = "topics:
- name: a.b
- name: a_b
- name: __consumer_offsets
- {name: c, partitions: -1}
users:
- {name: a, password_file: /nonexistent}
- {name: b, iterations: 1}
- {name: c, mechanisms: [PLAIN]}
acls:
- {principal: a, resource: topic, operations: [Read]}
- {principal: a, resource: cluster, operations: [Any]}
- {principal: a, resource: cluster, operations: [All], host: example.com}
quotas:
- limits: {}
- {user: a, limits: {producer_byte_rate: fast}}
policies:
- {name: a.config, rules: {retention.ms: 1}}
- {name: b, rules: {partitions: many}}
- {name: c, rules: {}}
- {name: c, rules: {}}";
    let mut problems = Vec::new();
    ResourceFile::parse(text).unwrap().resolve(Path::new(""), Passwords::All, &mut problems);
    let lines: Vec<u64> = problems.iter().map(|problem| problem.line).collect();
    assert_eq!(lines, [3, 4, 5, 7, 8, 9, 11, 12, 13, 15, 16, 18, 19, 21]);
}

#[test]
fn rejects_an_inline_password_without_printing_it() {
    let Err(error) = ResourceFile::parse("users:\n- name: a\n  password: hunter2\n") else {
        panic!()
    };
    assert!(error.contains("line 3") && !error.contains("hunter2"), "{error}");
}

#[test]
fn many_topics_can_share_an_anchor() {
    let others: Vec<String> =
        (0..200).map(|n| format!("- {{name: t{n}, configs: *c}}\n")).collect();
    let text =
        format!("topics:\n- {{name: t, configs: &c {{retention.ms: 1s}}}}\n{}", others.concat());
    assert_eq!(
        desired(&text).topics[200].1.configs.as_ref().unwrap()["retention.ms"].value,
        "1000"
    );
}

#[test]
fn compares_values_instead_of_spellings() {
    for (given, described, differences) in [
        ("1s", "1000", 0),
        ("0.0001", "1.0E-4", 0),
        ("TRUE", "true", 0),
        ("'compact, delete'", "compact,delete", 0),
        ("compact", "compact,delete", 1),
        ("9223372036854775806", "9223372036854775807", 1),
    ] {
        let plan = compare(&format!("configs: {{a.ms: {given}}}"), &[("a.ms", described)]);
        assert_eq!(plan.unwrap().len(), differences, "{given}");
    }
}

#[test]
fn omission_resets_configs_except_protection_and_tiering() {
    let configs = ["barnabas.deletion.protection", "remote.storage.enable", "preallocate"]
        .map(|key| (key, "true"));
    assert_eq!(
        compare("configs: {}", &configs).unwrap(),
        ["~ topic t: preallocate true -> (default)"]
    );
    assert!(compare("partitions: 2", &configs).unwrap().is_empty());
}

#[test]
fn rejects_fewer_partitions_and_other_replication_factors() {
    assert!(compare("partitions: 1", &[]).unwrap_err().contains("cannot be removed"));
    assert!(compare("replicas: 1", &[]).unwrap_err().contains("cluster reassign"));
}

#[test]
fn prunes_only_principals_of_the_file_and_removes_deny_acls_last() {
    let current = desired(
        "acls:
- {principal: a, resource: topic, name: t, operations: [Read], deny: true}
- {principal: b, resource: topic, name: t, operations: [All]}
- {principal: c, resource: topic, name: t, operations: [All]}",
    );
    let file = desired(
        "users: [{name: a}]\nacls: [{principal: b, resource: topic, name: t, operations: [Read]}]",
    );
    let expected = [
        "+ ACL: allow User:b Read on topic t from *",
        "- ACL: allow User:b All on topic t from *",
        "- ACL: deny User:a Read on topic t from *",
    ];
    assert_eq!(lines(&AclDiff::new(&file, &current.acls, true).changes()), expected);
    assert_eq!(lines(&AclDiff::new(&file, &current.acls, false).changes()), expected[..1]);
}

fn pruned(old: &str, new: &str) -> AclDiff {
    let file = |acls: &str| desired(&format!("users: [{{name: a}}]\nacls: [{acls}]"));
    AclDiff::new(&file(new), &file(old).acls, true)
}

#[test]
fn detects_a_lockout_of_the_caller() {
    let all = "{principal: a, resource: cluster, operations: [All]}";
    let denied = format!(
        "{all}, {{principal: 'User:*', resource: cluster, operations: [Alter], deny: true}}"
    );
    let alter = all.replace("All", "Alter");
    let local = all.replace('}', ", host: 10.0.0.1}");
    for (old, new, expected) in [
        (all, "", [true, false, true]),
        (all, alter.as_str(), [false; 3]),
        (all, local.as_str(), [true, false, true]),
        (all, denied.as_str(), [true; 3]),
        ("", all, [false, true, true]),
    ] {
        let diff = pruned(old, new);
        let actual = [Some("User:a"), Some("User:b"), None]
            .map(|caller| diff.lockout(caller, true).is_some());
        assert_eq!(actual, expected, "{old} -> {new}");
    }
    assert_eq!(pruned("", all).lockout(None, false), None);
}

#[test]
fn detects_a_resource_that_loses_its_last_acl() {
    let literal = "{principal: a, resource: topic, name: t, operations: [Read]}";
    let prefixed = literal.replace('}', ", prefixed: true}");
    assert!(pruned(&prefixed, literal).last_of_resource().is_some());
    assert!(pruned(literal, &prefixed).last_of_resource().is_none());
}
