//! The locations of a node's logs and metadata.

use std::path::PathBuf;

use protocol_codec::BrokerId;

/// The subdirectory of the metadata directory that holds Barnabas's metadata.
pub const METADATA_FOLDER: &str = "__cluster_metadata-1";
/// The subdirectory that holds Kafka's KRaft metadata log. Barnabas only reads it.
pub const KAFKA_METADATA_FOLDER: &str = "__cluster_metadata-0";

/// The configured locations of a node's data.
#[derive(Clone, Debug)]
pub struct DataDirsConfig {
    /// `log.dirs`, at least one.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`; the first log directory if not set.
    pub metadata_dir: Option<PathBuf>,
    pub node_id: BrokerId,
    /// The required cluster ID. If `None`, the stored ID is used, or a new one is generated.
    pub cluster_id: Option<String>,
}

/// Where the cluster metadata is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataLocation {
    /// In this node's directories.
    Local,
    /// On other nodes: this node is a broker only, or one of several controllers.
    Remote,
}
