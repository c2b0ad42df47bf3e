//! Keeps the state of a replica's `Partition` private. A child module could reach its fields and locks.

use super::lexer::{opens_block_of, product_code};
use super::{assert_no_offenders, sources};

const CRATE: &str = "broker/core/replication/src/";

/// The files that may have an `impl Partition`.
const OWNERS: [&str; 4] =
    ["partition.rs", "partition/access.rs", "partition/followers.rs", "partition/roles.rs"];

/// The other children of `partition`. They define the types of its fields, or the fixture of the tests.
const PARTS: [&str; 5] = ["fixture", "isr_changes", "isr_checks", "replica_summary", "state"];

#[test]
fn only_the_owners_of_partition_reach_its_fields() {
    let mut offenders = Vec::new();
    for (path, text) in sources() {
        let Some(file) = path.strip_prefix(CRATE) else { continue };
        let child = file.strip_prefix("partition/").and_then(|it| it.strip_suffix(".rs"));
        let is_new_child = child.is_some_and(|it| !PARTS.contains(&it) && !it.contains("tests"));
        let tokens = product_code(text);
        let has_methods = (1..tokens.len()).any(|at| {
            matches!(tokens[at - 1].text, "impl" | "for")
                && opens_block_of(&tokens[at..], "Partition")
        });
        if (is_new_child || has_methods) && !OWNERS.contains(&file) {
            offenders.push(path.clone());
        }
    }
    assert_no_offenders(
        "make these files siblings of `partition` that call its methods",
        &offenders,
    );
}
