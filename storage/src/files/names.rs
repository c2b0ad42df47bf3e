//! Segment file names: the 20-digit base offset and a suffix, as in Kafka.

use std::path::{Path, PathBuf};

use protocol_codec::Offset;

pub(crate) const LOG_SUFFIX: &str = ".log";
pub(crate) const OFFSET_INDEX_SUFFIX: &str = ".index";
pub(crate) const TIME_INDEX_SUFFIX: &str = ".timeindex";
pub(crate) const TXN_INDEX_SUFFIX: &str = ".txnindex";
/// Appended to the name of a file that is scheduled for deletion.
pub(crate) const DELETED_SUFFIX: &str = ".deleted";
/// Appended to unfinished cleaner output, which may be deleted.
pub(crate) const CLEANED_SUFFIX: &str = ".cleaned";
/// Appended to finished cleaner output that has not replaced the old segments yet.
pub(crate) const SWAP_SUFFIX: &str = ".swap";
/// The uncommitted end of a segment, before it replaces that segment.
pub(crate) const TAIL_SUFFIX: &str = ".log.tail";

/// The suffixes of all files of a segment.
pub(crate) const SEGMENT_SUFFIXES: [&str; 4] =
    [LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX];

/// Returns the path of one of a segment's files.
pub(crate) fn path(dir: &Path, base_offset: Offset, suffix: &str) -> PathBuf {
    dir.join(format!("{base_offset:020}{suffix}"))
}

/// Parses the base offset from a segment file name with this suffix. Returns `None` for other names.
pub(crate) fn base_offset(name: &str, suffix: &str) -> Option<Offset> {
    let digits = name.strip_suffix(suffix)?;
    let is_ours = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_ours)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_twenty_digits() {
        let path = path(Path::new("/d"), Offset(42), LOG_SUFFIX);
        assert_eq!(path, Path::new("/d/00000000000000000042.log"));
        assert_eq!(base_offset("00000000000000000042.log", LOG_SUFFIX), Some(Offset(42)));
        for name in ["42.log", "00000000000000000042.index", "0000000000000000004x.log", ".log"] {
            assert_eq!(base_offset(name, LOG_SUFFIX), None, "{name}");
        }
        assert_eq!(base_offset("99999999999999999999.log", LOG_SUFFIX), None);
    }
}
