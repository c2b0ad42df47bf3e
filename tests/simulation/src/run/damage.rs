//! Damages one file of a stopped node: a flipped bit, a bad block, a truncation, a deletion or an old version. It also
//! deletes the first segments of a log, and the producer snapshots of the tiered topic.
//!
//! No client may receive a damaged batch. The choice omits the damage that docs/internals/storage.md lists as undetected,
//! and the damage that needs an operator.

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use protocol_codec::records::{BATCH_OVERHEAD, split_batches};
use storage::TopicPartition;
use storage::data_dirs::META_COPY_FILE;
use storage::files::envelope::Envelope;
use storage::files::sealed_checksums::SealedChecksums;
use storage::fs::{Fs, MemFs, read_file, remove_if_exists, replace_file};

use super::node::Node;
use super::plan::{Feature, Plan};
use super::random::{one_in, pick, sample};
use super::topics::Topic;

/// The position of the CRC in a batch.
const CRC_POSITION: usize = 17;

/// The size of the blocks of [`MemFs::break_block`].
const BLOCK_BYTES: usize = 4096;

thread_local! {
    /// For each corrupt batch, its bytes from the CRC to the first changed one, or from its start. No valid batch has them.
    static CORRUPT: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Flip,
    /// A flipped bit in the header of a batch.
    HeaderFlip,
    /// All reads of one block fail. A broker replaces such a block of a segment with zeros before it repairs it.
    BadBlock,
    Truncation,
    Deletion,
    /// The deletion of a segment and of all earlier ones.
    PrefixDeletion,
    OldVersion,
}

const LOSSES: [Fault; 3] = [Fault::Truncation, Fault::Deletion, Fault::OldVersion];

const INDEXES: [&str; 3] = ["index", "timeindex", "txnindex"];

const DIRECTORY_FILES: [&str; 7] = [
    "replication-offset-checkpoint",
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
    "barnabas-replication-offset-checkpoint",
    "barnabas-log-start-offset-checkpoint",
    "barnabas-cleaner-offset-checkpoint",
    "barnabas-clock",
];

/// Returns whether `bytes` contain a corrupt batch.
pub(super) fn has_corrupt_batch(bytes: &[u8]) -> bool {
    CORRUPT.with_borrow(|corrupt| {
        corrupt.iter().any(|batch| bytes.windows(batch.len()).any(|window| window == batch))
    })
}

/// Returns a segment of `node` that still has a flipped bit, a bad block or the zeros that have replaced one.
pub(super) fn corrupt_segment(node: &Node) -> Option<PathBuf> {
    let is_intact =
        |bytes: Vec<u8>| !bytes.starts_with(&[0; BATCH_OVERHEAD]) && !has_corrupt_batch(&bytes);
    node.machine.disks.iter().find_map(|disk| {
        let files = disk.files();
        let mut segments =
            partition_dirs(&files, &disk.path).into_iter().flat_map(|dir| segments(&files, &dir));
        segments.find(|path| !read_file(&files, path, u64::MAX).is_ok_and(is_intact))
    })
}

/// Damages a file on one of the disks of `node`. `old` has an earlier copy of each disk.
pub(super) fn apply(plan: &Plan, node: &Node, old: &[MemFs]) {
    let index = fastrand::usize(..node.machine.disks.len());
    let disk = &node.machine.disks[index];
    let files = disk.files();
    let Some((path, fault)) = choose(plan, &files, &disk.path) else { return };
    tracing::info!("Damaging {} on node {}: {fault:?}", path.display(), node.id);
    let old = old.get(index).map(|old| read(old, &path)).unwrap_or_default();
    damage(&files, &path, fault, &old).expect("the files are in memory");
}

/// Sometimes deletes all producer snapshots of the tiered topic. The bucket has a copy, so any number of nodes may lose them.
pub(super) fn delete_tiered_snapshots(node: &Node) {
    for disk in &node.machine.disks {
        let files = disk.files();
        let dir = disk.path.join(format!("{}-0", Topic::Tiered.name()));
        let Some(entries) = files.list(&dir).ok().filter(|_| one_in(2)) else { continue };
        tracing::info!("Deleting the producer snapshots in {} on node {}", dir.display(), node.id);
        for entry in entries.iter().filter(|entry| entry.name.ends_with(".snapshot")) {
            damage(&files, &dir.join(&entry.name), Fault::Deletion, &[])
                .expect("the files are in memory");
        }
    }
}

