//! Colour on terminals, and the confirmation line that follows every change.
//!
//! Colour is off until [`enable`] is called. The `kafka-*.sh` replacements never call it, because scripts parse their
//! output.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::OnceLock;

use anstyle::AnsiColor;
use node_common::terminal;

static COLOURED: OnceLock<ColouredStreams> = OnceLock::new();

#[derive(Clone, Copy, Debug)]
struct ColouredStreams {
    stdout: bool,
    stderr: bool,
}

/// The meaning of a piece of text, which selects its colour. The text must be understandable without the colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// Healthy or complete: green.
    Good,
    /// Degraded or in progress: yellow.
    Warning,
    /// Unavailable or failed: red.
    Bad,
    /// A title or table heading: bold.
    Heading,
}

impl Style {
    /// Returns `text` in this style if stdout is coloured, and unchanged otherwise. Never use the result in JSON.
    pub(super) fn paint(self, text: impl Display) -> String {
        self.paint_if(COLOURED.get().is_some_and(|streams| streams.stdout), text)
    }

    /// Like [`Self::paint`], for text that is written to stderr.
    pub(super) fn paint_stderr(self, text: impl Display) -> String {
        self.paint_if(COLOURED.get().is_some_and(|streams| streams.stderr), text)
    }

    fn paint_if(self, is_coloured: bool, text: impl Display) -> String {
        let style = match self {
            _ if !is_coloured => return text.to_string(),
            Self::Good => AnsiColor::Green.on_default(),
            Self::Warning => AnsiColor::Yellow.on_default(),
            Self::Bad => AnsiColor::Red.on_default(),
            Self::Heading => anstyle::Style::new().bold(),
        };
        format!("{}{text}{}", style.render(), style.render_reset())
    }
}

/// Turns on colour for each of stdout and stderr that supports it.
pub(super) fn enable() {
    let variable = |name: &str| std::env::var(name).ok();
    COLOURED.get_or_init(|| ColouredStreams {
        stdout: uses_colour(io::stdout().is_terminal(), variable),
        stderr: uses_colour(io::stderr().is_terminal(), variable),
    });
}

/// Applies the conventions of no-color.org and bixense.com/clicolors. `NO_COLOR` has the highest precedence.
fn uses_colour(is_terminal: bool, variable: impl Fn(&str) -> Option<String>) -> bool {
    let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
    let is_forced = variable("CLICOLOR_FORCE").is_some_and(|value| value != "0");
    let is_capable = is_terminal && variable("TERM").as_deref() != Some("dumb");
    variable("NO_COLOR").is_none() && (is_forced || is_capable)
}

/// Escapes the control characters in a command's output, except for line breaks, tabs and styles.
pub(super) fn escape_lines(text: &str) -> String {
    terminal::escape_except(text, &['\n', '\t'], is_enabled())
}

/// Escapes the control characters in a table cell or a line, except for styles.
pub(super) fn escape_cell(text: &str) -> String {
    terminal::escape_except(text, &[], is_enabled())
}

/// Joins lines, each of which stays one line.
pub(super) fn join_lines(lines: &[String]) -> String {
    lines.iter().map(|line| escape_cell(line)).collect::<Vec<_>>().join("\n")
}

fn is_enabled() -> bool {
    COLOURED.get().is_some_and(|streams| streams.stdout || streams.stderr)
}

/// Returns the number of characters that a terminal displays for `text`, which may contain styles.
pub(super) fn visible_width(text: &str) -> usize {
    let mut parts = text.split('\x1b');
    let before_first_style = parts.next();
    let styled = parts.map(|part| part.split_once('m').map_or(part, |(_, visible)| visible));
    before_first_style.into_iter().chain(styled).map(|part| part.chars().count()).sum()
}

/// Confirms a completed change on stderr, with a sentence such as `Deleted topic orders.`
pub(super) fn print_done(sentence: &str) {
    print_line(Style::Good, sentence);
}

/// States on stderr that `--dry-run` prevented the change.
pub(super) fn print_dry_run() {
    print_line(Style::Warning, "Dry run: nothing was changed.");
}

fn print_line(style: Style, sentence: &str) {
    // There is nowhere to report a failure to write to stderr.
    let _ = writeln!(io::stderr(), "{}", style.paint_stderr(escape_cell(sentence)));
}

/// Formats a count as `1 partition` or `3 partitions`.
pub(super) fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    let suffix = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_color_overrides_terminal_and_force() {
        for (is_terminal, variables, expected) in [
            (true, &[][..], true),
            (false, &[], false),
            (true, &[("NO_COLOR", "1")], false),
            (true, &[("NO_COLOR", "")], true),
            (true, &[("TERM", "dumb")], false),
            (false, &[("CLICOLOR_FORCE", "1")], true),
            (false, &[("CLICOLOR_FORCE", "0")], false),
            (true, &[("CLICOLOR_FORCE", "1"), ("NO_COLOR", "1")], false),
        ] {
            let variable = |name: &str| {
                variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
            };
            assert_eq!(uses_colour(is_terminal, variable), expected, "{is_terminal} {variables:?}");
        }
    }

    #[test]
    fn styles_have_no_width() {
        let text = format!("m {} größe", Style::Bad.paint_if(true, "mm"));
        assert!(text.contains("\x1b[31m"));
        assert_eq!(visible_width(&text), 10);
    }
}
