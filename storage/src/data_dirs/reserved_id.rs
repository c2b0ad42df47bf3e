//! The file `barnabas-directory-id`: the ID that a directory will get when it is formatted.
//!
//! During cluster bootstrap, nodes exchange the IDs of their metadata directories. A node that crashes before
//! formatting must return with the same ID, or the others would wait for a voter that no longer exists. The file has
//! a line with its version and a line with the ID. It is ignored once `meta.properties` has a directory ID.

use std::io;
use std::io::ErrorKind::{InvalidData, NotFound};
use std::path::Path;

use protocol_codec::Uuid;

use crate::fs::{Fs, read_file, remove_if_exists, replace_file};
use crate::random_id::random_uuid;

pub(super) const RESERVED_ID_FILE: &str = "barnabas-directory-id";

/// The temporary file that an interrupted write leaves behind.
pub(super) const RESERVED_ID_TEMPORARY: &str = "barnabas-directory-id.tmp";

const HEADER_PREFIX: &str = "barnabas-directory-id ";
const VERSION: u32 = 1;

/// Leaves space for the fields of later versions.
const FILE_BYTES_MAX: u64 = 4096;

/// Returns the ID reserved for `dir`. An invalid file is ignored, because its ID was never sent to a peer. A newer
/// version is an error.
pub(super) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Uuid>> {
    match read_file(fs, &dir.join(RESERVED_ID_FILE), FILE_BYTES_MAX) {
        Ok(bytes) => decode(&String::from_utf8_lossy(&bytes)),
        Err(error) if matches!(error.kind(), NotFound | InvalidData) => Ok(None),
        Err(error) => Err(error),
    }
}

fn decode(text: &str) -> io::Result<Option<Uuid>> {
    let mut lines = text.lines();
    let version = lines.next().and_then(|line| line.strip_prefix(HEADER_PREFIX)?.parse().ok());
    match version {
        Some(VERSION) => Ok(lines.next().and_then(|id| id.parse().ok())),
        Some(version) if version > VERSION => Err(io::Error::other(format!(
            "{RESERVED_ID_FILE} has format {version}, written by a newer release; this one reads up \
             to format {VERSION}. Start the newer release again"
        ))),
        Some(_) | None => Ok(None),
    }
}

/// Returns the ID reserved for `dir`, durably reserving a new one if needed.
pub(super) fn get_or_reserve(fs: &dyn Fs, dir: &Path) -> io::Result<Uuid> {
    if let Some(id) = read(fs, dir)? {
        return Ok(id);
    }
    let id = random_uuid()?;
    let content = format!("{HEADER_PREFIX}{VERSION}\n{id}\n");
    replace_file(fs, &dir.join(RESERVED_ID_FILE), content.as_bytes())?;
    Ok(id)
}

/// Deletes the file after the ID has been written to `meta.properties`.
pub(super) fn remove(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    remove_if_exists(fs, &dir.join(RESERVED_ID_FILE))
}
