//! Emulates `kafka-consumer-groups --delete` and `--delete-offsets`.

use broker_admin::groups;
use broker_client::cluster::{Cluster, ClusterError, check};
use protocol_codec::ErrorCode;
use storage::TopicPartition;

use super::{group_reset, group_tables, without_subject};
use crate::cli::style::escape_cell;

/// Deletes groups and returns the tool's output.
pub(super) async fn delete(cluster: &Cluster, names: &[String]) -> String {
    let mut deleted = Vec::new();
    let mut failed = Vec::new();
    for name in names {
        let shown = escape_cell(name);
        match groups::delete(cluster, name).await {
            Ok(()) => deleted.push(format!("'{shown}'")),
            Err(error) => {
                let reason = exception(&without_subject(error, &format!("group {name}")));
                failed.push(format!("\n* Group '{shown}' could not be deleted due to: {reason}"));
            }
        }
    }
    let deleted = deleted.join(", ");
    if failed.is_empty() {
        return format!("Deletion of requested consumer groups ({deleted}) was successful.\n");
    }
    let mut text =
        format!("\nError: Deletion of some consumer groups failed:{}\n", failed.concat());
    if !deleted.is_empty() {
        text += &format!("\nThese consumer groups were deleted successfully: {deleted}\n");
    }
    text
}

/// Deletes a group's offsets for arguments of the form `TOPIC` or `TOPIC:0,1`, and returns the tool's output.
pub(super) async fn delete_offsets(
    cluster: &Cluster,
    group: &str,
    topics: &[String],
) -> Result<String, ClusterError> {
    let mut partitions = Vec::new();
    let mut results = Vec::new();
    for text in topics {
        match group_reset::partitions(cluster, text).await {
            Ok(found) => partitions.extend(found),
            Err(error) if text.contains(':') => return Err(error),
            Err(error) => results.push((TopicPartition::new(text.as_str(), -1), Err(error))),
        }
    }
    let summary = match groups::delete_partition_offsets(cluster, group, &partitions).await {
        Ok(codes) => {
            let has_errors = codes.values().any(|code| *code != 0);
            results.extend(codes.into_iter().map(|(entry, code)| (entry, check(code, None))));
            match has_errors {
                true => {
                    "\nError: Encountered some partition-level error, see the follow-up details."
                        .to_owned()
                }
                false => format!(
                    "Request succeeded for deleting offsets from group {}.",
                    escape_cell(group)
                ),
            }
        }
        Err(error) => {
            results.extend(partitions.into_iter().map(|entry| (entry, Err(error.clone()))));
            let message = java_exception(&error).map(|(_, message)| message.to_owned());
            format!("\nError: {}", message.unwrap_or_else(|| exception(&error)))
        }
    };
    // Sort as strings like Kafka, so that 10 comes before 2.
    results.sort_by_cached_key(|(entry, _)| format!("{}{}", entry.topic, entry.partition));
    let status = |(partition, result): (_, Result<(), ClusterError>)| match result {
        Ok(()) => (partition, "Successful".to_owned()),
        Err(error) => (partition, format!("Error: {}", exception(&error))),
    };
    let statuses: Vec<_> = results.into_iter().map(status).collect();
    Ok(format!("{summary}\n{}", group_tables::deleted_offsets(&statuses)))
}

/// Formats an error as the Java exception that Kafka's tool prints.
fn exception(error: &ClusterError) -> String {
    match java_exception(error) {
        Some((name, message)) => {
            format!("org.apache.kafka.common.errors.{name}Exception: {message}")
        }
        None => escape_cell(&error.to_string()),
    }
}

/// Returns the name and the message of Kafka's exception for the common errors of a deletion.
fn java_exception(error: &ClusterError) -> Option<(&'static str, &'static str)> {
    Some(match error.code()? {
        ErrorCode::GroupIdNotFound => ("GroupIdNotFound", "The group id does not exist."),
        ErrorCode::NonEmptyGroup => ("GroupNotEmpty", "The group is not empty."),
        ErrorCode::GroupSubscribedToTopic => (
            "GroupSubscribedToTopic",
            "Deleting offsets of a topic is forbidden while the consumer group is actively \
             subscribed to it.",
        ),
        ErrorCode::UnknownTopicOrPartition => {
            ("UnknownTopicOrPartition", "This server does not host this topic-partition.")
        }
        _ => return None,
    })
}
