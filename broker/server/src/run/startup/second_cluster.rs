//! The file `second-cluster`, which keeps a node stopped once it has found that it created a second cluster. Without
//! it, each automatic restart would accept writes until the next handshake of the first cluster.

use std::path::PathBuf;

use broker_config::BrokerConfig;
use protocol_codec::BrokerId;
use storage::data_dirs::METADATA_FOLDER;
use storage::fs::{Fs, replace_file};

use super::StartError;

fn path(config: &BrokerConfig) -> PathBuf {
    config.controller.metadata_log_dir.join(METADATA_FOLDER).join("second-cluster")
}

/// Creates the file, and returns the error with which the node stops. `peer` is a node of the first cluster.
pub(in crate::run) fn mark(config: &BrokerConfig, fs: &dyn Fs, peer: BrokerId) -> StartError {
    tracing::error!("Node {peer} belongs to an earlier cluster in which this node was a voter");
    let path = path(config);
    if let Err(error) = replace_file(fs, &path, &[]) {
        tracing::error!(path = %path.display(), %error, "Failed to write the marker of a second cluster");
    }
    StartError::SecondCluster(path)
}

/// Fails if the file exists.
pub(super) fn check(config: &BrokerConfig, fs: &dyn Fs) -> Result<(), StartError> {
    let path = path(config);
    if fs.exists(&path).unwrap_or(false) { Err(StartError::SecondCluster(path)) } else { Ok(()) }
}
