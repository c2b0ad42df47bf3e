//! Parses untrusted JSON into types that contain a [`serde_json::Value`].
//!
//! With the feature `raw_value`, a `Value` parses the string under one reserved key as another document, with a new recursion
//! limit. About 40 KB of such nested documents overflow the stack, which aborts the process.

use serde::de::{Deserialize, Error as _};

const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// The size of that key with its quotes, if every character is escaped.
const ESCAPED_BYTES_MAX: usize = 6 * RESERVED_KEY.len() + 2;

/// Like [`serde_json::from_slice`], but the input cannot evade the recursion limit.
///
/// # Errors
/// The input is not a `T`, or has the key that `serde_json` reserves.
pub fn from_slice<'a, T: Deserialize<'a>>(json: &'a [u8]) -> serde_json::Result<T> {
    check_keys(json)?;
    serde_json::from_slice(json)
}

fn check_keys(json: &[u8]) -> serde_json::Result<()> {
    for (index, window) in json.windows(3).enumerate() {
        if matches!(window, [before, b'"', b'$' | b'\\'] if *before != b'\\')
            && starts_with_reserved_key(&json[index + 1..])
        {
            let message = format!("the key {RESERVED_KEY} is reserved; rename it");
            return Err(serde_json::Error::custom(message));
        }
    }
    Ok(())
}

fn starts_with_reserved_key(json: &[u8]) -> bool {
    let Some(length) = json[1..].iter().take(ESCAPED_BYTES_MAX).position(|byte| *byte == b'"')
    else {
        return false;
    };
    let (string, rest) = json.split_at(length + 2);
    length >= RESERVED_KEY.len()
        && serde_json::from_slice::<String>(string).is_ok_and(|key| key == RESERVED_KEY)
        && rest.trim_ascii_start().starts_with(b":")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_reserved_key_is_rejected_in_every_spelling() {
        let escapes: Vec<_> = RESERVED_KEY.bytes().map(|byte| format!("\\u{byte:04x}")).collect();
        for key in [RESERVED_KEY.to_owned(), RESERVED_KEY.replace('R', "\\u0052"), escapes.concat()]
        {
            let text = format!(r#"[{{"a":1,"{key}" :"1"}}]"#);
            let error = from_slice::<Value>(text.as_bytes()).unwrap_err();
            assert!(error.to_string().contains("is reserved"), "{error}");
        }
    }

    #[test]
    fn other_strings_may_contain_the_reserved_key() {
        let mut value = json!({ "$ref": RESERVED_KEY });
        value[format!("\"{RESERVED_KEY}")] = json!(format!(r#"{{"{RESERVED_KEY}":1}}"#));
        assert_eq!(from_slice::<Value>(value.to_string().as_bytes()).unwrap(), value);
    }
}
