//! Reads `.proto` text within a budget, and converts names and string literals.

use logos as _;
use prost_reflect::prost_types::FileDescriptorProto;

use super::{charge, invalid};
use crate::rejection::InvalidSchema;
use crate::{Budget, NAME_BYTES_MAX};

/// The estimated memory of a token in the parser's syntax tree and in the descriptor.
const TOKEN_BYTES: usize = 512;

/// Returns a descriptor in which names and options are not yet resolved.
pub(super) fn parse(text: &str, work: &mut Budget) -> Result<FileDescriptorProto, InvalidSchema> {
    let text = text.trim_start_matches('\u{feff}');
    // The parser gets spaces instead of comments. It nests block comments, so it could find tokens that were not charged.
    let mut source = String::with_capacity(text.len());
    // The parser copies the options of an `extensions` statement to each of its ranges, and the name in an `extend`
    // statement to each of its fields.
    let mut ranges = 0_usize;
    let mut braces = 0_usize;
    let mut name_bytes = 0;
    for token in tokens(text) {
        match token {
            "extensions" if ranges == 0 => ranges = 1,
            "," if ranges > 0 => ranges += 1,
            "{" if ranges > 0 => braces += 1,
            "}" => braces = braces.saturating_sub(1),
            ";" if braces == 0 => ranges = 0,
            _ => {}
        }
        name_bytes = if token.starts_with(is_word) { name_bytes + token.len() } else { 0 };
        if name_bytes > 3 * NAME_BYTES_MAX {
            return Err(invalid(format!("a name exceeds the limit of {NAME_BYTES_MAX} bytes")));
        }
        let parts = 1 + token.matches('.').count() / 4;
        charge(work, (parts * TOKEN_BYTES + token.len()).saturating_mul(ranges.max(1)))?;
        let skipped = &text[source.len()..token.as_ptr().addr() - text.as_ptr().addr()];
        source.extend(skipped.bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }));
        source.push_str(token);
    }
    // Only the debug form of the error has the line and the column.
    let file =
        protox_parse::parse("default", &source).map_err(|error| invalid(format!("{error:?}")))?;
    Ok(FileDescriptorProto { source_code_info: None, ..file })
}

fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '.')
}

/// Splits text into words, quoted strings and single characters, and skips comments. An unclosed comment is the token `/*`.
pub(super) fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        loop {
            text = text.trim_start();
            text = match text.strip_prefix("/*") {
                Some(comment) => match comment.split_once("*/") {
                    Some((_, rest)) => rest,
                    None => return std::mem::take(&mut text).get(..2),
                },
                None if text.starts_with("//") || text.starts_with('#') => text.split_once('\n')?.1,
                None => break,
            };
        }
        let end = match text.chars().next()? {
            quote @ ('"' | '\'') => {
                let mut is_escaped = true;
                let last = text.find(|character: char| {
                    let is_last = character == '\n' || (character == quote && !is_escaped);
                    is_escaped = character == '\\' && !is_escaped;
                    is_last
                });
                last.map(|last| last + 1)
            }
            first if is_word(first) => text.find(|character| !is_word(character)),
            first => Some(first.len_utf8()),
        };
        let (token, rest) = text.split_at_checked(end.unwrap_or(text.len()))?;
        text = rest;
        Some(token)
    })
}

/// Returns a string literal. Text outside ASCII is not escaped, because Java would read each byte as a character.
pub(super) fn quote(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_ascii() && character != '\'' {
                out.extend((character as u8).escape_ascii().map(char::from));
            } else {
                out.push(character);
            }
        }
        out.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    out + "\""
}

/// Returns the value of a string literal that [`quote`] or the parser wrote.
pub(super) fn unquote(token: &str) -> Option<Vec<u8>> {
    let mut bytes = token.strip_prefix('"')?.strip_suffix('"')?.bytes();
    let mut out = Vec::new();
    while let Some(byte) = bytes.next() {
        out.push(match (byte == b'\\').then(|| bytes.next()).flatten() {
            None => byte,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            Some(b'x') => {
                let mut digit = || char::from(bytes.next()?).to_digit(16);
                (digit()? * 16 + digit()?) as u8
            }
            Some(other) => other,
        });
    }
    Some(out)
}

/// Removes each underscore and capitalizes the next letter, which gives the default JSON name of a field.
pub(super) fn camel_case(name: &str) -> String {
    let mut follows_underscore = false;
    let convert = |letter: char| {
        let is_capital = std::mem::replace(&mut follows_underscore, letter == '_');
        (letter != '_').then_some(if is_capital { letter.to_ascii_uppercase() } else { letter })
    };
    name.chars().filter_map(convert).collect()
}
