//! Damages one file of a stopped node: a flipped bit, a truncation, a deletion or an old version. It also deletes the
//! producer snapshots of the tiered topic.
//!
//! The choice omits the damage that docs/operate/durability.md lists as undetected or as needing an operator.

use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};

use protocol_codec::records::{BATCH_OVERHEAD, crc32c, split_batches};
use storage::TopicPartition;
use storage::data_dirs::META_COPY_FILE;
use storage::fs::{Fs, MemFs, read_file, replace_file};

use super::node::Node;
use super::plan::{Feature, Plan};
use super::random::{one_in, pick, sample};
use super::topics::Topic;

/// The position of the CRC in a batch.
const CRC_POSITION: usize = 17;

thread_local! {
    /// For each flipped bit in a record, the bytes of its batch from the CRC up to that bit. No valid batch has them.
    static FLIPPED: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Flip,
    Truncation,
    Deletion,
    OldVersion,
}

const LOSSES: [Fault; 3] = [Fault::Truncation, Fault::Deletion, Fault::OldVersion];

const INDEXES: [&str; 3] = ["index", "timeindex", "txnindex"];

const DIRECTORY_FILES: [&str; 4] = [
    "replication-offset-checkpoint",
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
    "barnabas-clock",
];

/// Returns whether `bytes` contain a batch with a flipped bit. A client would notice its CRC and fetch again.
pub(super) fn has_flipped_batch(bytes: &[u8]) -> bool {
    FLIPPED.with_borrow(|flipped| {
        flipped.iter().any(|batch| bytes.windows(batch.len()).any(|window| window == batch))
    })
}

/// Returns a segment of `node` that still has a flipped bit.
pub(super) fn flipped_segment(node: &Node) -> Option<PathBuf> {
    node.machine.disks.iter().find_map(|disk| {
        let files = disk.files();
        let mut segments =
            partition_dirs(&files, &disk.path).into_iter().flat_map(|dir| segments(&files, &dir));
        segments.find(|path| has_flipped_batch(&read(&files, path)))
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
        let (files, dir) = (disk.files(), disk.path.join(format!("{}-0", Topic::Tiered.name())));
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
    let checksums =
        String::from_utf8_lossy(&read(files, &dir.join("barnabas-sealed"))).into_owned();
    let has_checksum = |path: &PathBuf| {
        path.file_name().is_some_and(|name| checksums.contains(&*name.to_string_lossy()))
    };
    let pairs = segments.windows(2).filter(|pair| pair.iter().all(has_checksum));
    let sealed = sample(pairs.map(|pair| pair[1].clone()), 1).pop();
    // If no replica has batches that fit, the log is copied again, which needs two other in-sync replicas.
    let can_recopy = (plan.replication_factor, plan.min_insync_replicas) == (3, 2)
        && !plan.has(Feature::Reassign);
    let any_fault = if one_in(3) { Fault::Flip } else { pick(&LOSSES) };
    let no_old_version = pick(&[Fault::Flip, Fault::Truncation, Fault::Deletion]);
    let (path, fault) = match fastrand::u8(..15) {
        0..=3 if can_recopy => (sealed?, any_fault),
        4 if can_recopy => (active, Fault::Flip),
        0..=5 => (active, pick(&LOSSES)),
        6 => (dir, Fault::Deletion),
        7 => (
            log_dir.join(pick(&["barnabas-journal", "recovery-point-offset-checkpoint"])),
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
        _ if one_in(2) => (dir.join("leader-epoch-checkpoint"), no_old_version),
        _ => (dir.join("partition.metadata"), pick(&[Fault::Truncation, Fault::Deletion])),
    };
    files.exists(&path).ok()?.then_some((path, fault))
}

fn has_both_meta_files(files: &MemFs, log_dir: &Path) -> bool {
    let original = read(files, &log_dir.join("meta.properties"));
    let header = format!("{META_COPY_FILE} 1 {}\n", crc32c(&original));
    read(files, &log_dir.join(META_COPY_FILE)) == [header.into_bytes(), original].concat()
}

fn damage(files: &MemFs, path: &Path, fault: Fault, old: &[u8]) -> io::Result<()> {
    let parent = path.parent().expect("the path is in a log directory");
    let mut bytes = read(files, path);
    match fault {
        Fault::Deletion => {
            files.remove_file(path).or_else(|_| files.remove_dir_all(path))?;
            return files.sync_dir(parent);
        }
        Fault::Truncation => bytes.truncate(fastrand::usize(..=bytes.len())),
        // An old version with other batches would be a restore of a part of the log.
        Fault::OldVersion if is_segment(path) && !bytes.starts_with(old) => bytes.clear(),
        Fault::OldVersion => bytes = old.to_vec(),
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

fn flip_record(bytes: &mut [u8]) {
    let mut end = 0;
    let batches = split_batches(bytes.to_vec().into()).map_while(Result::ok).map(|batch| {
        end += batch.header().size();
        end - batch.header().size()..end
    });
    let Some(batch) = sample(batches.filter(|it| it.len() > BATCH_OVERHEAD), 1).pop() else {
        return;
    };
    let position = fastrand::usize(batch.start + BATCH_OVERHEAD..batch.end);
    bytes[position] ^= 1 << fastrand::u8(..8);
    FLIPPED.with_borrow_mut(|it| it.push(bytes[batch.start + CRC_POSITION..=position].to_vec()));
}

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
