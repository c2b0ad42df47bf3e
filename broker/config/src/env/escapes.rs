//! Decodes the value of a `KAFKA_*` variable as Kafka receives it.
//!
//! The Apache, Confluent and Bitnami images write `key=value` to a properties file without escaping it. A backslash
//! therefore starts an escape or continues the line, and a further line can set another config.

use node_common::java_text;

use crate::error::ConfigError;
use crate::properties;
use crate::settings::{Origin, Setting, broker_key};

/// Returns the value of `key`, followed by the configs that further lines of `text` set.
///
/// A line that sets no config stays in the value. Kafka would cut a PEM text off after its first line.
///
/// # Errors
/// A `\uXXXX` escape is malformed.
pub(super) fn configs(
    key: &str,
    text: &str,
    origin: &Origin,
) -> Result<Vec<(String, Setting)>, ConfigError> {
    let mut file = "key=".to_owned();
    for (number, line) in text.lines().enumerate() {
        if number > 0 {
            let is_continued =
                file.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1;
            file.push_str(if is_continued || is_own_entry(line) { "\n" } else { "\\n" });
        }
        file.push_str(line);
    }
    let setting = |value: &str| Setting { value: value.to_owned(), origin: origin.clone() };
    let properties = properties::parse(&file).map_err(|_| ConfigError::Rejected {
        at: Some(&setting("")).into(),
        message: "four hexadecimal digits must follow \\u, as in a properties file; write a \
                  backslash as \\\\"
            .to_owned(),
    })?;
    let configs = properties.into_iter().map(|property| {
        let key = if property.line == 1 { key.to_owned() } else { property.key };
        (key, setting(java_text::trim_end(&property.value)))
    });
    Ok(configs.collect())
}

/// Returns whether a line is a comment or sets a config.
fn is_own_entry(line: &str) -> bool {
    let line = line.trim_start();
    let key = line.split_once(['=', ':']).map(|(key, _)| key.trim_end());
    line.starts_with('#') || key.and_then(broker_key).is_some()
}

/// Returns a password that an image's script copies to the properties file.
///
/// # Errors
/// A `\uXXXX` escape is malformed.
pub(crate) fn password(text: &str, origin: &Origin) -> Result<Setting, ConfigError> {
    let first = configs("", text, origin)?.into_iter().next();
    let value = first.map(|(_, setting)| setting.value).unwrap_or_default();
    Ok(Setting { value, origin: origin.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        let configs = configs("k", text, &Origin::Override).unwrap();
        configs.into_iter().map(|(key, setting)| format!("{key}={}", setting.value)).collect()
    }

    #[test]
    fn decodes_a_value_as_a_line_of_a_properties_file() {
        assert_eq!(lines(r"RULE:^CN=(\\w+)$/$1/,DEFAULT"), [r"k=RULE:^CN=(\w+)$/$1/,DEFAULT"]);
        assert_eq!(lines(" a \\\n  b=\"c\";\n"), ["k=a b=\"c\";"]);
        assert_eq!(lines(r"a\nb\u00fc"), ["k=a\nbü"]);
        assert_eq!(lines(""), ["k="]);
        assert_eq!(lines("=Grüße"), ["k==Grüße"]);
        assert!(configs("k", r"C:\users", &Origin::Override).is_err());
    }

    #[test]
    fn a_further_line_sets_a_config_or_stays_in_the_value() {
        assert_eq!(lines("1\n# why\nsuper.users = User:a"), ["k=1", "super.users=User:a"]);
        let pem = "-----BEGIN A-----\nAA==\n-----END A-----";
        assert_eq!(lines(pem), [format!("k={pem}")]);
        assert_eq!(lines("a\\\\\n password=\"b\";"), ["k=a\\\n password=\"b\";"]);
    }
}
