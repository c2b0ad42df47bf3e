//! The requests of the Tier API that only inspect: the status, and the verification of a segment.

use broker_client::json_api::tier::{BrokerStatus, LastError, Usage, VerifiedSegment};
use broker_tier::Tier;
use broker_tier::owner::OwnerState;
use broker_tier::status::PartitionStatus;
use controller::ApiError;
use protocol_codec::{ErrorCode, Offset};

/// Returns the state of tiered storage on this broker, summed by topic.
pub(super) fn describe(tier: &Tier) -> BrokerStatus {
    let status = tier.status();
    let mut broker = BrokerStatus {
        id: tier.node_id().0,
        url: tier.bucket().url().to_owned(),
        suspended: tier.check_owner().err().map(|error| error.to_string()),
        is_read_only: tier.bucket().is_read_only(),
        is_starting: tier.owner_state() == OwnerState::Starting,
        overdue_backup: tier.backup_age().and_then(|age| {
            let seconds = age.metadata.max(age.offsets).as_secs();
            Some(format!("the last confirmed backup is {seconds} s behind, and {}", age.error?))
        }),
        missing_upload: tier.missing_upload(None),
        unavailable: describe_unavailable(&status.partitions),
        failed_reads: tier.reader().stats().fetch_errors,
        last_error: status
            .last_error
            .map(|error| LastError { time_ms: error.time_ms, message: error.message }),
        ..BrokerStatus::default()
    };
    for partition in status.partitions {
        let usage = Usage {
            partitions: 1,
            remote_bytes: partition.remote_bytes,
            lag_bytes: partition.lag_bytes,
            lag_segments: partition.lag_segments,
            failing_partitions: partition.last_error.is_some().into(),
            waiting_partitions: partition.waiting.is_some().into(),
        };
        if let Some(cause) = partition.waiting {
            let name = &partition.topic_partition;
            broker
                .waiting
                .get_or_insert_with(|| format!("the upload of {name} waits, because {cause}"));
        }
        broker.usage.add(&usage);
        broker.topics.entry(partition.topic_partition.topic.to_string()).or_default().add(&usage);
    }
    broker
}

/// Returns the cause and the fix if any of the `partitions` is unavailable.
fn describe_unavailable(partitions: &[PartitionStatus]) -> Option<String> {
    let mut unavailable = partitions.iter().filter(|partition| partition.is_unavailable);
    let first = unavailable.next()?;
    let subject = match unavailable.count() {
        0 => format!("partition {} is", first.topic_partition),
        others => format!("{} partitions are", others + 1),
    };
    Some(format!(
        "{subject} unavailable, because the new leader lacks uploaded records or their producer state. Make the bucket \
         available. The last error was: {}",
        first.last_error.as_ref()?.message
    ))
}

/// Verifies the first remote segment of a partition that ends after `offset`.
pub(super) async fn verify(
    tier: &Tier,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<Option<VerifiedSegment>, ApiError> {
    let topic_id = tier.image().topics.by_name(topic).map(|topic| topic.id).ok_or_else(|| {
        ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("Topic {topic} does not exist."))
    })?;
    let verified = tier.verify_segment((topic_id, partition), Offset(offset)).await;
    let verified = verified.map_err(|cause| ApiError::new(ErrorCode::KafkaStorageError, cause))?;
    Ok(verified.map(|segment| VerifiedSegment {
        end_offset: segment.end_offset.0,
        bytes: segment.bytes,
        problem: segment.problem,
    }))
}
