//! Checks that `storage` and `broker-replication` use only the ranked locks of `storage::lock`.

use super::lexer::{Token, product_code};
use super::{assert_no_offenders, sources};

const CRATES: [&str; 2] = ["storage/src/", "broker/core/replication/src/"];

/// The files that wrap the locks of `parking_lot`.
const WRAPPERS: [&str; 2] = ["storage/src/lock.rs", "storage/src/lock/io_mutex.rs"];

/// Returns the lines that name `parking_lot`, or a lock in a `sync` module, as those of `std` and Tokio are.
fn unranked_locks(source: &str) -> Vec<usize> {
    let tokens = product_code(source);
    let is_lock =
        |token: &Token<'_>| matches!(token.text, "Mutex" | "RwLock" | "Condvar" | "ReentrantLock");
    let is_unranked = |at: &usize| match &tokens[*at..] {
        [first, ..] if first.text == "parking_lot" => true,
        [first, _, next, rest @ ..] if first.text == "sync" && tokens[at + 1].text == "::" => {
            let mut group = rest.iter().take_while(|token| token.text != ";");
            is_lock(next) || next.text == "*" || next.text == "{" && group.any(is_lock)
        }
        _ => false,
    };
    (0..tokens.len()).filter(is_unranked).map(|at| tokens[at].line).collect()
}

#[test]
fn storage_and_replication_have_no_unranked_locks() {
    let is_test = |part| matches!(part, "tests" | "testing" | "property_tests" | "fixture");
    let mut offenders = Vec::new();
    for (path, text) in sources() {
        if CRATES.iter().any(|prefix| path.starts_with(prefix))
            && !WRAPPERS.contains(&&**path)
            && !path.trim_end_matches(".rs").split('/').any(is_test)
        {
            offenders.extend(unranked_locks(text).iter().map(|line| format!("{path}:{line}")));
        }
    }
    assert_no_offenders("use the locks of `crate::lock`, whose order is checked", &offenders);
}

#[test]
fn unranked_locks_are_found_in_every_form_of_path() {
    for source in [
        "use parking_lot::Mutex;",
        "use std::sync::{Arc, RwLock};",
        "use std::{sync::{atomic::{AtomicBool}, Condvar}};",
        "use std::sync::*;",
        "struct A(tokio::sync::Mutex<()>);",
    ] {
        assert_eq!(unranked_locks(source), [1], "{source}");
    }
    for source in [
        "use std::sync::{Arc, Weak};\nuse crate::lock::Mutex;",
        "struct A(std::sync::Arc<Mutex<()>>);",
        "#[cfg(test)]\nuse parking_lot::Mutex;",
    ] {
        assert!(unranked_locks(source).is_empty(), "{source}");
    }
}
