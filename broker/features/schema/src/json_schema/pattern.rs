//! Matches the ECMAScript regular expressions of JSON Schema in linear time.

use std::sync::Arc;

use regex::{Regex, RegexBuilder};

use crate::work::{Undecided, Work};
use crate::{Budget, ValueError};

/// The size limits that are tried in turn, because the library does not report the size of an expression.
const SIZES: [usize; 4] = [4 << 10, 32 << 10, 256 << 10, 1 << 20];

/// The estimated memory of a parsed Unicode class such as `\p{L}`.
const CLASS_BYTES: usize = 16 << 10;

/// The characters that `\s` matches.
const SPACE: &str = r"\t-\r\p{Zs}\u2028\u2029\ufeff";

#[derive(Clone, Debug)]
pub(super) struct Pattern {
    pub(super) source: Arc<str>,
    /// The expression and its size limit. A schema with an unsupported expression is still useful to clients, so only an
    /// attempt to match fails.
    compiled: Option<(Arc<Regex>, usize)>,
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Pattern {
    pub(super) fn new(source: &str, budget: &mut Budget) -> Result<Self, ValueError> {
        let mut pattern = Self { source: source.into(), compiled: None };
        let Some(translated) = translate(source) else { return Ok(pattern) };
        let classes = source.matches(r"\p").count() + source.matches(r"\P").count();
        for size in SIZES {
            // The library builds an automaton and a cache for each direction.
            budget.charge(6 * size + 128 * translated.len() + CLASS_BYTES * classes)?;
            match RegexBuilder::new(&translated)
                .size_limit(size)
                .dfa_size_limit(2 * size)
                .nest_limit(50)
                .build()
            {
                Err(regex::Error::CompiledTooBig(_)) => {}
                result => {
                    pattern.compiled = result.ok().map(|regex| (Arc::new(regex), size));
                    break;
                }
            }
        }
        Ok(pattern)
    }

    pub(super) fn matches(&self, text: &str, work: &mut Work) -> Result<bool, Undecided> {
        let (regex, size) = self.compiled.as_ref().ok_or(Undecided(
            "a pattern of the schema is invalid or too large, or uses lookaround, backreferences or flags; simplify it",
        ))?;
        // The states that are active at once grow with the text, up to the size of the expression.
        work.spend(size / 4096 + text.len() * (1 + text.len() / 16).min(size / 256))?;
        Ok(regex.is_match(text))
    }
}

/// Converts to the library's syntax. Returns `None` for flags, because case folding can take very long to compile.
fn translate(source: &str) -> Option<String> {
    let (mut out, mut characters, mut is_in_class) = (String::new(), source.chars(), false);
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next()? {
                'd' => out.push_str("[0-9]"),
                'D' => out.push_str("[^0-9]"),
                'w' => out.push_str("[[:word:]]"),
                'W' => out.push_str("[[:^word:]]"),
                's' => out.extend(["[", SPACE, "]"]),
                'S' => out.extend(["[^", SPACE, "]"]),
                'b' if is_in_class => out.push('\x08'),
                'b' => out.push_str(r"(?-u:\b)"),
                'B' => out.push_str(r"(?-u:\B)"),
                'c' => out.push(char::from(u8::try_from(characters.next()?).ok()? % 32)),
                literal @ ('<' | '>') => out.push(literal),
                other => out.extend(['\\', other]),
            },
            '[' | '&' | '~' | '(' if is_in_class => out.extend(['\\', character]),
            '(' if characters
                .as_str()
                .strip_prefix('?')
                .is_some_and(|rest| !rest.starts_with([':', '<'])) =>
            {
                return None;
            }
            _ => {
                is_in_class = character == '[' || (is_in_class && character != ']');
                out.push(character);
            }
        }
    }
    Some(out)
}
