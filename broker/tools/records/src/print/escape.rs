//! Formats arbitrary bytes as readable text.

use std::fmt::Write as _;

use node_common::terminal;

/// Formats bytes on one line, escaping control characters and invalid UTF-8 as `\xNN`.
#[must_use]
pub fn escaped(bytes: &[u8]) -> String {
    let mut out = String::new();
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => out.push_str("\\\\"),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                control if terminal::is_control(control) => {
                    let mut buffer = [0; 4];
                    hex(control.encode_utf8(&mut buffer).as_bytes(), &mut out);
                }
                other => out.push(other),
            }
        }
        hex(chunk.invalid(), &mut out);
    }
    out
}

fn hex(bytes: &[u8], out: &mut String) {
    for byte in bytes {
        let _ = write!(out, "\\x{byte:02x}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_non_text_bytes() {
        assert_eq!(escaped("grüße\t\u{7}\\".as_bytes()), r"grüße\t\x07\\");
        assert_eq!(escaped(&[b'a', 0xff, 0, b'b']), r"a\xff\x00b");
    }
}
