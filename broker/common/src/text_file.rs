//! Reads text as editors save it. Every text file that a user supplies passes through [`decoded`].

use std::borrow::Cow;
use std::io::{self, ErrorKind, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;

/// Removes a byte order mark, and converts the UTF-16 text after one to UTF-8. All other bytes pass unchanged.
pub fn decoded(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input)
}

/// The [`decoded`] contents of a file, whose format decides what its non-ASCII bytes mean.
#[derive(Debug)]
pub struct Text(Vec<u8>);

impl Text {
    /// Reads `input` to its end.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn read(mut input: impl Read) -> io::Result<Self> {
        let mut bytes = Vec::new();
        decoded(&mut input as &mut dyn Read).read_to_end(&mut bytes)?;
        Ok(Self(bytes))
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Returns the text of a format that is defined as UTF-8.
    ///
    /// # Errors
    /// The text has another encoding.
    pub fn into_utf8(self) -> io::Result<String> {
        String::from_utf8(self.0).map_err(|error| {
            let valid = error.as_bytes().iter().take(error.utf8_error().valid_up_to());
            let line = valid.filter(|byte| **byte == b'\n').count() + 1;
            let message = format!("line {line} is not UTF-8 text; save the file as UTF-8");
            io::Error::new(ErrorKind::InvalidData, message)
        })
    }

    /// Returns the text with U+FFFD for each byte that is not UTF-8, for a format whose comments may have any encoding.
    pub fn to_utf8_lossy(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.0)
    }

    /// Returns the text as ISO-8859-1, which is how Java reads a properties file.
    pub fn to_latin1(&self) -> String {
        self.0.iter().copied().map(char::from).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_order_mark_gives_the_text_of_a_clean_file() {
        let utf16 =
            |order: fn(u16) -> [u8; 2]| "\u{feff}Grüße".encode_utf16().flat_map(order).collect();
        let files: [Vec<u8>; 4] = [
            "Grüße".into(),
            "\u{feff}Grüße".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for file in files {
            let text = Text::read(&file[..]).unwrap();
            assert_eq!(text.to_latin1(), "Gr\u{c3}\u{bc}\u{c3}\u{9f}e");
            assert_eq!(text.into_utf8().unwrap(), "Grüße");
        }
    }

    #[test]
    fn names_the_line_that_is_not_utf8() {
        let text = Text::read(&b"a\nGr\xfc\xdfe"[..]).unwrap();
        assert_eq!(text.to_latin1(), "a\nGrüße");
        assert!(text.into_utf8().unwrap_err().to_string().starts_with("line 2 is not UTF-8"));
    }
}
