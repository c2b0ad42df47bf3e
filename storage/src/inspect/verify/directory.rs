//! Verifies a log directory: its small files and each partition.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use protocol_codec::Uuid;

use super::checkpoints::Checkpoints;
use super::report::{Remedy, VerifyReport};
use super::{ProgressMeter, partition};
use crate::TopicPartition;
use crate::data_dirs::{META_COPY_FILE, METADATA_FOLDER, meta_copy};
use crate::files::clean_shutdown::CLEAN_SHUTDOWN_FILE;
use crate::files::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::files::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::fs::{DirEntry, Fs};
use crate::log_manager::dir_names::SubdirKind::{Deleted, StrayOrFuture};
use crate::log_manager::dir_names::classify;

/// Verifies the log directory `dir`, which has `entries`.
pub(super) fn verify(
    fs: &dyn Fs,
    dir: &Path,
    entries: &[DirEntry],
    checkpoints: &Checkpoints,
    meter: &mut ProgressMeter<'_>,
    report: &mut VerifyReport,
) {
    let meta = match MetaProperties::read(fs, dir) {
        Ok(meta) => meta,
        Err(error) => {
            let file = dir.join(META_PROPERTIES_FILE);
            report.add_corruption(&file, None, Remedy::RestoreFile, error.to_string());
            None
        }
    };
    if meta.is_some() && meta_copy::differs(fs, dir) {
        let message = format!("it differs from {META_COPY_FILE}");
        report.add_corruption(&dir.join(META_PROPERTIES_FILE), None, Remedy::RestoreFile, message);
    }
    let mut dirs = Vec::new();
    let mut set_aside = 0;
    for entry in entries.iter().filter(|entry| entry.is_dir) {
        match TopicPartition::from_dir_name(&entry.name) {
            // The metadata directory is not a log. The command verifies it through the controller crate.
            Some(_) if entry.name == METADATA_FOLDER => {}
            Some(partition) => dirs.push((partition, dir.join(&entry.name))),
            None if matches!(classify(&entry.name), Deleted | StrayOrFuture) => set_aside += 1,
            None => {}
        }
    }
    if meta.is_none() && dirs.is_empty() && report.is_ok() {
        report.note(format!("{} holds no partition and no {META_PROPERTIES_FILE}", dir.display()));
    }
    if set_aside > 0 {
        report
            .note(format!("skipped {set_aside} directories of deleted, stray or future replicas"));
    }
    if !checkpoints.is_clean && !checkpoints.is_live && !dirs.is_empty() {
        let note =
            format!("there is no {CLEAN_SHUTDOWN_FILE}: the next startup recovers this directory");
        report.note(note);
    }
    checkpoints.check_missing_dirs(fs, dir, entries, report);
    meter.total = dirs.iter().map(|(_, dir)| partition::size(fs, dir)).sum();
    for (partition, dir) in &dirs {
        report.merge(partition::verify(fs, partition, dir, checkpoints, meter));
    }
    check_topic_ids(fs, &dirs, report);
}

/// Checks that all partitions of a topic have the same topic ID. An ID with a flipped bit is still well-formed.
fn check_topic_ids(fs: &dyn Fs, dirs: &[(TopicPartition, PathBuf)], report: &mut VerifyReport) {
    let mut ids: HashMap<&str, HashMap<Uuid, Vec<&Path>>> = HashMap::new();
    for (partition, partition_dir) in dirs {
        // A corrupt file has already been reported with its partition.
        if let Ok(Some(id)) = partition_metadata::read(fs, partition_dir) {
            ids.entry(&partition.topic).or_default().entry(id).or_default().push(partition_dir);
        }
    }
    for (topic, ids) in ids.into_iter().filter(|(_, ids)| ids.len() > 1) {
        let majority = ids.values().map(Vec::len).max().unwrap_or(0);
        let is_tie = ids.values().filter(|dirs| dirs.len() == majority).count() > 1;
        for (id, dirs) in ids {
            if dirs.len() == majority && !is_tie {
                continue;
            }
            for partition_dir in dirs {
                let file = partition_dir.join(PARTITION_METADATA_FILE);
                let message =
                    format!("topic id {id} differs from that of other partitions of {topic}");
                report.add_corruption(&file, None, Remedy::DeletePartitionMetadata, message);
            }
        }
    }
}
