//! Validates topic names, with Kafka's error messages.

/// The maximum length of a topic name. With a partition index appended, it is still a valid directory name.
pub const TOPIC_NAME_LENGTH_MAX: usize = 249;

/// Kafka's metadata topic. It is not part of the image and cannot be created.
pub const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

/// Returns Kafka's error message for an invalid name, or `None` if the name is valid.
pub fn invalid_reason(name: &str) -> Option<String> {
    let reason = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if name == "." {
        "'.' is not allowed".to_owned()
    } else if name == ".." {
        "'..' is not allowed".to_owned()
    } else if name.encode_utf16().count() > TOPIC_NAME_LENGTH_MAX {
        format!(
            "the length of '{name}' is longer than the max allowed length {TOPIC_NAME_LENGTH_MAX}"
        )
    } else if !name.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_".contains(&b)) {
        format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, \
             '.', '_' and '-'"
        )
    } else {
        return None;
    };
    Some(format!("Topic name is invalid: {reason}"))
}
