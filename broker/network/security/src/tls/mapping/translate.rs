//! Translates a `java.util.regex` pattern to the syntax of `fancy_regex`.
//!
//! The same text often has different meanings: Java's character classes and `(?i)` cover only ASCII, and `\h`, `\v`
//! and `\<` are unrelated. A rule that matches more names than in Kafka lets a certificate impersonate another
//! principal, so every construct is either translated or rejected.
//!
//! One difference remains: Java's `$` also matches before a final line terminator. A rule must match the whole name,
//! so a `$` at the end of a rule accepts the same names.

/// The part of a pattern that cannot be translated.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not supported; rewrite the rule without it")]
pub struct Unsupported(String);

/// Java's `.` excludes five line terminators.
const DOT: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";

const SPACE: &str = r" \t\n\x0B\f\r";

/// The members of `\d` and its siblings. The upper-case letter negates the class.
const SHORTHAND_CLASSES: [(char, &str); 5] = [
    ('d', "0-9"),
    ('w', "A-Za-z0-9_"),
    ('s', SPACE),
    ('h', r" \t\x{a0}\x{1680}\x{180e}\x{2000}-\x{200a}\x{202f}\x{205f}\x{3000}"),
    ('v', r"\n\x0B\f\r\x{85}\x{2028}\x{2029}"),
];

/// The members of `\p{Lower}` and its siblings.
const POSIX_CLASSES: [(&str, &str); 13] = [
    ("Lower", "a-z"),
    ("Upper", "A-Z"),
    ("ASCII", r"\x00-\x7F"),
    ("Alpha", "A-Za-z"),
    ("Digit", "0-9"),
    ("Alnum", "A-Za-z0-9"),
    ("Punct", "[:punct:]"),
    ("Graph", "[:graph:]"),
    ("Print", "[:print:]"),
    ("Blank", r" \t"),
    ("Cntrl", r"\x00-\x1F\x7F"),
    ("XDigit", "0-9A-Fa-f"),
    ("Space", SPACE),
];

/// The name endings of the Unicode properties whose meaning `(?i)` changes in Java.
const CASE_PROPERTIES: [&str; 6] = ["lu", "ll", "lt", "lower", "upper", "case"];

#[derive(Clone, Copy, Default)]
struct Flags {
    ignore_case: bool,
    dot_all: bool,
}

/// An element that may appear both inside and outside a character class.
enum Atom {
    Literal(char),
    /// A class in the target syntax.
    Class(String),
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
    flags: Flags,
    /// The flags to restore at the end of each open group.
    groups: Vec<Flags>,
}

/// Returns an equivalent pattern with the same capture groups. Compiling it reports the remaining syntax errors.
pub(super) fn translate(java: &str) -> Result<String, Unsupported> {
    let java = expand_quotes(java);
    let mut translator =
        Translator { rest: &java, out: String::new(), flags: Flags::default(), groups: Vec::new() };
    while !translator.rest.is_empty() {
        translator.element()?;
    }
    Ok(translator.out)
}

/// Replaces each `\Q...\E` with escapes for its characters.
fn expand_quotes(mut java: &str) -> String {
    let mut out = String::new();
    while let Some((before, escaped)) = java.split_once('\\') {
        out.push_str(before);
        let mut chars = escaped.chars();
        java = match chars.next() {
            Some('Q') => {
                let quoted = chars.as_str();
                let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
                out.extend(text.chars().map(hex_escape));
                after
            }
            other => {
                out.push('\\');
                out.extend(other);
                chars.as_str()
            }
        };
    }
    out + java
}

fn hex_escape(c: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(c))
}

fn bracketed(members: &str, is_negated: bool) -> Atom {
    Atom::Class(format!("[{}{members}]", if is_negated { "^" } else { "" }))
}

impl<'a> Translator<'a> {
    fn next_char(&mut self) -> Result<char, Unsupported> {
        let mut chars = self.rest.chars();
        let c = chars.next().ok_or_else(|| Unsupported("an incomplete expression".to_owned()))?;
        self.rest = chars.as_str();
        Ok(c)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Consumes the text up to and including `end`, and returns it without `end`.
    fn until(&mut self, end: char) -> Result<&'a str, Unsupported> {
        let missing = || Unsupported(format!("an expression without the closing {end}"));
        let (text, rest) = self.rest.split_once(end).ok_or_else(missing)?;
        self.rest = rest;
        Ok(text)
    }

    fn element(&mut self) -> Result<(), Unsupported> {
        let translated = match self.next_char()? {
            '(' => self.open_group()?,
            ')' => {
                self.flags = self.groups.pop().unwrap_or(self.flags);
                ")".to_owned()
            }
            '[' => self.class()?,
            '{' => format!("{{{}}}", self.until('}')?),
            '.' if self.flags.dot_all => "(?s:.)".to_owned(),
            '.' => DOT.to_owned(),
            operator @ ('^' | '$' | '|' | '*' | '+' | '?') => operator.to_string(),
            '\\' => self.escape_outside_class()?,
            c => self.range(c, c),
        };
        self.out.push_str(&translated);
        Ok(())
    }

    /// Translates the start of a group. Flags are applied here and do not appear in the output.
    fn open_group(&mut self) -> Result<String, Unsupported> {
        self.groups.push(self.flags);
        if !self.skip("?") {
            return Ok("(".to_owned());
        }
        if let Some(kind) = ["=", "!", ">", "<=", "<!"].into_iter().find(|kind| self.skip(kind)) {
            return Ok(format!("(?{kind}"));
        }
        if self.skip("<") {
            return Ok(format!("(?<{}>", self.until('>')?));
        }
        let mut is_enabled = true;
        loop {
            match self.next_char()? {
                '-' => is_enabled = false,
                'i' => self.flags.ignore_case = is_enabled,
                's' => self.flags.dot_all = is_enabled,
                ':' => return Ok("(?:".to_owned()),
                ')' => {
                    // The flags stay in force until the enclosing group ends.
                    self.groups.pop();
                    return Ok(String::new());
                }
                flag => return Err(Unsupported(format!("the flag (?{flag})"))),
            }
        }
    }

