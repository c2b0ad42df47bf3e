//! Regular expressions for ids and names, in the RE2 syntax that Kafka uses.
//!
//! The `regex` crate accepts nearly the same syntax, and the differences are translated. Matching always takes time
//! linear in the text.
//!
//! Clients supply the expressions, so the memory for parsing, compiling and matching is limited. The crate's own size limit
//! applies only after parsing, when every Unicode class has already been expanded.

use std::iter::Peekable;
use std::str::Chars;

use parking_lot::Mutex;
use protocol_codec::wire::MAX_STRING_LENGTH;
use regex::bytes::{Regex, RegexBuilder};

use crate::blocking;

/// The size limit of a compiled expression. A short expression can compile to a very large one. The limit admits
/// a list of topic names with unescaped dots that has the maximum length of a string.
const COMPILED_BYTES_MAX: usize = 4 << 20;

/// Case folding visits every character of a class, up to a million, before the compiled size is known.
const WIDE_CLASSES_MAX: usize = 64;

/// The parser expands each Unicode class, such as `\pL`, to as much as 6 KB of ranges.
const UNICODE_CLASSES_MAX: usize = 256;

/// An expression up to this length compiles in little memory, unless it has a Unicode class or a counted repetition.
const CHEAP_BYTES_MAX: usize = 256;

/// Held while any other expression is compiled, which can take tens of megabytes.
static EXPENSIVE_COMPILATION: Mutex<()> = Mutex::new(());

/// A compiled RE2 expression that matches whole strings.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

/// The expression is invalid or too large.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PatternError {
    #[error("{}", reason(.0))]
    Invalid(#[from] regex::Error),
    #[error("a case-insensitive expression may have at most {WIDE_CLASSES_MAX} non-ASCII classes")]
    TooWide,
    #[error("the expression has {0} bytes, and the limit is {MAX_STRING_LENGTH}")]
    TooLong(usize),
    #[error("the expression has {0} Unicode classes, and the limit is {UNICODE_CLASSES_MAX}")]
    TooManyClasses(usize),
    #[error("a group name may contain only ASCII letters, digits and underscores")]
    GroupName,
    /// RE2 has no `x` flag, and it would change the meaning of the whole expression.
    #[error("unrecognized flag")]
    IgnoresSpaces,
}