fn choose(plan: &Plan, files: &MemFs, log_dir: &Path) -> Option<(PathBuf, Fault)> {
    let dir = sample(partition_dirs(files, log_dir), 1).pop()?;
    let mut segments = segments(files, &dir);
    let active = segments.pop()?;
    let checksums = SealedChecksums::read(files, &dir).unwrap_or_default();
    let has_checksum = |path: &PathBuf| {
        path.file_name().is_some_and(|name| checksums.get(&name.to_string_lossy()).is_some())
    };
    let pairs = segments.windows(2).filter(|pair| pair.iter().all(has_checksum));
    let sealed = sample(pairs.map(|pair| pair[1].clone()), 1).pop();
    // Only their checksums distinguish lost first segments from those that retention has deleted.
    let prefix_end = sample(segments.iter().cloned().take_while(has_checksum), 1).pop();
    // If no replica has batches that fit, the log is copied again, which needs two other in-sync replicas.
    let can_recopy = (plan.replication_factor, plan.min_insync_replicas) == (3, 2)
        && !plan.has(Feature::Reassign);
    let corruption = pick(&[Fault::Flip, Fault::BadBlock]);
    let any_fault = if one_in(2) { corruption } else { pick(&LOSSES) };
    let no_old_version = pick(&[corruption, Fault::Truncation, Fault::Deletion]);
    let (path, fault) = match fastrand::u8(..17) {
        0 if can_recopy => (sealed?, Fault::HeaderFlip),
        1..=3 if can_recopy => (sealed?, any_fault),
        4 if can_recopy => (active, corruption),
        14 | 15 if can_recopy => (prefix_end?, Fault::PrefixDeletion),
        0..=5 | 14 | 15 => (active, pick(&LOSSES)),
        6 => (dir, Fault::Deletion),
        7 => (
            log_dir.join(pick(&[
                "barnabas-journal",
                "recovery-point-offset-checkpoint",
                "barnabas-recovery-point-offset-checkpoint",
            ])),
            any_fault,
        ),
        8 => (log_dir.join(pick(&DIRECTORY_FILES)), any_fault),
        9 => (sealed?.with_extension(pick(&INDEXES)), any_fault),
        10 => (active.with_extension(pick(&INDEXES)), no_old_version),
        11 => {
            (dir.join(pick(&["barnabas-start-offsets", "barnabas-start-offsets-copy"])), any_fault)
        }
        12 => {
            let hints = ["barnabas-sealed", "barnabas-active", "barnabas-active-checksums"];
            // An earlier snapshot can be the only record of a producer whose batches were deleted.
            let is_newest = |path: &PathBuf| {
                *path > active.with_extension("snapshot")
                    && path.extension().is_some_and(|extension| extension == "snapshot")
            };
            let paths = files.list(&dir).ok()?.into_iter().map(|entry| dir.join(entry.name));
            let paths =
                paths.filter(|it| is_newest(it) || hints.iter().any(|name| it.ends_with(name)));
            (sample(paths, 1).pop()?, no_old_version)
        }
        // A full disk may have had no space for one of the two files.
        13 if has_both_meta_files(files, log_dir) => {
            (log_dir.join(pick(&["meta.properties", META_COPY_FILE])), any_fault)
        }
        _ if one_in(2) => {
            (dir.join(pick(&["leader-epoch-checkpoint", "barnabas-leader-epochs"])), no_old_version)
        }
        _ => (dir.join("partition.metadata"), pick(&[Fault::Truncation, Fault::Deletion])),
    };
    files.exists(&path).ok()?.then_some((path, fault))
}

fn has_both_meta_files(files: &MemFs, log_dir: &Path) -> bool {
    let original = read(files, &log_dir.join("meta.properties"));
    let format = Envelope { name: META_COPY_FILE, version: 1, bytes_max: u64::MAX };
    read(files, &log_dir.join(META_COPY_FILE)) == format.wrap(original)
}

fn damage(files: &MemFs, path: &Path, fault: Fault, old: &[u8]) -> io::Result<()> {
    let parent = path.parent().expect("the path is in a log directory");
    let mut bytes = read(files, path);
    match fault {
        Fault::Deletion => {
            files.remove_file(path).or_else(|_| files.remove_dir_all(path))?;
            return files.sync_dir(parent);
        }
        Fault::PrefixDeletion => return delete_prefix(files, parent, path),
        Fault::BadBlock => {
            if !bytes.is_empty() {
                files.break_block(path, bad_position(path, &bytes) as u64);
            }
            return Ok(());
        }
        Fault::Truncation => bytes.truncate(fastrand::usize(..=bytes.len())),
        // An old version with other batches would be a restore of a part of the log.
        Fault::OldVersion if is_segment(path) && !bytes.starts_with(old) => bytes.clear(),
        Fault::OldVersion => bytes = old.to_vec(),
        Fault::HeaderFlip => flip_header(&mut bytes),
        Fault::Flip if is_segment(path) => flip_record(&mut bytes),
        Fault::Flip => {
            // The header of the journal is at its start.
            let end = if path.ends_with("barnabas-journal") { 32 } else { bytes.len().max(1) };
            if let Some(byte) = bytes.get_mut(fastrand::usize(..end)) {
                *byte ^= 1 << fastrand::u8(..8);
            }
        }
    }
    replace_file(files, path, &bytes)
}

