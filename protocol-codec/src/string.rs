//! Strings that are slices of a frame.

/// A reference-counted UTF-8 string. It hashes, compares and borrows like a `str`, so a map keyed by it can be queried
/// with a `&str`.
///
/// A string from a request keeps the whole frame alive. Copy any string that outlives its request, such as a group ID
/// or a topic name in the metadata.
pub type StrBytes = bytestring::ByteString;

/// Decodes possibly invalid UTF-8 as Java does, with U+FFFD for each invalid sequence. It differs from
/// [`String::from_utf8_lossy`] only for an encoded surrogate, which gets one replacement character instead of three.
pub(crate) fn decode_as_java(mut bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    while let Some(chunk) = bytes.utf8_chunks().next() {
        text.push_str(chunk.valid());
        let (_, rest) = bytes.split_at(chunk.valid().len());
        let unreadable = match rest {
            [] => break,
            [0xed, 0xa0..=0xbf, 0x80..=0xbf, ..] => 3,
            [0xed, 0xa0..=0xbf, ..] => 2,
            _ => chunk.invalid().len(),
        };
        text.push(char::REPLACEMENT_CHARACTER);
        (_, bytes) = rest.split_at(unreadable);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected strings come from `new String(bytes, UTF_8)` in OpenJDK 17.
    #[test]
    fn unreadable_bytes_are_replaced_as_in_java() {
        for (bytes, text) in [
            (&b"plain"[..], "plain"),
            ("Grüße, 城 🏰".as_bytes(), "Grüße, 城 🏰"),
            (b"Gr\xfc\xdfe", "Gr\u{fffd}\u{fffd}e"),
            (b"\xc0\x80", "\u{fffd}\u{fffd}"),
            (b"\xe5\x9f", "\u{fffd}"),
            (b"\xe5\x9fA", "\u{fffd}A"),
            (b"\xe0\x80\x80", "\u{fffd}\u{fffd}\u{fffd}"),
            (b"\xf0\x9f\x8f", "\u{fffd}"),
            (b"\xf4\x90\x80\x80", "\u{fffd}\u{fffd}\u{fffd}\u{fffd}"),
            (b"\xed\xa0\xbd\xed\xb8\x80!", "\u{fffd}\u{fffd}!"),
            (b"\xed\xa0", "\u{fffd}"),
            (b"\xed\xa0A", "\u{fffd}A"),
        ] {
            assert_eq!(decode_as_java(bytes), text, "{bytes:x?}");
        }
    }
}
