//! Parses the ECMAScript regular expressions of JSON Schema, and the parts of Java's syntax that do not conflict with them.

mod matcher;

use std::str::Chars;
use std::sync::Arc;

use fancy_regex::{Assertion, Error, Expr, LookAround, ParseError};
use regex_syntax::hir::{self, HirKind};

use crate::work::{Undecided, Work};
use crate::{Budget, ValueError};

/// The estimated memory of a parsed Unicode class such as `\p{L}`.
const PROPERTY_BYTES: usize = 16 << 10;

/// The estimated memory for each byte of an expression.
const BYTES_PER_BYTE: usize = 128;

/// The limit for the length of a class times the number of its brackets, because each nested class is merged separately.
const CLASS_BYTES_MAX: usize = 32 << 10;

const EMPTY_CLASS: &str = "[^\0-\u{10ffff}]";

const SURROGATE_BYTES: usize = "ud83d".len();

const SURROGATE_PAIR_BYTES: usize = r"ud83d\ude00".len();

/// The characters that `\s` matches.
const SPACE: &str =
    "\t-\r \u{a0}\u{1680}\u{2000}-\u{200a}\u{2028}\u{2029}\u{202f}\u{205f}\u{3000}\u{feff}";

/// The classes of Java that Unicode lacks or defines differently.
const JAVA_CLASSES: [(&str, &str); 2] =
    [("p{Punct}", "[[:punct:]]"), ("p{XDigit}", "[[:xdigit:]]")];

/// The properties with a value that ECMAScript defines. The parser has more, and needs milliseconds for each `age`.
const VALUED_PROPERTIES: [&str; 6] =
    ["gc", "general_category", "sc", "script", "scx", "script_extensions"];

#[derive(Clone, Debug)]
pub(super) struct Pattern {
    pub(super) source: Arc<str>,
    /// `None` if the expression is not supported. Its schema is still useful to clients.
    root: Option<Arc<Term>>,
    /// Whether the expression has a mistake that the clients reject too.
    pub(super) is_malformed: bool,
}

#[derive(Debug)]
enum Term {
    Character(Class),
    Assertion(Assertion),
    Sequence(Vec<Term>),
    Choice(Vec<Term>),
    Repeat { child: Box<Term>, min: usize, max: usize },
    Look { child: Box<Term>, is_ahead: bool, is_negated: bool },
}

#[derive(Debug)]
struct Class {
    /// The sorted, inclusive ranges.
    ranges: Box<[(char, char)]>,
    /// The case is folded while matching, because folding a large class takes milliseconds.
    ignores_case: bool,
    /// Whether `ranges` is the complement of the listed characters.
    is_negated: bool,
}

impl Pattern {
    pub(super) fn new(source: &str, budget: &mut Budget) -> Result<Self, ValueError> {
        let translated = translate(source);
        let properties = source.matches(r"\p").count() + source.matches(r"\P").count();
        let bytes = translated.as_ref().map_or(source.len(), String::len);
        budget.charge(BYTES_PER_BYTE * bytes + PROPERTY_BYTES * properties)?;
        let parsed = translated.as_deref().map(Expr::parse_tree);
        let is_malformed = matches!((&translated, &parsed), (Some(text), Some(Err(error))) if is_mistake(text, error));
        let root = parsed.and_then(|parsed| term(&parsed.ok()?.expr));
        Ok(Self { source: source.into(), root: root.map(Arc::new), is_malformed })
    }

    pub(super) fn is_supported(&self) -> bool {
        self.root.is_some()
    }

    /// Returns whether the expression matches any part of `text`.
    pub(super) fn matches(&self, text: &str, work: &mut Work) -> Result<bool, Undecided> {
        let root =
            self.root.as_ref().ok_or(Undecided("a pattern is not supported; simplify it"))?;
        matcher::is_match(root, text, work)
    }
}

