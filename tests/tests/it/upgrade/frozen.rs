//! The checksums of the releases' fixtures. A fixture that was recorded again would hide a change of a format.

use std::fs;
use std::path::{Path, PathBuf};

use protocol_codec::records::crc32c;

use super::{ARCHIVE, DEFINITIONS, NEXT, files_in, fixtures_folder};

/// Each release, oldest first, with the length and the CRC-32C of its archive and of its definitions. Never change a row.
const RELEASES: [(&str, [(usize, u32); 2]); 1] =
    [("0.1.0", [(77_286, 0xe1c9_365e), (84_899, 0x4d27_414c)])];

/// Returns the directories of all releases, oldest first.
pub(super) fn releases() -> impl Iterator<Item = PathBuf> {
    RELEASES.iter().map(|(version, _)| fixtures_folder().join(version))
}

pub(super) fn last_release() -> PathBuf {
    releases().last().unwrap()
}

fn checksums(release: &Path) -> [(usize, u32); 2] {
    let files = [ARCHIVE, DEFINITIONS].map(|name| fs::read(release.join(name)).unwrap());
    files.map(|bytes| (bytes.len(), crc32c(&bytes)))
}

#[test]
fn the_fixtures_of_releases_never_change() {
    for (release, (version, expected)) in releases().zip(RELEASES) {
        assert!(
            checksums(&release) == expected,
            "the fixture of release {version} has changed. Restore it from Git, and record new formats in {NEXT}"
        );
    }
    for found in files_in(&fixtures_folder()).into_iter().filter(|path| path.is_dir()) {
        let is_known = found.ends_with(NEXT) || releases().any(|release| release == found);
        assert!(is_known, "add {} to {}, with {:?}", found.display(), file!(), checksums(&found));
    }
}
