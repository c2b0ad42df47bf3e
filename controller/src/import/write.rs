//! Atomically writes an imported image as the metadata of a node.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use raft::eraftpb::HardState;

use crate::image::MetadataImage;
use crate::raft::sled_store::{METADATA_DIR, SledStore, files};
use crate::raft::snapshot;
use crate::raft::store::{RaftStore, StoreError};

/// The directory in which the metadata is written before it is renamed. Kafka ignores directories named like a
/// partition of its metadata topic, so leftovers of a crash do not prevent it from starting. Barnabas ignores this
/// directory too.
const STAGING_DIR: &str = "__cluster_metadata-2";

/// Writes the image and one additional file as the metadata of `metadata_log_dir`, which must not have metadata yet.
/// The write is atomic and durable.
///
/// # Errors
/// [`StoreError`] if an I/O operation fails.
pub fn write(
    metadata_log_dir: &Path,
    image: &MetadataImage,
    (name, content): (&str, &[u8]),
) -> Result<(), StoreError> {
    let staging = metadata_log_dir.join(STAGING_DIR);
    if staging.exists() {
        std::fs::remove_dir_all(&staging).map_err(files::io("remove", &staging))?;
    }
    let mut store = SledStore::open_dir(metadata_log_dir, STAGING_DIR)?;
    store.install_snapshot(image.last_applied, &snapshot::encode(image))?;
    let hard_state = HardState {
        term: image.last_applied.term,
        commit: image.last_applied.index,
        ..HardState::default()
    };
    store.append(&[], Some(&hard_state))?;
    drop(store);
    let extra_file = staging.join(name);
    File::create(&extra_file)
        .and_then(|mut file| file.write_all(content).and_then(|()| file.sync_all()))
        .map_err(files::io("write", &extra_file))?;
    files::sync_dir(&staging)?;
    let target = metadata_log_dir.join(METADATA_DIR);
    std::fs::rename(&staging, &target).map_err(files::io("rename", &staging))?;
    files::sync_dir(metadata_log_dir)
}
