//! The backup that a feature supplies for the topic that holds its state.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use controller::{BoxFuture, MetadataImage};

/// Copies the contents of a feature's topic for the backups in the bucket, and writes them back during a restore.
///
/// The topic has one partition. This trait keeps `broker-restore` from depending on the features.
pub trait TopicBackup: Debug + Send + Sync {
    /// Returns the name of the topic.
    fn topic(&self) -> &'static str;

    /// Returns the name of the feature in messages, such as "schema registry".
    fn description(&self) -> &'static str;

    /// Returns whether the feature uses its topic in the cluster that has this metadata.
    fn is_used(&self, image: &MetadataImage) -> bool;

    /// Returns the committed contents. Returns `None` if the feature is disabled, this broker does not lead the topic, or
    /// the contents still have the [`TopicContents::version`] `previous`.
    ///
    /// # Errors
    /// The reason that the topic cannot be read.
    fn export(
        self: Arc<Self>,
        previous: Option<Bytes>,
    ) -> BoxFuture<Result<Option<TopicContents>, String>>;

    /// Writes [`TopicContents::data`] to the restored topic, or only prepares the topic if there is no backup. Since the
    /// backup, `lost_clusters` clusters may have made further changes. A restore may repeat the call.
    ///
    /// # Errors
    /// The reason that the data is invalid or that a write has failed.
    fn restore(
        self: Arc<Self>,
        data: Option<Bytes>,
        lost_clusters: i32,
    ) -> BoxFuture<Result<(), String>>;

    /// Adds the parts of [`TopicContents::data`] that the topic lacks, because its cluster has started from old disks. The
    /// changes since that start are kept. A reclaim may repeat the call.
    ///
    /// # Errors
    /// The reason that the data is invalid or that a write has failed.
    fn merge(self: Arc<Self>, data: Bytes) -> BoxFuture<Result<(), String>>;
}

/// The result of [`TopicBackup::export`]. Only the feature interprets `version` and `data`.
#[derive(Debug)]
pub struct TopicContents {
    pub version: Bytes,
    /// The offset after the last record that `data` includes.
    pub end_offset: i64,
    pub data: Bytes,
}
