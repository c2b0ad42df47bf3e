//! The file `barnabas-directory-id`: the ID that a directory will get when it is formatted.
//!
//! During cluster bootstrap, nodes exchange the IDs of their metadata directories. A node that crashes before
//! formatting must return with the same ID, or the others would wait for a voter that no longer exists. The body of
//! its [`Envelope`] is a line with the ID. The file is ignored once `meta.properties` has a directory ID.

use std::io;
use std::path::Path;

use protocol_codec::Uuid;

use crate::files::envelope::{Envelope, FileError};
use crate::fs::{Fs, replace_file};
use crate::random_id::random_uuid;

pub(super) const RESERVED_ID_FILE: &str = "barnabas-directory-id";

/// The temporary file that an interrupted write leaves behind.
pub(super) const RESERVED_ID_TEMPORARY: &str = "barnabas-directory-id.tmp";

const FORMAT: Envelope = Envelope { name: RESERVED_ID_FILE, version: 1, bytes_max: 4096 };

/// Returns the ID reserved for `dir`. An invalid file is ignored, because its ID was never sent to a peer. A newer
/// version is an error.
pub(super) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Uuid>> {
    match FORMAT.read(fs, &dir.join(RESERVED_ID_FILE)) {
        Ok(body) => Ok(body.and_then(|id| id.trim_end().parse().ok())),
        Err(FileError::Corrupt(_)) => Ok(None),
        Err(FileError::Io(error)) => Err(error),
        Err(FileError::Newer { version, supported }) => Err(io::Error::other(format!(
            "{RESERVED_ID_FILE} has format {version}, written by a newer release; this one reads up \
             to format {supported}. Start the newer release again"
        ))),
    }
}

/// Returns the ID reserved for `dir`, durably reserving a new one if needed.
pub(super) fn get_or_reserve(fs: &dyn Fs, dir: &Path) -> io::Result<Uuid> {
    if let Some(id) = read(fs, dir)? {
        return Ok(id);
    }
    let id = random_uuid()?;
    replace_file(fs, &dir.join(RESERVED_ID_FILE), &FORMAT.wrap(format!("{id}\n")))?;
    Ok(id)
}
