//! Locates each partition on disk and compares the result with the metadata.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use controller::image::record::{MetadataRecord, PartitionChange};
use controller::image::topics::TopicImage;
use controller::image::{LogPosition, MetadataImage, apply};
use protocol_codec::{BrokerId, Uuid};
use storage::TopicPartition;
use storage::fs::Fs;
use storage::inspect::survey::{SurveyedPartition, open_transactions, survey};

use super::directories::{Directories, LogDir};
use super::{ImportErrors, display_path};

/// The partition folders found on disk.
#[derive(Debug, Default)]
pub(super) struct LocatedPartitions {
    pub(super) folders: Vec<PartitionFolder>,
    /// Folders that belong to no topic.
    pub(super) strays: Vec<PathBuf>,
}

impl LocatedPartitions {
    /// Returns each log directory with the number of partitions in it.
    pub(super) fn partitions_per_dir(&self, directories: &Directories) -> Vec<(PathBuf, usize)> {
        let count = |dir: &LogDir| self.folders.iter().filter(|f| f.directory == dir.id).count();
        directories.log_dirs.iter().map(|dir| (dir.path.clone(), count(dir))).collect()
    }
}

#[derive(Debug)]
pub(super) struct PartitionFolder {
    pub(super) partition: TopicPartition,
    pub(super) path: PathBuf,
    /// The id of the directory that holds it.
    pub(super) directory: Uuid,
}

/// Finds the folder of every partition, and updates the image's directory assignments to match.
pub(super) fn locate(
    fs: &dyn Fs,
    directories: &Directories,
    image: &mut MetadataImage,
    errors: &mut ImportErrors,
) -> Result<LocatedPartitions, ImportErrors> {
    errors.0.extend(directories_missing(directories, image));
    let mut found = LocatedPartitions::default();
    for dir in &directories.log_dirs {
        let survey = survey(fs, &dir.path).map_err(|error| {
            ImportErrors::single(format!("cannot read {}: {error}", dir.path.display()))
        })?;
        for path in survey.future_replicas {
            errors.0.push(format!(
                "{} is being moved to another log directory: let Kafka finish the move, or cancel \
                 it with kafka-reassign-partitions.sh",
                path.display()
            ));
        }
        found.strays.extend(survey.unknown);
        for folder in survey.partitions {
            match belongs(image, &folder) {
                Ok(true) => {
                    let SurveyedPartition { partition, path, .. } = folder;
                    found.folders.push(PartitionFolder { partition, path, directory: dir.id });
                }
                Ok(false) => found.strays.push(folder.path),
                Err(error) => errors.0.extend(error.0),
            }
        }
    }
    let locations = partition_directories(&found, errors);
    let records = directory_corrections(directories.node_id, image, &locations, errors);
    for folder in &found.folders {
        errors.0.extend(transactions(fs, folder));
    }
    let LogPosition { index, term } = image.last_applied;
    *image = apply(image, LogPosition { index, term }, &records).map_err(ImportErrors::single)?;
    Ok(found)
}

/// Returns an error for each directory that the broker registered but that was not given.
fn directories_missing(directories: &Directories, image: &MetadataImage) -> Vec<String> {
    let given: BTreeSet<Uuid> = directories.log_dirs.iter().map(|dir| dir.id).collect();
    let registered = image.brokers.get(directories.node_id);
    let registered = registered.map(|broker| broker.log_dirs.clone()).unwrap_or_default();
    let missing = registered.into_iter().filter(|id| !given.contains(id));
    let message = |id| {
        format!(
            "Kafka used a log directory with the directory.id {id} that is not among those given: \
             pass the server.properties that lists all of log.dirs"
        )
    };
    missing.map(message).collect()
}

/// Returns whether the folder belongs to a partition in the metadata.
fn belongs(image: &MetadataImage, folder: &SurveyedPartition) -> Result<bool, ImportErrors> {
    let file =
        display_path(&folder.path, storage::files::partition_metadata::PARTITION_METADATA_FILE);
    let Some(topic) = image.topics.by_name(&folder.partition.topic) else { return Ok(false) };
    match &folder.topic_id {
        Err(error) => Err(ImportErrors::single(format!("cannot read {file}: {error}"))),
        Ok(None) => Err(ImportErrors::single(format!(
            "{file} is missing, so the topic id is unknown: start Kafka and stop it, which writes the file"
        ))),
        Ok(Some(id)) => {
            Ok(*id == topic.id && topic.partition(folder.partition.partition).is_some())
        }
    }
}

/// Returns the directory of each partition, and reports partitions that are in two directories.
fn partition_directories(
    found: &LocatedPartitions,
    errors: &mut ImportErrors,
) -> HashMap<TopicPartition, Uuid> {
    let mut locations = HashMap::new();
    for folder in &found.folders {
        if locations.insert(folder.partition.clone(), folder.directory).is_some() {
            errors.0.push(format!(
                "{} exists in two log directories, one of which is {}: start Kafka and stop it to resolve this",
                folder.partition,
                folder.path.display()
            ));
        }
    }
    locations
}

/// Returns the records that correct the directory assignments.
fn directory_corrections(
    node_id: BrokerId,
    image: &MetadataImage,
    locations: &HashMap<TopicPartition, Uuid>,
    errors: &mut ImportErrors,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    let all = image.topics.iter().flat_map(|topic: &Arc<TopicImage>| {
        topic.numbered_partitions().map(move |(id, partition)| (topic, id, partition))
    });
    for (topic, partition_id, partition) in all {
        let name = TopicPartition::new(topic.name.clone(), partition_id);
        let Some(directory_id) = locations.get(&name) else {
            errors.0.push(format!(
                "{name} has no folder in any log directory: restore its directory, or delete the \
                 topic with Kafka"
            ));
            continue;
        };
        if partition.directory(node_id) != Some(*directory_id) {
            records.push(MetadataRecord::PartitionChange(PartitionChange {
                topic_id: topic.id,
                partition_id,
                directories: Some(vec![*directory_id]),
                ..PartitionChange::default()
            }));
        }
    }
    records
}

fn transactions(fs: &dyn Fs, folder: &PartitionFolder) -> Vec<String> {
    let partition = &folder.partition;
    let open = match open_transactions(fs, &folder.path) {
        Ok(open) => open,
        Err(error) => return vec![format!("cannot read the producers of {partition}: {error}")],
    };
    let message = |open: storage::inspect::survey::OpenTransaction| {
        format!(
            "{partition} has an open transaction of producer {} since offset {}: start Kafka, let \
             the application complete it or let it time out, then stop Kafka",
            open.producer_id, open.first_offset
        )
    };
    open.into_iter().map(message).collect()
}