/// Returns the last line of the error. The others repeat the expression, which can contain line breaks.
fn reason(error: &regex::Error) -> String {
    error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

impl Pattern {
    /// Compiles an expression in RE2 syntax.
    ///
    /// # Errors
    /// Returns an error if the expression is invalid or exceeds a limit.
    pub fn new(expression: &str) -> Result<Self, PatternError> {
        if expression.len() > MAX_STRING_LENGTH {
            return Err(PatternError::TooLong(expression.len()));
        }
        let classes = expression.matches(r"\p").count() + expression.matches(r"\P").count();
        if classes > UNICODE_CLASSES_MAX {
            return Err(PatternError::TooManyClasses(classes));
        }
        if expression.len() <= CHEAP_BYTES_MAX && classes == 0 && !expression.contains('{') {
            return Self::compile(expression);
        }
        blocking::allow(|| {
            let _one_at_a_time = EXPENSIVE_COMPILATION.lock();
            Self::compile(expression)
        })
    }

    fn compile(expression: &str) -> Result<Self, PatternError> {
        let translated = translated(expression);
        if has_flag(&translated, 'x') {
            return Err(PatternError::IgnoresSpaces);
        }
        if has_flag(&translated, 'i') && wide_classes(expression) > WIDE_CLASSES_MAX {
            return Err(PatternError::TooWide);
        }
        let whole = format!(r"\A(?:{translated})\z");
        // Compile it unwrapped too, because `a)(b` is valid inside parentheses.
        let build = |text: &str| RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build();
        if build(&translated)?.captures_len() > 1 {
            return Err(PatternError::GroupName);
        }
        Ok(Self(build(&whole)?))
    }

    /// Returns whether the whole text matches.
    pub fn matches(&self, text: &str) -> bool {
        self.0.is_match(text.as_bytes())
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

fn has_flag(expression: &str, wanted: char) -> bool {
    let mut groups = expression.split("(?").skip(1);
    groups
        .any(|group| group.chars().take_while(char::is_ascii_alphabetic).any(|flag| flag == wanted))
}

/// Returns an upper bound on the number of classes that can extend far beyond ASCII.
fn wide_classes(expression: &str) -> usize {
    let marks = [r"\p", r"\P", r"\x{", r"\u", r"\U", r"\D", r"\S", r"\W", "[:^"];
    let ranges = expression.split('-').filter(|end| end.starts_with(|c: char| !c.is_ascii()));
    ranges.count() + marks.iter().map(|mark| expression.matches(mark).count()).sum::<usize>()
}

/// Translates an RE2 expression to the syntax of the `regex` crate.
fn translated(expression: &str) -> String {
    let mut out = String::with_capacity(expression.len() + 16);
    let mut rest = expression.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '\\' => escape(&mut out, &mut rest),
            '[' => class(&mut out, &mut rest),
            '(' => group(&mut out, &mut rest),
            // A brace that does not start a repetition is a literal.
            '{' if !begins_repetition(rest.clone()) => out.push_str(r"\{"),
            _ => out.push(c),
        }
    }
    out
}

/// Opens a group that does not capture. Matching would allocate a slot for each capture in each state of the automaton,
/// which is gigabytes for a few thousand groups.
fn group(out: &mut String, rest: &mut Peekable<Chars<'_>>) {
    let mut ahead = rest.clone();
    if ahead.next_if_eq(&'?').is_some() {
        ahead.next_if_eq(&'P');
        let is_name = |c: &char| c.is_ascii_alphanumeric() || *c == '_';
        let is_named = ahead.next() == Some('<')
            && std::iter::from_fn(|| ahead.next_if(is_name)).count() > 0
            && ahead.next() == Some('>');
        if !is_named {
            return out.push('(');
        }
        *rest = ahead;
    }
    out.push_str("(?:");
}

/// Translates the sequence after a backslash.
fn escape(out: &mut String, rest: &mut Peekable<Chars<'_>>) {
    match rest.next() {
        // Without `\E`, the quote extends to the end.
        Some('Q') => quoted(out, rest),
        Some('b') => out.push_str(r"(?-u:\b)"),
        Some('B') => out.push_str(r"(?-u:\B)"),
        Some(c) => escaped(out, rest, c),
        None => out.push('\\'),
    }
}

fn quoted(out: &mut String, rest: &mut Peekable<Chars<'_>>) {
    while let Some(c) = rest.next() {
        if c == '\\' && rest.next_if_eq(&'E').is_some() {
            return;
        }
        out.push_str(&regex::escape(c.encode_utf8(&mut [0; 4])));
    }
}

/// Translates an escape that means the same inside and outside a class.
fn escaped(out: &mut String, rest: &mut Peekable<Chars<'_>>, c: char) {
    match c {
        // These classes are ASCII-only in RE2.
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'w' => out.push_str("[0-9A-Za-z_]"),
        'W' => out.push_str("[^0-9A-Za-z_]"),
        's' => out.push_str(r"[\t\n\f\r ]"),
        'S' => out.push_str(r"[^\t\n\f\r ]"),
        // In RE2, any escaped punctuation is a literal.
        '_' | '<' | '>' => out.push(c),
        // This keeps it from being mistaken for the start of a flag group.
        '(' => out.push_str(r"\x28"),
        _ => out.extend(['\\', c]),
    }
    // The braces of `\p{Greek}` and `\x{41}` are not a repetition.
    if matches!(c, 'p' | 'P' | 'x') && rest.peek() == Some(&'{') {
        copy_through(out, rest, '}');
    }
}

fn copy_through(out: &mut String, rest: &mut Peekable<Chars<'_>>, last: char) {
    for c in rest.by_ref() {
        out.push(c);
        if c == last {
            return;
        }
    }
}

/// Translates a bracketed class. RE2 has no set operators and no nested classes, except those like `[:alpha:]`.
fn class(out: &mut String, rest: &mut Peekable<Chars<'_>>) {
    out.push('[');
    if let Some(negation) = rest.next_if_eq(&'^') {
        out.push(negation);
    }
    if rest.next_if_eq(&']').is_some() {
        out.push_str(r"\]");
    }
    while let Some(c) = rest.next() {
        if c == ']' {
            return out.push(']');
        }
        let is_single_char = class_item(out, rest, c);
        let mut ahead = rest.clone();
        if is_single_char
            && ahead.next() == Some('-')
            && ahead.peek().is_some_and(|last| *last != ']')
        {
            out.push('-');
            *rest = ahead;
            if let Some(last) = rest.next() {
                class_item(out, rest, last);
            }
        }
    }
}

/// Translates one item of a class. Returns whether it is a single character, which can start a range.
fn class_item(out: &mut String, rest: &mut Peekable<Chars<'_>>, first: char) -> bool {
    match first {
        '[' if begins_named_class(rest.clone()) => {
            out.push('[');
            copy_through(out, rest, ']');
            return false;
        }
        '\\' => match rest.next() {
            Some(c) => {
                escaped(out, rest, c);
                return !"dDwWsSpP".contains(c);
            }
            None => out.push('\\'),
        },
        '[' | '&' | '~' | '-' => out.extend(['\\', first]),
        _ => out.push(first),
    }
    true
}

/// Returns whether `[` starts `[:alpha:]` or `[:^alpha:]`.
fn begins_named_class(rest: Peekable<Chars<'_>>) -> bool {
    let ahead: String = rest.take(12).collect();
    let name = ahead.strip_prefix(':').and_then(|ahead| ahead.split_once(":]"));
    name.is_some_and(|(name, _)| name.bytes().all(|b| b == b'^' || b.is_ascii_lowercase()))
}

/// Returns whether `{` starts `{2}`, `{2,}` or `{2,3}`.
fn begins_repetition(rest: Peekable<Chars<'_>>) -> bool {
    let inner: String = rest.take_while(|c| *c != '}').take(12).collect();
    let (min, max) = inner.split_once(',').unwrap_or((&inner, ""));
    let is_number = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    !min.is_empty() && is_number(min) && is_number(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected results are those of `com.google.re2j` 1.8, which Kafka uses.
    #[test]
    fn matches_like_kafka() {
        for (expression, matching, others) in [
            ("flink-.*", &["flink-", "flink-a-1"][..], &["a flink-1", "flink"][..]),
            ("a|ab", &["a", "ab"], &["b"]),
            (r"a\_b\<", &["a_b<"], &["a_b"]),
            ("[[]x", &["[x"], &["x"]),
            ("[a&&b]", &["a", "&", "b"], &["c"]),
            ("[a~~b]", &["a", "~"], &["c"]),
            ("[--a]", &["-", "_", "a"], &["+", "b"]),
            ("[+--]", &["+", ",", "-"], &["."]),
            ("[]a]", &["]", "a"], &["b"]),
            ("[^]a]", &["b", "\n"], &["]", "a"]),
            (r"[\d-x]", &["7", "-", "x"], &["w"]),
            ("[[:alpha:]_]+", &["a_b"], &["a1"]),
            ("[[:a[b]", &["[", ":", "b"], &["c"]),
            (r"\(?x", &["(x", "x"], &["("]),
            ("a{", &["a{"], &["a"]),
            ("a}", &["a}"], &["a"]),
            ("x{,3}", &["x{,3}"], &["xx"]),
            ("a{2}", &["aa"], &["a"]),
            ("a{2,}", &["aaaa"], &["a"]),
            (r"\Qa.b\E.", &["a.bc"], &["axbc"]),
            (r"\Qa.", &["a."], &["ab"]),
            (r"\w+", &["a_1"], &["é", "a-b"]),
            (r"\S+\s", &["é "], &["é", "é\u{b}"]),
            (r"\bab\b", &["ab"], &["abc"]),
            (".", &["é", "a"], &["\n", "ab"]),
            ("(?i)é", &["É", "é"], &["e"]),
            ("a$", &["a"], &["a\n"]),
            (r"\pL\p{Greek}[\x{41}-\x43]", &["aαB"], &["1αB", "aαD"]),
            ("(?P<name>a)(?<other>b)", &["ab"], &["a"]),
            ("", &[""], &["a"]),
        ] {
            let pattern = Pattern::new(expression).unwrap();
            let wrong: Vec<_> = matching.iter().filter(|text| !pattern.matches(text)).collect();
            assert!(wrong.is_empty(), "{expression} does not match {wrong:?}");
            let wrong: Vec<_> = others.iter().filter(|text| pattern.matches(text)).collect();
            assert!(wrong.is_empty(), "{expression} matches {wrong:?}");
        }
    }

    #[test]
    fn rejects_invalid_expressions() {
        let nonsense =
            ["{2}", r"\1", "(", "a)(b", "[z-a]", "(?=a)", r"a\", r"\Z", r"\h", "[a", "*", "(?ix)a"];
        for expression in nonsense {
            assert!(Pattern::new(expression).is_err(), "{expression}");
        }
        let huge = "(((a{1000}){1000}){1000})";
        assert!(Pattern::new(huge).is_err());
    }

    #[test]
    fn limits_apply_before_parsing() {
        let error = |expression: String| Pattern::new(&expression).unwrap_err();
        assert!(matches!(error(r"\pL".repeat(10_000)), PatternError::TooManyClasses(10_000)));
        assert!(matches!(error(r"[\PL]".repeat(257)), PatternError::TooManyClasses(257)));
        assert!(matches!(error("a".repeat(40_000)), PatternError::TooLong(40_000)));
    }

    #[test]
    fn groups_do_not_capture() {
        assert_eq!(Pattern::new("(a)(?P<b>b)(?<c_1>c)(?i:d)").unwrap().0.captures_len(), 1);
        assert!(matches!(Pattern::new("(?P<a.b>c)"), Err(PatternError::GroupName)));
    }

    #[test]
    fn rejects_expressions_that_are_slow_to_compile() {
        for class in [r"\p{Any}", r"[\Wa]", r"[a-\x{10FFFF}]", "[a-\u{10FFFF}]"] {
            let many = class.repeat(100);
            assert!(matches!(Pattern::new(&format!("(?si){many}")), Err(PatternError::TooWide)));
            assert!(Pattern::new(&many).is_ok());
        }
        assert!(Pattern::new(&format!("(?i){}", r"[a-z]\d[^.]".repeat(100))).is_ok());
    }
}
