//! The `-future` and `-moved` directories that belong to no running move: how startup handles them, and when they are
//! deleted.
//!
//! Such a directory is kept, with its checkpoint entries, until the metadata names the online directory of the log, or
//! the partition is deleted or recreated. Until then it may be needed to complete a move or to keep a partition offline.
//!
//! If startup has no space to rename the copy of a committed move, that copy counts as a damaged log, because those are reopened
//! once their disk has space. The move cannot be undone, because the journal's replay has skipped the `-moved` directory.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use protocol_codec::Uuid;

use super::{LogMove, MoveTable};
use crate::TopicPartition;
use crate::delay::Delay;
use crate::files::{clean_shutdown, partition_metadata};
use crate::fs::is_out_of_space;
use crate::log_manager::dir_names::{
    MoveDirKind, deleted_name, future_name, is_future, parse_move_dir,
};
use crate::log_manager::lost::LostLog;
use crate::log_manager::{DeleteLogError, FailedLog, LogManager, LogTable, ManagedDir};
use crate::random_id::random_uuid;

/// A `-future` or `-moved` directory.
#[derive(Debug)]
pub(super) struct Leftover {
    pub(super) dir: usize,
    pub(super) path: PathBuf,
    /// The topic ID in a directory that was found at startup, if it is readable.
    topic_id: Option<Uuid>,
    /// Set once the metadata names the log's directory. A restart may begin with older metadata, and fetches may still
    /// read the old files, so the directory stays for `file.delete.delay.ms`.
    delay_ms: Option<i64>,
    delay: Option<Delay>,
}

/// A `-future` or `-moved` directory that was found at startup.
#[derive(Debug)]
pub(in crate::log_manager) struct FoundCopy {
    partition: TopicPartition,
    id: Uuid,
    kind: MoveDirKind,
    dir: usize,
    path: PathBuf,
    /// It is the copy of a committed move, and its rename has found no space.
    awaits_rename: bool,
}

impl Leftover {
    pub(super) fn new(dir: usize, path: PathBuf) -> Self {
        Self { dir, path, topic_id: None, delay_ms: None, delay: None }
    }

    fn found(dir: &ManagedDir, path: PathBuf) -> Self {
        let topic_id = partition_metadata::read(dir.fs(), &path).ok().flatten();
        Self { topic_id, ..Self::new(dir.index, path) }
    }
}

impl MoveTable {
    pub(super) fn keep(&mut self, partition: &TopicPartition, leftover: Leftover) {
        self.leftovers.entry(partition.clone()).or_default().push(leftover);
    }
}

/// Renames the copies of committed moves before the logs are loaded. Returns the other directories of moves.
///
/// Every destination then needs a recovery, because a copy has no index files for its unsealed segments. Their aborted
/// transactions would otherwise be lost when they are sealed.
pub(in crate::log_manager) fn complete_committed_moves(dirs: &mut [ManagedDir]) -> Vec<FoundCopy> {
    let mut found = Vec::new();
    let mut names = HashSet::new();
    for dir in dirs.iter().filter(|dir| dir.is_online()) {
        let path = dir.path();
        let entries = dir.fs().list(path).unwrap_or_else(|error| {
            dir.log_dir().take_offline(&format!("cannot list {}: {error}", path.display()));
            Vec::new()
        });
        for entry in entries.into_iter().filter(|entry| entry.is_dir) {
            if let Some((partition, id, kind)) = parse_move_dir(&entry.name) {
                let path = path.join(&entry.name);
                let dir = dir.index;
                found.push(FoundCopy { partition, id, kind, dir, path, awaits_rename: false });
            }
            names.insert(entry.name);
        }
    }
    let (futures, mut kept): (Vec<FoundCopy>, Vec<FoundCopy>) =
        found.into_iter().partition(|copy| copy.kind == MoveDirKind::Future);
    let sources: HashMap<Uuid, usize> = kept.iter().map(|moved| (moved.id, moved.dir)).collect();
    for mut future in futures {
        let name = future.partition.dir_name();
        if let Some(source) = sources.get(&future.id).filter(|_| !names.contains(&name)) {
            dirs[future.dir].is_clean = false;
            let source = &dirs[*source];
            let destination = &dirs[future.dir];
            if let Err(error) = clean_shutdown::remove(destination.fs(), destination.path()) {
                let reason = format!("cannot remove the clean shutdown marker: {error}");
                destination.log_dir().take_offline(&reason);
            }
            // After `kill -9`, the rename of the source may be only in the page cache.
            source.sync_entries();
            let complete = || destination.complete_move(&future.partition, &future.path);
            match source.is_online().then(complete) {
                Some(Ok(true)) => {
                    names.insert(name);
                    continue;
                }
                Some(Err(error)) if is_out_of_space(&error.source) => {
                    names.insert(name);
                    future.awaits_rename = true;
                }
                _ => {}
            }
        }
        kept.push(future);
    }
    kept
}

