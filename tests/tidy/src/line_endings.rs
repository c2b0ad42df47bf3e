//! Checks that a checkout has LF line endings regardless of `core.autocrlf`.
//!
//! The test does not run Git, so that it also works in a source archive. `tests/container/image` builds the image from a
//! real checkout with `core.autocrlf=true`.

use super::read;

#[test]
fn git_checks_out_all_text_files_with_lf() {
    let attributes = read(".gitattributes");
    let rules: Vec<&str> =
        attributes.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    // Later rules take precedence, so the general one must not follow the exceptions for binary files.
    assert_eq!(rules[0], "* text=auto eol=lf");
    for rule in &rules[1..] {
        assert!(!rule.contains("eol") && !rule.contains("crlf"), "{rule} changes line endings");
    }
}