/// Returns whether `error` is an unmatched bracket or a leading quantifier. Other errors also occur for valid Java syntax.
fn is_mistake(text: &str, error: &Error) -> bool {
    let Error::ParseError(position, error) = error else { return false };
    match error {
        ParseError::UnclosedOpenParen | ParseError::InvalidClass => *position == text.len(),
        ParseError::GeneralParseError(_) => text.as_bytes().get(*position) == Some(&b')'),
        ParseError::TargetNotRepeatable => text.starts_with(['*', '+', '?']),
        _ => false,
    }
}

/// Returns `None` for constructs whose result depends on earlier choices, such as backreferences and atomic groups.
fn term(expression: &Expr) -> Option<Term> {
    let terms = |list: &[Expr]| list.iter().map(term).collect::<Option<Vec<_>>>();
    let character = |ranges: &[(char, char)], ignores_case, is_negated| {
        Term::Character(Class { ranges: ranges.into(), ignores_case, is_negated })
    };
    Some(match expression {
        Expr::Empty => Term::Sequence(Vec::new()),
        Expr::Any { newline: true, .. } => character(&[('\0', char::MAX)], false, false),
        Expr::Any { .. } => character(&[('\0', '\t'), ('\x0b', char::MAX)], false, false),
        Expr::Literal { val, casei } => {
            let literal = val.parse().ok()?;
            character(&[(literal, literal)], *casei, false)
        }
        Expr::Delegate { inner, casei } => {
            character(&ranges(inner)?, *casei, inner.starts_with("[^"))
        }
        Expr::Assertion(
            assertion @ (Assertion::StartText
            | Assertion::EndText
            | Assertion::EndTextIgnoreTrailingNewlines { .. }
            | Assertion::StartLine { .. }
            | Assertion::EndLine { .. }
            | Assertion::WordBoundary
            | Assertion::NotWordBoundary),
        ) => Term::Assertion(*assertion),
        Expr::Concat(list) => Term::Sequence(terms(list)?),
        Expr::Alt(list) => Term::Choice(terms(list)?),
        Expr::Group(child) => term(child)?,
        Expr::Repeat { child, lo, hi, .. } if lo <= hi => {
            Term::Repeat { child: Box::new(term(child)?), min: *lo, max: *hi }
        }
        Expr::LookAround(child, kind) => Term::Look {
            child: Box::new(term(child)?),
            is_ahead: matches!(kind, LookAround::LookAhead | LookAround::LookAheadNeg),
            is_negated: matches!(kind, LookAround::LookAheadNeg | LookAround::LookBehindNeg),
        },
        _ => return None,
    })
}

fn ranges(class: &str) -> Option<Vec<(char, char)>> {
    if class.len().saturating_mul(class.matches('[').count()) > CLASS_BYTES_MAX {
        return None;
    }
    for rest in class.split(r"\p{").skip(1).chain(class.split(r"\P{").skip(1)) {
        if let Some((name, _)) = rest.split('}').next()?.split_once(['=', ':'])
            && !VALUED_PROPERTIES.iter().any(|known| known.eq_ignore_ascii_case(name))
        {
            return None;
        }
    }
    match regex_syntax::parse(class).ok()?.kind() {
        HirKind::Class(hir::Class::Unicode(class)) => {
            Some(class.iter().map(|range| (range.start(), range.end())).collect())
        }
        HirKind::Class(class) if class.is_empty() => Some(Vec::new()),
        HirKind::Literal(literal) => {
            let only = std::str::from_utf8(&literal.0).ok()?.parse().ok()?;
            Some(vec![(only, only)])
        }
        _ => None,
    }
}

