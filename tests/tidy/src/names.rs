//! Keeps retired words out of identifiers and file names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use super::lexer::tokenize;
use super::{assert_no_offenders, sources};

/// Words that the project no longer uses in names, each group with the standard terms that replace it.
const RETIRED: [(&str, &str); 20] = [
    ("ask asks asked asker asking question questions", "send, request"),
    ("answer answers answered said told heard", "response, received"),
    ("say says tell tells complain", "log, print, notify, report"),
    ("whom whose whoever nobody somebody everybody", "the client, the user, none, all"),
    ("patience patient", "the specific timeout"),
    ("place places", "partition, position, index, origin"),
    ("errand errands", "task, update"),
    ("rouse hasten", "wake, advance"),
    ("bury buried", "write to the DLQ"),
    ("debt debts settle", "dirty range, flush"),
    ("parted damage damages", "diverged, corruption"),
    ("stranger strangers visitor visitors", "unauthenticated connection, console user"),
    ("judge verdict", "validate, verify, decision"),
    ("trouble obstacle mend", "error, fix"),
    ("heirs deposed", "other replicas, leader changed"),
    ("away doubt doubts dispel", "fenced, unreachable, suspected"),
    ("purse tray wishes census", "budget, mailbox, pending requests, counts"),
    ("fate farewell doomed", "outcome, leave reason, to delete"),
    ("door entrance reception greeting", "acceptor, authentication, handshake"),
    ("hall rooms", "capacity, modules"),
];

static REPLACEMENTS: LazyLock<BTreeMap<&str, &str>> = LazyLock::new(|| {
    RETIRED.iter().flat_map(|(words, terms)| words.split(' ').map(|word| (word, *terms))).collect()
});

/// Names from Tokio, serde and tracing, and the types that implement their traits.
const ALLOWED: [&str; 4] = ["block_in_place", "Visitor", "BytesVisitor", "DefaultVisitor"];

/// Splits a name in any case style into lowercase words.
fn words(name: &str) -> Vec<String> {
    let chars: Vec<char> = name.chars().collect();
    let mut spaced = String::new();
    for (index, c) in chars.iter().enumerate() {
        let follows_lowercase = index > 0 && chars[index - 1].is_lowercase();
        let precedes_lowercase = chars.get(index + 1).is_some_and(|next| next.is_lowercase());
        if c.is_uppercase() && (follows_lowercase || precedes_lowercase) {
            spaced.push(' ');
        }
        spaced.push(if c.is_alphabetic() { c.to_ascii_lowercase() } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Describes each retired word in the path and the identifiers of a file.
fn retired_names(path: &str, source: &str) -> Vec<String> {
    let identifiers = tokenize(source).into_iter().filter(|token| token.is_word());
    let names: BTreeSet<&str> = identifiers.map(|token| token.text).chain([path]).collect();
    let mut found = Vec::new();
    for name in names.into_iter().filter(|name| !ALLOWED.contains(name)) {
        for word in words(name) {
            if let Some(terms) = REPLACEMENTS.get(word.as_str()) {
                found.push(format!("{path}: `{word}` in {name} (use: {terms})"));
            }
        }
    }
    found
}

#[test]
fn names_contain_no_retired_words() {
    let found = sources().iter().flat_map(|(path, text)| retired_names(path, text));
    assert_no_offenders("retired words in names", &found.collect::<Vec<_>>());
}

#[test]
fn retired_words_are_found_in_every_case_style() {
    for name in ["ask_leader", "RAFT_PATIENCE", "TlsDoor", "TLSDoor", "said2"] {
        assert_eq!(retired_names("a.rs", name).len(), 1, "{name}");
    }
    assert_eq!(retired_names("net/strangers.rs", "").len(), 1);
    assert_no_offenders("no names", &retired_names("task.rs", "replace(\"ask\") // ask"));
}