impl FoundCopy {
    /// Returns the failed log that stands for this copy until it is renamed. Without a topic ID, the copy could be mistaken
    /// for the log of a later topic, so it waits for a restart.
    fn postponed_log(&self, dir: &ManagedDir) -> Option<FailedLog> {
        if !self.awaits_rename {
            return None;
        }
        let topic_id = Some(partition_metadata::read(dir.fs(), &self.path).ok().flatten()?);
        let reason = "its move to this log directory is completed once the disk has space";
        let failed = dir.failed_log(&self.partition, reason.to_owned());
        Some(FailedLog { path: self.path.clone(), topic_id, is_damaged: true, ..failed })
    }
}

impl LogTable {
    /// Returns the partitions that have a `-future` or `-moved` directory but no log. A crash during a deletion leaves
    /// them. The topic ID is `None` if the directories belong to different topics, so that none of them is deleted.
    pub(in crate::log_manager) fn orphans(
        &self,
    ) -> impl Iterator<Item = (&TopicPartition, Option<Uuid>, &Path)> {
        let orphans = self.moves.leftovers.iter().filter(|(name, _)| !self.contains(name));
        orphans.filter_map(|(partition, all)| {
            let topic_id = all.iter().find_map(|leftover| leftover.topic_id);
            let is_same = |other: &Leftover| other.topic_id.is_none() || other.topic_id == topic_id;
            Some((partition, topic_id.filter(|_| all.iter().all(is_same)), &*all.first()?.path))
        })
    }

    /// Discards the `-future` and `-moved` directories of a deleted partition that has no log.
    pub(in crate::log_manager) fn discard_orphans(&mut self, partition: &TopicPartition) {
        if !self.contains(partition) {
            self.moves.remove(partition);
            if let Some(lost) = self.lost.get_mut(partition) {
                lost.retain(|lost| lost.entry.is_some());
            }
        }
    }

    /// Resumes interrupted moves and records the other directories of moves. Call this after all logs are loaded, and
    /// before the missing partitions are added.
    pub(in crate::log_manager) fn add_copies(
        &mut self,
        mut found: Vec<FoundCopy>,
        dirs: &[ManagedDir],
    ) {
        found.retain(|copy| {
            let Some(failed) = copy.postponed_log(&dirs[copy.dir]) else { return true };
            self.failed.insert(copy.partition.clone(), failed);
            false
        });
        let mut destinations = HashSet::new();
        let mut redirected = HashSet::new();
        for copy in found.iter().filter(|copy| copy.kind == MoveDirKind::Future) {
            if !destinations.insert(&copy.partition) {
                redirected.insert(copy.partition.clone());
            }
        }
        for FoundCopy { partition, kind, dir, path, .. } in found {
            match (kind, self.by_partition.get(&partition)) {
                (MoveDirKind::Moved, _) => {
                    let reason = "the log has moved to a log directory that is offline or not configured, and \
                        this copy lacks later records: restore that log directory and restart the broker";
                    let failed = dirs[dir].failed_log(&partition, reason.to_owned());
                    let failed = FailedLog { path: path.clone(), ..failed };
                    self.add_lost(partition.clone(), LostLog { failed, entry: None });
                    self.moves.keep(&partition, Leftover::found(&dirs[dir], path));
                }
                (MoveDirKind::Future, None) => {
                    tracing::warn!(
                        %partition, path = %path.display(),
                        "Keeping the possibly incomplete copy of a log that is offline or missing"
                    );
                    self.moves.keep(&partition, Leftover::found(&dirs[dir], path));
                }
                (MoveDirKind::Future, Some(entry)) => {
                    // The copy restarts with a new ID, so that it cannot match the `-moved` directory of an older move.
                    let resume = || {
                        let id = random_uuid().ok()?;
                        let log_move = LogMove::new(entry, entry.topic_id?, id, &dirs[dir]);
                        match dirs[dir].rename(&path, |_| future_name(&partition, id)) {
                            Err(error) if is_out_of_space(&error.source) => {
                                Some(LogMove { previous_path: Some(path.clone()), ..log_move })
                            }
                            renamed => renamed.ok()?.map(|_| log_move),
                        }
                    };
                    // With two copies, the last requested destination is unknown.
                    let is_resumed = entry.dir != dir && !redirected.contains(&partition);
                    match is_resumed.then(resume).flatten() {
                        Some(log_move) => self.moves.push(log_move),
                        None => self.moves.discarded.push((partition, dir, path)),
                    }
                }
            }
        }
    }
}

