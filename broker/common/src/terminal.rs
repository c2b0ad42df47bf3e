//! Escapes the characters with which a client-chosen name could forge output or control an operator's terminal.

use std::fmt::Write as _;

/// The escape sequences of the styles that the CLI and the log use. None of them hides text or moves the cursor.
const STYLES: [&str; 9] = [
    "\x1b[0m", "\x1b[1m", "\x1b[2m", "\x1b[3m", "\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[34m",
    "\x1b[35m",
];

/// Returns whether `c` is a control character, a line separator, or an override of the text direction.
pub fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns `text` on one line, with all control characters escaped.
pub fn escape(text: &str) -> String {
    escape_except(text, &[], false)
}

/// Escapes the control characters other than `kept`. If `keeps_styles` is true, bold and coloured text stays as it is.
///
/// The control characters that JSON allows in a string become `\uXXXX`, so a JSON string keeps its value.
pub fn escape_except(text: &str, kept: &[char], keeps_styles: bool) -> String {
    let is_style =
        |at: usize| keeps_styles && STYLES.iter().any(|style| text[at..].starts_with(style));
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if !is_control(c) || kept.contains(&c) || is_style(at) {
            out.push(c);
        } else if c < ' ' {
            out.extend((c as u8).escape_ascii().map(char::from));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(out, "\\u{:04x}", u32::from(c));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_all_but_the_permitted_controls() {
        assert_eq!(escape("ü\n\x1b[1m\u{9b}\u{202e}"), r"ü\n\x1b[1m\u009b\u202e");
        assert_eq!(escape_except("\x1b[1m\x1b[8m\r\n", &['\n'], true), "\x1b[1m\\x1b[8m\\r\n");
    }
}