    /// Translates a character class after its `[`.
    fn class(&mut self) -> Result<String, Unsupported> {
        let start = if self.skip("^") { "[^" } else { "[" };
        let mut members = String::new();
        loop {
            let member = match self.next_char()? {
                ']' if !members.is_empty() => return Ok(format!("{start}{members}]")),
                '[' => self.class()?,
                '&' if self.skip("&") => "&&".to_owned(),
                c => match self.atom(c)? {
                    Atom::Class(class) => class,
                    Atom::Literal(first) => {
                        let last = self.range_end()?.unwrap_or(first);
                        self.range(first, last)
                    }
                },
            };
            members.push_str(&member);
        }
    }

    /// Consumes the `-z` of `a-z`, if it follows.
    fn range_end(&mut self) -> Result<Option<char>, Unsupported> {
        if self.rest.starts_with("-]") || self.rest.starts_with("-[") || !self.skip("-") {
            return Ok(None);
        }
        let c = self.next_char()?;
        match self.atom(c)? {
            Atom::Literal(last) => Ok(Some(last)),
            Atom::Class(_) => Err(Unsupported("a range that ends in a class".to_owned())),
        }
    }

    /// Returns a class for `first..=last`. With `(?i)` it also has the other case of each ASCII letter.
    fn range(&self, first: char, last: char) -> String {
        let letters = ('A'..='Z').flat_map(|upper| {
            let lower = upper.to_ascii_lowercase();
            [(upper, lower), (lower, upper)]
        });
        let other_case: String = letters
            .filter(|(letter, _)| self.flags.ignore_case && (first..=last).contains(letter))
            .map(|(_, other)| other)
            .collect();
        format!("[{}-{}{other_case}]", hex_escape(first), hex_escape(last))
    }

    fn escape_outside_class(&mut self) -> Result<String, Unsupported> {
        if let Some(anchor) = ["A", "z", "b", "B"].into_iter().find(|anchor| self.skip(anchor)) {
            return Ok(format!(r"\{anchor}"));
        }
        if self.skip("Z") {
            return Ok("$".to_owned());
        }
        let group = if self.skip("k<") {
            format!("k<{}>", self.until('>')?)
        } else if self.rest.starts_with(|c| matches!(c, '1'..='9')) {
            let digits: String = self.rest.chars().take_while(char::is_ascii_digit).collect();
            self.skip(&digits);
            digits
        } else {
            return Ok(match self.atom('\\')? {
                Atom::Literal(c) => self.range(c, c),
                Atom::Class(class) => class,
            });
        };
        if self.flags.ignore_case {
            return Err(Unsupported("a back reference with (?i)".to_owned()));
        }
        Ok(format!(r"\{group}"))
    }

    /// Reads the atom that starts with `first`, which has been consumed.
    fn atom(&mut self, first: char) -> Result<Atom, Unsupported> {
        if first != '\\' {
            return Ok(Atom::Literal(first));
        }
        let c = self.next_char()?;
        let shorthand = SHORTHAND_CLASSES.iter().find(|(name, _)| name.eq_ignore_ascii_case(&c));
        if let Some((_, members)) = shorthand {
            return Ok(bracketed(members, c.is_ascii_uppercase()));
        }
        Ok(Atom::Literal(match c {
            'p' | 'P' => return self.property(c == 'P'),
            't' => '\t',
            'n' => '\n',
            'r' => '\r',
            'f' => '\x0c',
            'a' => '\x07',
            'e' => '\x1b',
            'x' if self.skip("{") => code_point(self.until('}')?)?,
            'x' => self.hex_digits(2)?,
            'u' => self.hex_digits(4)?,
            c if c.is_ascii_alphanumeric() => return Err(Unsupported(format!(r"the escape \{c}"))),
            c => c,
        }))
    }

    fn hex_digits(&mut self, count: usize) -> Result<char, Unsupported> {
        let digits: Result<String, _> = (0..count).map(|_| self.next_char()).collect();
        code_point(&digits?)
    }

    /// Translates the rest of `\p{Name}` or `\pN`.
    fn property(&mut self, is_negated: bool) -> Result<Atom, Unsupported> {
        let mut name =
            if self.skip("{") { self.until('}')?.to_owned() } else { self.next_char()?.into() };
        if self.flags.ignore_case && matches!(&*name, "Lower" | "Upper") {
            "Alpha".clone_into(&mut name);
        }
        if let Some((_, members)) = POSIX_CLASSES.iter().find(|(posix, _)| *posix == name) {
            return Ok(bracketed(members, is_negated));
        }
        let lower_case = name.to_ascii_lowercase();
        if self.flags.ignore_case && CASE_PROPERTIES.iter().any(|end| lower_case.ends_with(end)) {
            return Err(Unsupported(format!(r"\p{{{name}}} with (?i)")));
        }
        Ok(bracketed(&format!(r"\p{{{name}}}"), is_negated))
    }
}

fn code_point(hex: &str) -> Result<char, Unsupported> {
    let c = u32::from_str_radix(hex, 16).ok().and_then(char::from_u32);
    c.ok_or_else(|| Unsupported(format!("the code point {hex}")))
}
