//! String operations with Java's semantics.
//!
//! Rust's `str::trim` removes Unicode white space such as U+00A0, and Java's `String.trim` does not. Use these
//! functions for principal names, passwords and config values, so that two names that Kafka distinguishes never
//! become the same name here.

/// Removes leading and trailing characters up to U+0020, like Java's `String.trim`.
pub fn trim(text: &str) -> &str {
    text.trim_matches(is_trimmed)
}

/// Removes trailing characters up to U+0020.
pub fn trim_end(text: &str) -> &str {
    text.trim_end_matches(is_trimmed)
}

fn is_trimmed(c: char) -> bool {
    c <= ' '
}
