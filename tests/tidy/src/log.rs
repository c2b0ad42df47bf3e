//! Keeps the fields and locks of `storage::Log` private. A child module could reach all of them.

use super::lexer::{Token, opens_block_of, product_code, starts_with};
use super::{assert_no_offenders, sources};

const CRATE: &str = "storage/src/";

/// The files of the module `log`, without its tests.
const OWNERS: [&str; 8] = [
    "log.rs",
    "log/append.rs",
    "log/flush.rs",
    "log/maintenance.rs",
    "log/maintenance/frozen.rs",
    "log/maintenance/truncate.rs",
    "log/replica.rs",
    "log/writer.rs",
];

const METHODS_MAX: usize = 100;

fn product_files() -> impl Iterator<Item = (&'static str, &'static str)> {
    let files =
        sources().iter().filter_map(|(path, text)| Some((path.strip_prefix(CRATE)?, &**text)));
    let is_test = |part| matches!(part, "tests" | "testing" | "property_tests");
    files.filter(move |(file, _)| !file.trim_end_matches(".rs").split('/').any(is_test))
}

/// Returns the number of methods in `impl Log` and `impl Trait for Log`.
fn count_methods(tokens: &[Token<'_>]) -> usize {
    let mut count = 0;
    let mut depth = None;
    for (index, token) in tokens.iter().enumerate() {
        let is_impl =
            matches!(token.text, "impl" | "for") && opens_block_of(&tokens[index + 1..], "Log");
        depth = match (depth, token.text) {
            (None, _) => is_impl.then_some(0),
            (Some(depth), "{") => Some(depth + 1),
            (Some(1), "}") => None,
            (Some(depth), "}") => Some(depth - 1),
            (depth, _) => depth,
        };
        count += usize::from(depth == Some(1) && token.text == "fn");
    }
    count
}

#[test]
fn only_the_owners_of_log_reach_its_fields() {
    let offenders = product_files().filter(|(file, text)| {
        !OWNERS.contains(file)
            && (file.starts_with("log/") || count_methods(&product_code(text)) > 0)
    });
    assert_no_offenders(
        "make these files siblings of `log` that read `LogSegments` and request a `SegmentChange`",
        &offenders.map(|(file, _)| file.to_owned()).collect::<Vec<_>>(),
    );
}

#[test]
fn the_fields_of_log_are_private() {
    let (_, text) = product_files().find(|(file, _)| *file == "log.rs").unwrap();
    let tokens = product_code(text);
    let start = tokens.windows(3).position(|it| starts_with(it, &["struct", "Log", "{"])).unwrap();
    let mut fields = tokens[start..].iter().take_while(|token| token.text != "}");
    assert!(fields.all(|token| token.text != "pub"), "expected no public field in `Log`");
}

#[test]
fn the_siblings_of_log_cannot_lock_its_state() {
    let mut offenders = Vec::new();
    for (file, text) in product_files().filter(|(file, _)| OWNERS.contains(file)) {
        let tokens = product_code(text);
        for rest in (0..tokens.len()).map(|at| &tokens[at..]) {
            let is_exported = starts_with(rest, &["pub", "fn"])
                || starts_with(rest, &["pub", "(", "crate", ")", "fn"]);
            let mut signature = rest.iter().take_while(|token| token.text != "{");
            if is_exported
                && signature.any(|it| matches!(it.text, "LogState" | "Writer" | "MutexGuard"))
            {
                offenders.push(format!("{CRATE}{file}:{}", rest[0].line));
            }
        }
    }
    assert_no_offenders("return a copy of this state in `LogSnapshot` instead", &offenders);
}

#[test]
fn log_has_few_methods() {
    let count: usize = product_files().map(|(_, text)| count_methods(&product_code(text))).sum();
    assert!(
        (1..=METHODS_MAX).contains(&count),
        "expected at most {METHODS_MAX} methods of `Log`, but found {count}; write a function in a sibling of `log`"
    );
}
