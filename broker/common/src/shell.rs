//! Formats names for the commands that messages suggest.
//!
//! Clients choose the names of topics, groups and transactions, and operators paste the commands into a POSIX shell. A
//! name must neither run a command nor act as an option: `-bHOST` is a valid topic name, and would send the operator's
//! credentials to that host.

use std::fmt::Write as _;

use crate::terminal;

/// Returns `text` as one shell word without control characters. It is quoted only if necessary.
pub fn quote(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.,:=/@+".contains(c);
    // zsh expands a leading equals sign.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(terminal::is_control) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    // A quote is written in octal too, so that a shell without `$'...'` still reads one word.
    let mut word = "$'".to_owned();
    for byte in text.bytes() {
        if (b' '..=b'~').contains(&byte) && !b"'\\".contains(&byte) {
            word.push(char::from(byte));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(word, "\\{byte:03o}");
        }
    }
    word + "'"
}

/// Returns an option and its value, as in `--topic orders`.
pub fn option(flag: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{flag}{separator}{}", quote(value))
}

/// Returns `name` as the last argument of a command.
pub fn operand(name: &str) -> String {
    let separator = if name.starts_with('-') { "-- " } else { "" };
    format!("{separator}{}", quote(name))
}

/// Returns `name` and `options` as the last arguments of a command. The options must already be quoted.
pub fn operand_with(name: &str, options: &str) -> String {
    let word = quote(name);
    if name.starts_with('-') { format!("{options} -- {word}") } else { format!("{word} {options}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_word_and_never_an_option() {
        assert_eq!(
            ["a.b", "", "x;y'", "\x15'"].map(quote),
            ["a.b", "''", r"'x;y'\'''", r"$'\025\047'"]
        );
        assert_eq!(option("--topic", "-bhost"), "--topic=-bhost");
        assert_eq!(operand("-bhost"), "-- -bhost");
        assert_eq!(operand_with("-bhost", "-p 1"), "-p 1 -- -bhost");
        assert_eq!(operand_with("orders", "-p 1"), "orders -p 1");
    }
}
