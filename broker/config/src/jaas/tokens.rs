//! Tokenizer for JAAS configs that behaves like Java's `StreamTokenizer` as Kafka configures it.
//!
//! Its quirks are preserved because existing files depend on them. An unquoted value ends at any symbol except `-`,
//! `_`, `$` and `.`. A value that starts with a digit is not text. A single `/` starts a comment.

use std::iter::Peekable;
use std::str::Chars;

/// A token of a JAAS config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    End,
    /// A word or a quoted string.
    Text(String),
    /// An unquoted number, which is not valid as text.
    Number,
    Symbol(char),
}

pub(super) struct Tokens<'a> {
    chars: Peekable<Chars<'a>>,
    /// An additional character that is treated as a letter.
    extra_letter: Option<char>,
}

impl<'a> Tokens<'a> {
    /// Tokenizes a `sasl.jaas.config` value.
    pub(super) fn for_property(text: &'a str) -> Self {
        Self { chars: text.chars().peekable(), extra_letter: None }
    }

    /// Tokenizes a JAAS file. The JDK's file parser treats `*` as a letter.
    pub(super) fn for_file(text: &'a str) -> Self {
        Self { chars: text.chars().peekable(), extra_letter: Some('*') }
    }

    pub(super) fn next(&mut self) -> Token {
        loop {
            while self.chars.next_if(|c| *c <= ' ').is_some() {}
            let Some(first) = self.chars.next() else { return Token::End };
            match first {
                '-' if !self.chars.peek().is_some_and(|c| matches!(c, '.' | '0'..='9')) => {
                    return Token::Symbol('-');
                }
                '-' | '.' | '0'..='9' => return self.number(first),
                '"' | '\'' => return Token::Text(self.quoted(first)),
                '/' => self.skip_comment(),
                letter if self.is_letter(letter) => return Token::Text(self.word(letter)),
                symbol => return Token::Symbol(symbol),
            }
        }
    }

    fn is_letter(&self, c: char) -> bool {
        c.is_ascii_alphabetic()
            || matches!(c, '-' | '_' | '$' | '\u{a0}'..)
            || self.extra_letter == Some(c)
    }

    fn word(&mut self, first: char) -> String {
        let mut word = String::from(first);
        while let Some(&c) = self.chars.peek()
            && (self.is_letter(c) || is_number_char(c))
        {
            word.push(c);
            self.chars.next();
        }
        word
    }

    fn number(&mut self, first: char) -> Token {
        let mut has_point = first == '.';
        while let Some(c) = self.chars.next_if(|c| c.is_ascii_digit() || *c == '.' && !has_point) {
            has_point |= c == '.';
        }
        Token::Number
    }

    /// Reads up to the closing quote, which is dropped, or to the end of the line.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(c) = self.chars.next_if(|c| !matches!(c, '\n' | '\r')) {
            match c {
                _ if c == quote => break,
                '\\' => text.extend(self.escaped()),
                c => text.push(c),
            }
        }
        text
    }

    /// Decodes the escape sequence after a backslash.
    fn escaped(&mut self) -> Option<char> {
        let c = self.chars.next()?;
        let octal = |c: &char| c.is_digit(8);
        Some(match c {
            '0'..='7' => {
                let digits_max = if c <= '3' { 3 } else { 2 };
                let mut code = c.to_digit(8)?;
                for _ in 1..digits_max {
                    let Some(digit) = self.chars.next_if(octal) else { break };
                    code = 8 * code + digit.to_digit(8)?;
                }
                char::from_u32(code)?
            }
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            c => c,
        })
    }

    fn skip_comment(&mut self) {
        // The character after the slash always belongs to the comment, even if it is a line break.
        if self.chars.next() != Some('*') {
            while self.chars.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
            return;
        }
        let mut before = '\0';
        for c in self.chars.by_ref() {
            if c == '/' && before == '*' {
                return;
            }
            before = c;
        }
    }
}

fn is_number_char(c: char) -> bool {
    matches!(c, '-' | '.' | '0'..='9')
}
