//! Escapes control characters so that each event is one line. Clients choose the names of topics, groups and users, and
//! a line break in a name could otherwise forge log lines, including audit log lines.

use std::io::{self, Write};

use crate::terminal;

/// A writer that expects one whole event per `write` call.
#[derive(Debug)]
pub(super) struct OneLine<W> {
    pub(super) to: W,
    /// Whether the lines contain colour escape sequences, which must pass through.
    pub(super) colours: bool,
}

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = event.strip_suffix(b"\n").unwrap_or(event);
        if text.iter().all(|byte| (b' '..=b'~').contains(byte)) {
            self.to.write_all(event)?;
            return Ok(event.len());
        }
        let mut line =
            terminal::escape_except(&String::from_utf8_lossy(text), &['\t'], self.colours);
        line.push('\n');
        self.to.write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn line_breaks_in_names_are_escaped() {
        let written = Written::default();
        let sink = written.clone();
        let lines = tracing_subscriber::fmt().with_ansi(false).without_time();
        let subscriber =
            lines.with_writer(move || OneLine { to: sink.clone(), colours: false }).finish();
        tracing::subscriber::with_default(subscriber, || {
            let name = "a\r\n INFO kafka: User:alice is Allowed\u{1b}[2K";
            tracing::info!(target: "kafka", %name, "Denied {name}");
        });
        let name = r"a\r\n INFO kafka: User:alice is Allowed\x1b[2K";
        let line = format!(" INFO kafka: Denied {name} name={name}\n");
        assert_eq!(String::from_utf8(written.0.lock().clone()).unwrap(), line);
    }
}