impl LogManager {
    /// Records that the metadata assigns the replica of `partition` to the log directory `directory_id`. If the log
    /// has moved there, its previous directory is deleted after `file.delete.delay.ms`.
    pub fn confirm_directory(&self, partition: &TopicPartition, directory_id: Uuid) {
        if !self.logs.read().moves.has_leftovers(partition) {
            return;
        }
        let mut logs = self.logs.write();
        let Some(entry) = logs.by_partition.get(partition) else { return };
        let dir = &self.dirs[entry.dir];
        if dir.is_online() && dir.directory_id == Some(directory_id) {
            let delay_ms = entry.log.config().file_delete_delay_ms;
            for leftover in logs.moves.leftovers.get_mut(partition).into_iter().flatten() {
                leftover.delay_ms.get_or_insert(delay_ms);
            }
        }
    }
}

impl ManagedDir {
    /// Gives the copy of a committed move at `path` the name of its partition. Returns `false` if the copy is
    /// missing or this directory is offline. A failed fsync takes it offline.
    fn complete_move(
        &self,
        partition: &TopicPartition,
        path: &Path,
    ) -> Result<bool, DeleteLogError> {
        if self.rename(path, |_| partition.dir_name())?.is_none() {
            return Ok(false);
        }
        self.sync_entries();
        tracing::info!(%partition, "Completed an interrupted move to another log directory");
        Ok(true)
    }

    /// Renames the failed log of `partition` if startup had no space to complete its move. Returns its topic ID in that case.
    /// The failed log keeps the old path, so that a recovery which lacks space is repeated too.
    pub(in crate::log_manager) fn complete_postponed_move(
        &self,
        partition: &TopicPartition,
    ) -> Result<Option<Uuid>, DeleteLogError> {
        let failed = self.logs.read().failed.get(partition).cloned();
        let Some(failed) = failed.filter(|it| is_future(&it.path)) else { return Ok(None) };
        self.complete_move(partition, &failed.path)?;
        Ok(failed.topic_id)
    }

    /// Schedules the removal of the confirmed leftovers whose delay has elapsed at `now_ms`, or whose disk is full.
    /// `None` ignores the delay.
    pub(in crate::log_manager) fn expire_leftovers(&self, now_ms: Option<i64>) {
        if !self.logs.read().moves.leftovers.is_empty() {
            let is_due = |leftover: &mut Leftover| {
                let delay_ms = leftover.delay_ms.filter(|_| leftover.dir == self.index);
                let Some(delay_ms) = delay_ms else { return false };
                let Some(now_ms) = now_ms else { return true };
                leftover.delay.get_or_insert(Delay::new(now_ms, delay_ms)).has_elapsed(now_ms)
                    || self.log_dir().is_full()
            };
            let mut logs = self.logs.write();
            let MoveTable { leftovers, discarded, .. } = &mut logs.moves;
            leftovers.retain(|partition, all| {
                let due = all.extract_if(.., is_due);
                discarded.extend(due.map(|due| (partition.clone(), due.dir, due.path)));
                !all.is_empty()
            });
        }
        self.delete_discarded();
    }

    /// Renames the discarded directories like deleted partitions, so that no startup finds a partly removed one.
    pub(super) fn delete_discarded(&self) {
        if self.log_dir().is_hung() || self.logs.read().moves.discarded.is_empty() {
            return;
        }
        let is_here = |(_, dir, _): &mut (TopicPartition, usize, PathBuf)| *dir == self.index;
        let discarded: Vec<_> = self.logs.write().moves.discarded.extract_if(.., is_here).collect();
        for (partition, _, path) in discarded {
            match self.rename(&path, |id| deleted_name(&partition, id)) {
                Ok(Some(path)) => self.schedule_removal(path, 0, 0),
                Ok(None) => {}
                // The next tick repeats the rename.
                Err(error) if is_out_of_space(&error.source) => {
                    self.logs.write().moves.discarded.push((partition, self.index, path));
                }
                Err(error) => tracing::warn!(%partition, %error, "Cannot delete a copy of a log"),
            }
        }
    }
}
