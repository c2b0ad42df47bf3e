//! The configs of tiered storage, and the validation of tiered topics (KIP-405, KIP-950, KIP-1241).

use std::time::Duration;

use controller::features::tier::TIERING_DISABLED;
use node_common::internal_topics::{is_coordinator_topic, is_reserved};
use node_common::memory::defaults;
use storage_types::LogConfig;

use crate::bucket::BucketConfig;
use crate::error::ConfigError;
use crate::reader::Reader;
use crate::value::Value;
use crate::{BrokerConfig, ProcessRoles};

const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";

/// The value of `local.retention.*` that selects the total retention.
const SAME_AS_TOTAL: i64 = -2;

/// The configs of tiered storage on a node that has a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierConfig {
    pub bucket: BucketConfig,
    /// The memory for blocks of remote segments, including read-ahead.
    pub cache_bytes: u64,
    /// How long a record may stay in the active segment of a tiered log. Negative for no limit.
    pub max_lag_ms: i64,
    /// Whether a new or lagging follower skips the uploaded records that its leader still has (KIP-1023).
    pub followers_skip_uploads: bool,
    /// How long an object must be unreferenced before it is deleted.
    pub gc_grace: Duration,
    /// The time between two rounds of garbage collection.
    pub gc_interval: Duration,
    /// The time between two checks for metadata and offsets that need a backup.
    pub backup_interval: Duration,
    /// The time between two checks for segments to upload or expire, and between two checks of the bucket's owner.
    pub task_interval: Duration,
    /// The backoff after the first failure of a background task.
    pub retry_backoff: Duration,
    /// The maximum backoff after repeated failures.
    pub retry_backoff_max: Duration,
    /// The maximum number of partitions that upload at a time.
    pub concurrent_uploads: usize,
    /// The upload quota of this broker (KIP-956).
    pub copy_bytes_per_second: u64,
    /// The remote read quota of this broker (KIP-956).
    pub fetch_bytes_per_second: u64,
    /// The maximum time that a fetch waits for remote records.
    pub fetch_max_wait: Duration,
    /// The timeout of a remote offset lookup, unless the request has its own.
    pub list_offsets_timeout: Duration,
}

impl TierConfig {
    /// Returns `None` if the node has no bucket, or if tiered storage is explicitly disabled.
    pub(crate) fn read(
        read: &Reader<'_>,
        roles: ProcessRoles,
    ) -> Result<Option<Self>, ConfigError> {
        let bucket = BucketConfig::read(read)?;
        let is_enabled = read.explicit_flag(SYSTEM_ENABLE);
        // A controller never uses the bucket.
        if bucket.is_none() && is_enabled == Some(true) && roles.is_broker() {
            let reason = "tiered storage needs a bucket, and Barnabas cannot load Java plugins: set \
                          barnabas.tier.url, for example to s3://BUCKET/PREFIX, or remove this config";
            return Err(read.rejected(SYSTEM_ENABLE, reason));
        }
        let unsigned = |name| u64::try_from(read.number(name)).unwrap_or(0);
        let uploads = read.number("remote.log.manager.copier.thread.pool.size");
        Ok(bucket.filter(|_| is_enabled != Some(false)).map(|bucket| Self {
            bucket,
            cache_bytes: read.budget("barnabas.tier.cache.bytes", defaults::TIER_CACHE.bytes())
                as u64,
            max_lag_ms: read.number("barnabas.tier.max.lag.ms"),
            followers_skip_uploads: read.flag("follower.fetch.last.tiered.offset.enable"),
            gc_grace: read.millis("barnabas.tier.gc.grace.ms"),
            gc_interval: read.millis("barnabas.tier.gc.interval.ms"),
            backup_interval: read.millis("barnabas.tier.backup.interval.ms"),
            task_interval: read.millis("remote.log.manager.task.interval.ms"),
            retry_backoff: read.millis("remote.log.manager.task.retry.backoff.ms"),
            retry_backoff_max: read.millis("remote.log.manager.task.retry.backoff.max.ms"),
            concurrent_uploads: usize::try_from(uploads).unwrap_or(1),
            copy_bytes_per_second: unsigned("remote.log.manager.copy.max.bytes.per.second"),
            fetch_bytes_per_second: unsigned("remote.log.manager.fetch.max.bytes.per.second"),
            fetch_max_wait: read.millis("remote.fetch.max.wait.ms"),
            list_offsets_timeout: read.millis("remote.list.offsets.request.timeout.ms"),
        }))
    }
}

