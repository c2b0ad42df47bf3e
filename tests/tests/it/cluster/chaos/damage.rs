//! Damages a random segment of a stopped node, and waits for its repair.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use seeded_rng::SeededRng;
use tests::cluster::wait_until;

/// The positions in a batch of its length field, and of the first byte that this field counts.
const LENGTH: usize = 8;
const AFTER_LENGTH: usize = 12;

pub(super) struct Damage {
    path: PathBuf,
    /// The contents of the file after the damage.
    bytes: Vec<u8>,
    is_truncated: bool,
}

impl Damage {
    /// Flips a bit of a batch, except in its base offset, which could move unnoticed within a gap of a compacted log.
    pub(super) fn flip_bit(data: &Path, numbers: &mut SeededRng) -> Self {
        let (path, mut bytes) = choose_segment(data, numbers);
        let mut covered = Vec::new();
        let mut start = 0;
        while let Some(length) = bytes.get(start + LENGTH..start + AFTER_LENGTH) {
            let end =
                start + AFTER_LENGTH + u32::from_be_bytes(length.try_into().unwrap()) as usize;
            covered.extend(start + LENGTH..end);
            start = end;
        }
        let position = covered[numbers.index(covered.len())];
        bytes[position] ^= 1 << numbers.index(8);
        open(&path).write_all_at(&bytes[position..=position], position as u64).unwrap();
        bytes.truncate(position + 1);
        Self { path, bytes, is_truncated: false }
    }

    /// Truncates a segment at any position but its start.
    pub(super) fn truncate(data: &Path, numbers: &mut SeededRng) -> Self {
        let (path, mut bytes) = choose_segment(data, numbers);
        bytes.truncate(1 + numbers.index(bytes.len() - 1));
        open(&path).set_len(bytes.len() as u64).unwrap();
        Self { path, bytes, is_truncated: true }
    }

    /// Waits until the node has rewritten or removed the file. The next round may damage another replica.
    pub(super) fn wait_for_repair(&self) {
        wait_until(&format!("the repair of {:?} at byte {}", self.path, self.bytes.len()), || {
            let now = fs::read(&self.path).unwrap_or_default();
            let is_damaged =
                if self.is_truncated { now == self.bytes } else { now.starts_with(&self.bytes) };
            (!is_damaged).then_some(())
        });
    }
}

/// Returns the path and the contents of a segment that is not empty. It may belong to an internal topic.
fn choose_segment(data: &Path, numbers: &mut SeededRng) -> (PathBuf, Vec<u8>) {
    let list = |path: &Path| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let has_extension = |path: &Path, extension| path.extension().is_some_and(|it| it == extension);
    // The folder of a replica that awaits its deletion has an extension.
    let logs = list(data).filter(|path| path.is_dir() && path.extension().is_none());
    let files = logs.flat_map(|log| list(&log)).filter(|path| has_extension(path, "log"));
    let is_chosen = |path: &PathBuf| {
        !path.to_string_lossy().contains("__cluster_metadata") && path.metadata().unwrap().len() > 0
    };
    let mut segments: Vec<PathBuf> = files.filter(is_chosen).collect();
    segments.sort_unstable();
    let path = segments.swap_remove(numbers.index(segments.len()));
    let bytes = fs::read(&path).unwrap();
    (path, bytes)
}

fn open(path: &Path) -> fs::File {
    fs::File::options().write(true).open(path).unwrap()
}
