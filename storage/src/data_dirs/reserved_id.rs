//! The file `barnabas-directory-id`: the ID that a directory will get when it is formatted.
//!
//! During cluster bootstrap, nodes exchange the IDs of their metadata directories. A node that crashes before
//! formatting must return with the same ID, or the others would wait for a voter that no longer exists. The file uses
//! the ID format of `meta.properties` and is ignored once that file has a directory ID.

use std::io;
use std::path::Path;

use protocol_codec::Uuid;

use crate::fs::{Fs, read_file, remove_if_exists, replace_file};
use crate::random_id::random_uuid;

pub(super) const RESERVED_ID_FILE: &str = "barnabas-directory-id";

/// The temporary file that an interrupted write leaves behind.
pub(super) const RESERVED_ID_TEMPORARY: &str = "barnabas-directory-id.tmp";

/// An ID has 22 characters.
const FILE_BYTES_MAX: u64 = 64;

/// Returns the ID reserved for `dir`. An invalid file is ignored, because its ID was never sent to a peer.
pub(super) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Uuid>> {
    match read_file(fs, &dir.join(RESERVED_ID_FILE), FILE_BYTES_MAX) {
        Ok(bytes) => Ok(std::str::from_utf8(&bytes).ok().and_then(|text| text.trim().parse().ok())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the ID reserved for `dir`, durably reserving a new one if needed.
pub(super) fn get_or_reserve(fs: &dyn Fs, dir: &Path) -> io::Result<Uuid> {
    if let Some(id) = read(fs, dir)? {
        return Ok(id);
    }
    let id = random_uuid()?;
    replace_file(fs, &dir.join(RESERVED_ID_FILE), format!("{id}\n").as_bytes())?;
    Ok(id)
}

/// Deletes the file after the ID has been written to `meta.properties`.
pub(super) fn remove(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    remove_if_exists(fs, &dir.join(RESERVED_ID_FILE))
}