impl BrokerConfig {
    /// Validates the tiering configs of a topic in Kafka's order, and returns Kafka's message for an error. The
    /// controller also checks that every broker has a bucket.
    pub(crate) fn validate_tiering(
        &self,
        topic: &str,
        log: &LogConfig,
        was_tiered: bool,
    ) -> Result<(), String> {
        if !log.remote_storage_enable {
            return if was_tiered && !log.remote_log_delete_on_disable {
                Err("It is invalid to disable remote storage without deleting remote data. If you \
                     want to keep the remote data and turn to read only, please set \
                     `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to \
                     disable remote storage and delete all remote data, please set \
                     `remote.storage.enable=false,remote.log.delete.on.disable=true`."
                    .to_owned())
            } else {
                Ok(())
            };
        }
        if self.is_tiering_disabled() {
            return Err(TIERING_DISABLED.to_owned());
        }
        if is_coordinator_topic(topic) {
            return Err(format!(
                "The internal topic {topic} cannot be tiered, because its coordinator must be able \
                 to load it while the object store is unavailable."
            ));
        }
        validate_retention(log)?;
        if log.remote_log_copy_disable && log.cleanup_policy.compact {
            return Err(
                "remote.log.copy.disable=true cannot be combined with cleanup.policy=compact, \
                        because a tiered topic is compacted only after its records are uploaded."
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Validates `barnabas.replication.transport`.
    pub(crate) fn validate_transport(&self, topic: &str, log: &LogConfig) -> Result<(), String> {
        if !log.uses_bucket_transport {
            Ok(())
        } else if is_reserved(topic) {
            Err(format!(
                "The internal topic {topic} must have barnabas.replication.transport=direct, because the requests \
                 of all clients would wait for the bucket."
            ))
        } else if self.is_tiering_disabled() {
            Err("barnabas.replication.transport=bucket needs a bucket: set barnabas.tier.url on every broker."
                .to_owned())
        } else {
            Ok(())
        }
    }

    /// Returns whether this node's own configs rule out tiered topics.
    fn is_tiering_disabled(&self) -> bool {
        let is_false = matches!(self.layers.value(SYSTEM_ENABLE), Ok(Some(Value::Boolean(false))));
        self.roles.is_broker() && self.tier.is_none()
            || is_false && self.layers.get(SYSTEM_ENABLE).is_some()
    }
}

fn validate_retention(log: &LogConfig) -> Result<(), String> {
    let limits = [
        ("bytes", log.retention_bytes, log.local_retention_bytes, log.remote_copy_lag_bytes),
        ("ms", log.retention_ms, log.local_retention_ms, log.remote_copy_lag_ms),
    ];
    for (unit, total, local, _) in limits {
        let reason = match local {
            _ if total < 0 => continue,
            -1 => format!("be -1 as retention.{unit} value is set as {total}."),
            _ if local > total => format!("be more than retention.{unit} property value: {total}"),
            _ => continue,
        };
        return Err(format!(
            "Invalid value {local} for configuration local.retention.{unit}: Value must not {reason}"
        ));
    }
    for (unit, total, local, lag) in limits {
        let effective = if local == SAME_AS_TOTAL { total } else { local };
        if (0..lag).contains(&effective) {
            return Err(format!(
                "Invalid value {lag} for configuration remote.copy.lag.{unit}: Value must not \
                 exceed local.retention.{unit} (effective value: {effective})"
            ));
        }
    }
    for (unit, total, local, _) in limits {
        if log.remote_log_copy_disable && local != SAME_AS_TOTAL && local != total {
            return Err(format!(
                "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and \
                 `retention.{unit}` must be set to the identical value because there will be no \
                 more logs copied to the remote storage."
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
