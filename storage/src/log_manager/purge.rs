//! Removes an earlier log from the checkpoint files and the journal, before a new log with its name gets files. Otherwise
//! the next startup would apply its offsets and its journaled bytes to the new log.
//!
//! A full disk postpones the purge, but not the creation of the log, which needs no space. The replica therefore takes
//! part in elections like any other empty one, and must prove in the same way that it is new. It cannot create its
//! partition directory until a tick has completed the purge. The same applies if the directory of the earlier log could not
//! be renamed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::Uuid;

use super::ManagedDir;
use crate::TopicPartition;
use crate::data_dirs::reserve;
use crate::journal::{CommitError, PartitionKey};

impl ManagedDir {
    /// Purges the earlier log of `partition`, or leaves that to [`Self::retry_purges`].
    pub(super) fn purge_or_postpone(&self, partition: TopicPartition, topic_id: Uuid) {
        if !self.purge_earlier_log(&partition, topic_id) && self.is_online() {
            // Before the replay, this concerns every new log, although most are in other directories.
            if !self.awaits_replay() {
                tracing::warn!(
                    %partition, dir = %self.path().display(),
                    "A new log rejects appends until there is space to remove the offsets of an earlier log with its name"
                );
            }
            self.log_dir().unpurged().lock().entry(partition).or_default().topic_id =
                Some(topic_id);
        }
    }

    /// Repeats the postponed purges, until one of them fails.
    pub(super) fn retry_purges(&self) {
        let postponed = self.log_dir().unpurged().lock().clone();
        for (partition, mut purge) in postponed {
            if let Some(rename) = purge.rename.take() {
                if !self.retry_rename(&partition, &rename) {
                    return;
                }
                // The path is free now, so a later tick would rename a log that has been moved there.
                if let Some(entry) = self.log_dir().unpurged().lock().get_mut(&partition) {
                    entry.rename = None;
                }
            }
            if purge.topic_id.is_some_and(|id| !self.purge_earlier_log(&partition, id)) {
                return;
            }
            let mut unpurged = self.log_dir().unpurged().lock();
            // The name may have been reused once more.
            if unpurged.get(&partition) == Some(&purge) {
                unpurged.remove(&partition);
            }
        }
    }

    /// Returns whether the earlier log is gone from the checkpoints and the journal.
    pub(super) fn purge_earlier_log(&self, partition: &TopicPartition, topic_id: Uuid) -> bool {
        self.logs.write().unchecked_losses.remove(partition);
        // A power failure must not restore the earlier log, because the new one may be in another log directory.
        if self.is_online() && self.has_unsynced_rename.swap(false, Ordering::SeqCst) {
            self.sync_entries();
        }
        if !self.is_online() || self.awaits_replay() {
            return false;
        }
        if self.checkpoints_contain(partition) && !self.write_checkpoints() {
            // The log may belong to a coordinator, which must be able to write on a full disk.
            if self.log_dir().is_full() {
                reserve::release(self.fs(), self.log_dir());
            }
            if !self.write_checkpoints() {
                return false;
            }
        }
        let key = PartitionKey { topic_id, partition: partition.partition };
        let Some(journal) = self.context.sync_queue.journal() else { return true };
        // If the partition is dirty, a concurrent call has created the new log, and the bytes belong to it.
        let is_stale = || journal.may_contain(key) && !journal.is_dirty(key);
        !is_stale() || self.invalidate_journal(key, &partition.topic, &is_stale).is_ok()
    }

    /// Returns whether [`Self::purge_earlier_log`] may have work here. This does not wait for the disk.
    pub(super) fn may_need_purge(&self, partition: &TopicPartition, key: PartitionKey) -> bool {
        self.awaits_replay()
            || self.checkpoints_may_contain(partition)
            || self.has_unsynced_rename.load(Ordering::SeqCst)
            || self.context.sync_queue.journal().is_some_and(|journal| journal.may_contain(key))
    }

    /// Invalidates the journal entries of an earlier log of a partition, unless `is_needed` has become false. An I/O
    /// error takes this directory offline. The caller must hold no log's lock.
    pub(super) fn invalidate_journal(
        &self,
        key: PartitionKey,
        topic: &Arc<str>,
        is_needed: &dyn Fn() -> bool,
    ) -> Result<(), CommitError> {
        let queue = &self.context.sync_queue;
        let Some(journal) = queue.journal() else { return Ok(()) };
        let mut invalidated = journal.invalidate_incoming(key, topic, is_needed);
        if let Err(CommitError::Full) = invalidated {
            queue.flush_all_dirty();
            invalidated = journal.invalidate_incoming(key, topic, is_needed);
        }
        if let Err(error @ CommitError::Io { .. }) = &invalidated {
            self.log_dir().take_offline(&error.to_string());
        }
        invalidated
    }
}