/// Deletes the segments in `dir` up to and including `last`, with or without their indexes.
fn delete_prefix(files: &MemFs, dir: &Path, last: &Path) -> io::Result<()> {
    let deletes_indexes = one_in(2);
    for segment in segments(files, dir).into_iter().filter(|it| it.as_path() <= last) {
        files.remove_file(&segment)?;
        if deletes_indexes {
            for extension in INDEXES {
                remove_if_exists(files, &segment.with_extension(extension))?;
            }
        }
    }
    files.sync_dir(dir)
}

/// Selects the position of a bad block in a file that is not empty.
fn bad_position(path: &Path, bytes: &[u8]) -> usize {
    let start = fastrand::usize(..bytes.len()) / BLOCK_BYTES * BLOCK_BYTES;
    if !is_segment(path) {
        // As with a flipped bit, only the header of the journal is damaged.
        return if path.ends_with("barnabas-journal") { 0 } else { start };
    }
    // The checks recognize the zeros of a block only if it is the first one, or if it starts within a batch's records.
    let has_start = |it: &Range<usize>| (it.start + BATCH_OVERHEAD..it.end).contains(&start);
    let Some(batch) = batch_ranges(bytes).into_iter().find(has_start) else { return 0 };
    let lost = &bytes[start..batch.end.min(start + BLOCK_BYTES)];
    let Some(unchanged) = lost.iter().position(|byte| *byte != 0) else { return 0 };
    let mut corrupt = bytes[batch.start + CRC_POSITION..start + unchanged].to_vec();
    corrupt.push(0);
    CORRUPT.with_borrow_mut(|it| it.push(corrupt));
    start
}

fn batch_ranges(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut end = 0;
    let ranges = split_batches(bytes.to_vec().into()).map_while(Result::ok).map(|batch| {
        end += batch.header().size();
        end - batch.header().size()..end
    });
    ranges.collect()
}

fn flip_record(bytes: &mut [u8]) {
    let batches = batch_ranges(bytes).into_iter().filter(|it| it.len() > BATCH_OVERHEAD);
    let Some(batch) = sample(batches, 1).pop() else { return };
    let position = fastrand::usize(batch.start + BATCH_OVERHEAD..batch.end);
    bytes[position] ^= 1 << fastrand::u8(..8);
    CORRUPT.with_borrow_mut(|it| it.push(bytes[batch.start + CRC_POSITION..=position].to_vec()));
}

/// Spares the low bytes of the base offset and the leader epoch. In a compacted log, or for a batch that its producer has
/// sent to the next leader too, their flips can yield a valid header.
fn flip_header(bytes: &mut [u8]) {
    let Some(batch) = sample(batch_ranges(bytes), 1).pop() else { return };
    let position = batch.start + fastrand::usize(pick(&[0..6, 8..13, 16..BATCH_OVERHEAD]));
    bytes[position] ^= 1 << fastrand::u8(..8);
    CORRUPT.with_borrow_mut(|it| it.push(bytes[batch.start..][..BATCH_OVERHEAD].to_vec()));
}

/// Returns no bytes for a file that is missing or has a bad block.
pub(super) fn read(files: &MemFs, path: &Path) -> Vec<u8> {
    read_file(files, path, u64::MAX).unwrap_or_default()
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

fn partition_dirs(files: &MemFs, log_dir: &Path) -> Vec<PathBuf> {
    let entries = files.list(log_dir).unwrap_or_default().into_iter();
    let is_partition = |name: &str| {
        TopicPartition::from_dir_name(name).is_some() && !name.starts_with("__cluster_metadata")
    };
    entries
        .filter(|it| it.is_dir && is_partition(&it.name))
        .map(|it| log_dir.join(it.name))
        .collect()
}

fn segments(files: &MemFs, dir: &Path) -> Vec<PathBuf> {
    let entries = files.list(dir).unwrap_or_default().into_iter();
    entries.map(|entry| dir.join(entry.name)).filter(|path| is_segment(path)).collect()
}
