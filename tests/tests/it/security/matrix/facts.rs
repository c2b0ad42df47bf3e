//! Extracts the information that a response reveals.

use std::collections::BTreeSet;

/// Fields whose values differ between brokers. Only their presence is compared.
const VARIES: &[&str] = &[
    "base_offset",
    "cluster_id",
    "committed_offset",
    "coordinator_epoch",
    "end_offset",
    "high_watermark",
    "host",
    "key",
    "last_stable_offset",
    "leader_epoch",
    "log_append_time_ms",
    "log_dir",
    "log_start_offset",
    "low_watermark",
    "offset",
    "partition_size",
    "port",
    "producer_id",
    "throttle_time_ms",
    "timestamp",
    "topic_id",
    "total_bytes",
    "usable_bytes",
];

/// The listener names that DescribeQuorum reports. A node without a controller listener reports that of the request.
const LISTENERS: [&str; 3] = ["\"SASL_PLAINTEXT\"", "\"PLAINTEXT\"", "\"CONTROLLER\""];

/// Values that reveal nothing.
const EMPTY_VALUES: &[&str] = &["-1", "0", "\"\"", "None", "AAAAAAAAAAAAAAAAAAAAAA"];

/// The fields that are compared for allowed requests. Other tests compare the rest.
const COMPARED_IF_ALLOWED: &[&str] =
    &["error_code", "name", "topic", "group_id", "transactional_id", "operations"];

/// Kafka's authorization error codes.
const DENIALS: &[&str] = &["29", "30", "31", "53", "65"];

/// Returns the set of relevant fields in a pretty-printed response.
pub(super) fn facts(response: &str) -> BTreeSet<String> {
    let fields = fields(response);
    let is_denied =
        fields.iter().any(|(name, value)| name.ends_with("error_code") && DENIALS.contains(value));
    let counts = |name: &str| {
        !name.ends_with("message")
            && (is_denied || COMPARED_IF_ALLOWED.iter().any(|kept| name.ends_with(kept)))
    };
    let kept = fields.into_iter().filter(|(name, _)| counts(name));
    kept.map(|(name, value)| {
        let varies =
            VARIES.contains(&name) && !EMPTY_VALUES.contains(&value) || LISTENERS.contains(&value);
        format!("{name}: {}", if varies { "TOLD" } else { value })
    })
    .collect()
}

/// Parses the field names and values. An optional value is on a separate line.
fn fields(response: &str) -> Vec<(&str, &str)> {
    let mut lines = response.lines().map(|line| line.trim().trim_end_matches(','));
    let mut fields = Vec::new();
    let mut is_internal = false;
    while let Some(line) = lines.next() {
        let Some((name, mut value)) = line.split_once(": ") else { continue };
        if value == "Some(" {
            value = lines.next().unwrap_or_default();
        }
        // One of our own tagged fields with its default value was not in the response.
        let is_absent = name.starts_with("barnabas_") && matches!(value, "-1" | "false" | "[]")
            || [("barnabas_stream", "0"), ("barnabas_pointer", "b\"\"")].contains(&(name, value));
        // Unlike in Kafka, a wildcard ACL does not allow changing an internal topic. `internal_topics.rs` tests this.
        if name == "name" {
            is_internal = value.starts_with("\"__");
        }
        let differs = is_internal && name == "topic_authorized_operations";
        if !is_absent && !differs && !value.ends_with(['{', '[', '(']) {
            fields.push((name, value));
        }
    }
    fields
}