/// Converts to the syntax of the parser, whose escapes cover all of Unicode and whose classes have operators.
fn translate(source: &str) -> Option<String> {
    let mut out = String::new();
    let mut characters = source.chars();
    let mut is_in_class = false;
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        match character {
            '\\' if is_in_class && is_surrogate(rest) && surrogate_pair(rest).is_none() => {
                characters = lone_surrogate(rest, &mut out)?.chars();
            }
            '\\' => escape(&mut characters, &mut out)?,
            '[' | '&' | '~' if is_in_class => out.extend(['\\', character]),
            // Java reads `[^]]` as one class.
            '[' if rest.starts_with("^]") && !rest.starts_with("^]]") => {
                out.push_str("(?s:.)");
                characters.nth(1);
            }
            '-' if is_in_class && (ends_with_hyphen(&out) || starts_with_class(rest)) => {
                out.push_str(r"\-")
            }
            _ => {
                is_in_class = character == '[' || (is_in_class && character != ']');
                out.push(character);
            }
        }
    }
    Some(out)
}

fn ends_with_hyphen(text: &str) -> bool {
    text.ends_with('-') && !text.ends_with(r"\-")
}

/// Returns whether `text` starts with an escape for several characters, which cannot end a range.
fn starts_with_class(text: &str) -> bool {
    text.strip_prefix('\\').is_some_and(|rest| rest.starts_with(['d', 'D', 'w', 'W', 's', 'S']))
}

/// Returns whether `text` starts with an escaped UTF-16 surrogate without its backslash.
fn is_surrogate(text: &str) -> bool {
    let digits = text.get(..SURROGATE_BYTES).and_then(|escape| escape.strip_prefix('u'));
    let unit = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
    unit.is_some_and(|unit| char::from_u32(unit).is_none())
}

/// Converts a surrogate in a class, and returns the rest of `text`. No string contains one, so ranges omit them.
fn lone_surrogate<'a>(text: &'a str, out: &mut String) -> Option<&'a str> {
    let rest = text.get(SURROGATE_BYTES..)?;
    if let Some(end) = rest.strip_prefix(r"-\").filter(|end| is_surrogate(end)) {
        out.push_str(EMPTY_CLASS);
        return end.get(SURROGATE_BYTES..);
    }
    if ends_with_hyphen(out) {
        out.push('\u{d7ff}');
    } else if rest.starts_with('-') && !rest.starts_with("-]") {
        out.push('\u{e000}');
    } else {
        out.push_str(EMPTY_CLASS);
    }
    Some(rest)
}

/// Converts the escape that follows a backslash.
fn escape(characters: &mut Chars<'_>, out: &mut String) -> Option<()> {
    let text = characters.as_str();
    if let Some((name, class)) = JAVA_CLASSES.iter().find(|(name, _)| text.starts_with(name)) {
        out.push_str(class);
        return characters.nth(name.len() - 1).map(drop);
    }
    if let Some(combined) = surrogate_pair(text) {
        out.push(combined);
        return characters.nth(SURROGATE_PAIR_BYTES - 1).map(drop);
    }
    let letter = characters.next()?;
    match letter {
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'w' => out.push_str("[[:word:]]"),
        'W' => out.push_str("[^[:word:]]"),
        's' => out.extend(["[", SPACE, "]"]),
        'S' => out.extend(["[^", SPACE, "]"]),
        'c' => out.push(char::from(u8::try_from(characters.next()?).ok()? % 32)),
        '0' if !characters.as_str().starts_with(|next: char| next.is_ascii_digit()) => {
            out.push('\0')
        }
        '<' | '>' => out.push(letter),
        // The parser would read these as hexadecimal digits.
        'h' | 'H' => return None,
        _ => out.extend(['\\', letter]),
    }
    Some(())
}

/// Decodes the start of `text` if it is an escaped pair of UTF-16 surrogates without the first backslash.
fn surrogate_pair(text: &str) -> Option<char> {
    let (high, low) = text.get(..SURROGATE_PAIR_BYTES)?.strip_prefix('u')?.split_once(r"\u")?;
    let units = [u16::from_str_radix(high, 16).ok()?, u16::from_str_radix(low, 16).ok()?];
    char::decode_utf16(units).next()?.ok().filter(|decoded| decoded.len_utf16() == 2)
}
