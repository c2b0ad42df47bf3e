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
const UNFINISHED_DIR: &str = "__cluster_metadata-2";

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
    let unfinished = metadata_log_dir.join(UNFINISHED_DIR);
    if unfinished.exists() {
        std::fs::remove_dir_all(&unfinished).map_err(files::io("remove", &unfinished))?;
    }
    let mut store = SledStore::open_folder(metadata_log_dir, UNFINISHED_DIR)?;
    store.install_snapshot(image.last_applied, &snapshot::encode(image))?;
    let hard_state = HardState {
        term: image.last_applied.term,
        commit: image.last_applied.index,
        ..HardState::default()
    };
    store.append(&[], Some(&hard_state))?;
    drop(store);
    let beside = unfinished.join(name);
    File::create(&beside)
        .and_then(|mut file| file.write_all(content).and_then(|()| file.sync_all()))
        .map_err(files::io("write", &beside))?;
    files::sync_dir(&unfinished)?;
    let finished = metadata_log_dir.join(METADATA_DIR);
    std::fs::rename(&unfinished, &finished).map_err(files::io("rename", &unfinished))?;
    files::sync_dir(metadata_log_dir)
}
