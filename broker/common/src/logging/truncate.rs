//! Limits the length of the message and of each field of a log line.
//!
//! Clients choose the names that appear in log lines, and a name can be as large as a request. The number of fields is
//! fixed by the code, so the limit for fields also bounds the line.

use std::fmt::{self, Write as _};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::{RecordFields, VisitOutput as _};
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};

const HEAD_BYTES: usize = 3 << 10;

/// The end of a long text is kept too. Otherwise a client could hide the reason that follows its name in a message.
const TAIL_BYTES: usize = 1 << 10;

/// Formats `text`. If it is longer than 4 KiB, its middle is replaced with the number of omitted bytes.
pub fn truncated(text: impl fmt::Display) -> String {
    let mut ends = Ends::default();
    // Only a broken `Display` implementation fails, and its partial output is still useful.
    let _ = write!(ends, "{text}");
    match ends {
        Ends { head, tail, omitted: 0 } => head + &tail,
        Ends { head, tail, omitted } => format!("{head}[{omitted} bytes omitted]{tail}"),
    }
}

/// The first and last bytes of a text, collected without holding the whole text in memory.
#[derive(Default)]
struct Ends {
    head: String,
    tail: String,
    omitted: usize,
}

impl fmt::Write for Ends {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let is_head_full = self.omitted > 0 || !self.tail.is_empty();
        let capacity = if is_head_full { 0 } else { HEAD_BYTES - self.head.len() };
        let (head, rest) = text.split_at(text.floor_char_boundary(capacity));
        self.head.push_str(head);
        let excess = (self.tail.len() + rest.len()).saturating_sub(TAIL_BYTES);
        let from_tail = self.tail.ceil_char_boundary(excess);
        let (skipped, kept) =
            rest.split_at(rest.ceil_char_boundary(excess.saturating_sub(from_tail)));
        self.tail.drain(..from_tail);
        self.tail.push_str(kept);
        self.omitted += from_tail + skipped.len();
        Ok(())
    }
}

/// Passes truncated values to another visitor.
pub(super) struct Truncate<'a>(pub(super) &'a mut dyn Visit);

impl Visit for Truncate<'_> {
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.record_i64(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.record_u64(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.record_bool(field, value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.record_str(field, &truncated(value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.record_debug(field, &format_args!("{}", truncated(format_args!("{value:?}"))));
    }
}

/// The default text format for fields, with truncated values.
#[derive(Debug)]
pub(super) struct TruncatedFields;

impl<'w> FormatFields<'w> for TruncatedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut formatter = DefaultVisitor::new(writer, true);
        fields.record(&mut Truncate(&mut formatter));
        formatter.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_keeps_both_ends() {
        let longest = "a".repeat(HEAD_BYTES + TAIL_BYTES);
        assert_eq!(truncated(&longest), longest);
        let head = "a".repeat(HEAD_BYTES);
        let tail = "a".repeat(TAIL_BYTES - 1);
        assert_eq!(
            truncated(format_args!("{longest}z")),
            format!("{head}[1 bytes omitted]{tail}z")
        );
    }

    #[test]
    fn result_does_not_depend_on_how_the_text_is_written() {
        for padding in ["", "a", "aa"] {
            let text = format!("{padding}{}{padding}", "€".repeat(5000));
            let by_char = fmt::from_fn(|f| text.chars().try_for_each(|c| f.write_char(c)));
            let short = truncated(&text);
            assert_eq!(truncated(by_char), short);
            let (head, rest) = short.split_once('[').unwrap();
            let (omitted, tail) = rest.split_once(" bytes omitted]").unwrap();
            assert!(text.starts_with(head) && text.ends_with(tail));
            assert_eq!(head.len() + omitted.parse::<usize>().unwrap() + tail.len(), text.len());
        }
    }
}
