//! Whether this replica leads its partition, and in which epoch. It stands inside the writer's lock,
//! so that an append and a change of leader have an order. While the log directory is hung, role changes are
//! deferred, so that the caller does not block. The log accepts no append until they have been applied.

use std::sync::Arc;

use super::high_watermark::Committed;
use super::producer_state::AppendOrigin;
use super::producer_state::verification::Verifications;
use super::writer::WriterGuard;
use super::{Log, Unwritable};

/// What this replica is in its partition. A log that has just been opened follows nobody, in epoch
/// -1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader {
        epoch: i32,
    },
    /// It leads on, and takes nothing more of clients: another one is about to take over.
    Resigned {
        epoch: i32,
    },
    Follower {
        epoch: i32,
    },
}

impl Role {
    /// Whether a leader of `epoch` may append here.
    pub(super) fn takes(self, appends: AppendOrigin, epoch: i32) -> bool {
        match self {
            Role::Leader { epoch: own } => own == epoch,
            Role::Resigned { epoch: own } => own == epoch && appends != AppendOrigin::Client,
            Role::Follower { .. } => false,
        }
    }
}

impl Log {
    pub fn role(&self) -> Role {
        self.writer.lock().role
    }

    /// This broker leads the partition in `epoch` from here on: the epoch begins at the log's end,
    /// even if no record is ever written in it. Only with its first record it is written down: a
    /// start takes no epoch over that begins at the end, and to be told of a new epoch must not cost
    /// a write for each log.
    ///
    /// The high watermark stays where it is until [`Log::set_committed`] is called.
    pub fn become_leader(self: &Arc<Self>, epoch: i32) {
        self.change_or_defer(move |log, writer| log.begin_leading(writer, epoch));
    }

    fn begin_leading(&self, mut writer: WriterGuard<'_>, epoch: i32) {
        let next_offset = writer.next_offset;
        // Kafka assigns an epoch at its first batch; an earlier entry would be dropped by it.
        if writer.epochs.latest().is_none_or(|latest| latest.epoch < epoch) {
            writer.epochs.assign(epoch, next_offset);
        }
        writer.stop_high_watermark();
        writer.role = Role::Leader { epoch };
        writer.verifications = Verifications::default();
        self.waiters.lock().begin_term(epoch);
    }

    /// Takes no more records of clients, if this broker leads: so the next leader can have all of them
    /// before it takes over.
    pub fn resign(self: &Arc<Self>) {
        self.change_or_defer(|_, mut writer| {
            if let Role::Leader { epoch } = writer.role {
                writer.role = Role::Resigned { epoch };
            }
        });
    }

    /// Another broker leads the partition in `epoch`, or none does. Whoever waits for a record of
    /// this broker's is told so, before anything of it can be cut off.
    pub fn become_follower(self: &Arc<Self>, epoch: i32) {
        if !self.change_or_defer(move |log, writer| log.begin_following(writer, epoch)) {
            // Pending produce requests must not wait for the disk to learn of the new leader.
            let answers = self.waiters.lock().end_term();
            answers.call(self);
        }
    }

    fn begin_following(&self, mut writer: WriterGuard<'_>, epoch: i32) {
        writer.role = Role::Follower { epoch };
        writer.committed = Committed::UpTo(writer.high_watermark);
        let answers = self.waiters.lock().end_term();
        drop(writer);
        answers.call(self);
    }

    /// The lock, for what a follower does in `epoch`: not for what was fetched before the leader
    /// changed.
    pub(super) fn lock_to_follow(&self, epoch: i32) -> Result<WriterGuard<'_>, Unwritable> {
        self.check_follows(self.lock_to_write()?, epoch)
    }

    /// Returns `writer` if this replica is a follower in `epoch`.
    pub(super) fn check_follows<'a>(
        &self,
        writer: WriterGuard<'a>,
        epoch: i32,
    ) -> Result<WriterGuard<'a>, Unwritable> {
        if writer.role != (Role::Follower { epoch }) {
            return Err(Unwritable::NotFollower { log: self.topic_partition.clone(), epoch });
        }
        Ok(writer)
    }
}
