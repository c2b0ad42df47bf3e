//! Which records are committed, as far as the log was told, and who waits for that.
//!
//! The log does not know of other replicas: [`Log::set_committed`] says what they have. What it adds
//! is its own disk, where that is all there is ([`Committed::Alone`]).
//!
//! Invariants:
//!
//! - the high watermark goes back only where the log is cut;
//! - a wait belongs to the term in which its record was appended: the epochs in which this broker has
//!   led without a break. With the term it ends, whatever is written at its offset later.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use thiserror::Error;

use super::role::Role;
use super::writer::{Writer, WriterGuard};
use super::{Log, Unwritable};
use crate::isolate::attempt;
use crate::topic_partition::TopicPartition;

/// What the in-sync replicas have, as whoever watches them tells the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Committed {
    /// No other replica is in sync: the log's end is committed, but not from the first `acks=all`
    /// batch on that is not durable here.
    Alone,
    /// The same, but nothing from this offset on: another replica is about to be in sync and has no more
    /// yet, or alone this one does not count.
    AloneUpTo(i64),
    /// All in-sync replicas, two at least, have everything before this offset. On a follower: as its
    /// leader says, of a log that agrees with the leader's up to its end.
    UpTo(i64),
}

impl Committed {
    /// Whether this machine's own disk is all there is.
    fn is_alone(self) -> bool {
        matches!(self, Committed::Alone | Committed::AloneUpTo(_))
    }
}

/// The proof that everything before an offset survives the loss of power of any one machine: it is on
/// stable storage here, or two machines have it.
#[derive(Debug)]
pub struct Durable {
    end: i64,
}

impl Durable {
    /// After a sync that has covered everything before `end`.
    pub(super) fn synced(end: i64) -> Self {
        Self { end }
    }

    /// Everything before this offset is durable.
    pub fn end(&self) -> i64 {
        self.end
    }
}

/// Why an offset will not become durable, or will not be committed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum NotDurable {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    /// What becomes of the record is decided by another leader.
    #[error("this broker no longer leads the partition")]
    NotLeader,
}

/// Called once: on a sync thread, by whoever tells the log what is committed, or, if the answer is
/// known at once, in the caller.
pub type DurableCallback = Box<dyn FnOnce(Result<Durable, NotDurable>) + Send>;

/// Called after the high watermark has moved because a sync has returned or the log was told so.
pub type OnHighWatermark = Arc<dyn Fn(&TopicPartition) + Send + Sync>;

/// Who waits for which offset. Bounded by the requests that the broker lets in.
#[derive(Default)]
pub(super) struct Waiters {
    /// In which epoch the present term began; `None` on a follower.
    led_since: Option<i32>,
    /// What the wait is for: the log's own disk, or the high watermark.
    is_alone: bool,
    waiting: Vec<(i64, DurableCallback)>,
    /// See [`Log::request_sync`].
    after_sync: Option<Box<dyn FnOnce() + Send>>,
}

/// Who is to be told what, once no lock is held.
#[must_use]
pub(super) struct Answers {
    due: Vec<DurableCallback>,
    answer: Result<i64, NotDurable>,
    on_high_watermark: Option<OnHighWatermark>,
    after_sync: Option<Box<dyn FnOnce() + Send>>,
}

impl Answers {
    /// Adds the callback of [`Log::request_sync`], if there is one.
    pub(super) fn after_sync(mut self, log: &Log) -> Self {
        self.after_sync = log.waiters.lock().after_sync.take();
        self
    }

    pub(super) fn call(self, log: &Log) {
        for done in self.due {
            let answer = self.answer.clone().map(|end| Durable { end });
            // A panic of one who waits is no fault of the log, and keeps no other from its answer.
            attempt("a commit callback", || done(answer));
        }
        if let Some(hook) = self.on_high_watermark {
            attempt("the high watermark callback", || hook(log.topic_partition()));
        }
        if let Some(after_sync) = self.after_sync {
            attempt("the callback of a requested fsync", after_sync);
        }
    }
}

impl std::fmt::Debug for Waiters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Waiters({})", self.waiting.len())
    }
}

impl Waiters {
    /// An epoch that follows on another one of this broker's belongs to the same term.
    pub(super) fn begin_term(&mut self, epoch: i32) {
        self.led_since.get_or_insert(epoch);
    }

    pub(super) fn end_term(&mut self) -> Answers {
        (self.led_since, self.is_alone) = (None, false);
        self.refuse(|_| true, &NotDurable::NotLeader)
    }

    pub(super) fn refuse(&mut self, is_lost: impl Fn(i64) -> bool, why: &NotDurable) -> Answers {
        let answer = Err(why.clone());
        Answers { due: self.take(is_lost), answer, on_high_watermark: None, after_sync: None }
    }

    fn take(&mut self, is_due: impl Fn(i64) -> bool) -> Vec<DurableCallback> {
        let due = self.waiting.extract_if(.., |(offset, _)| is_due(*offset));
        due.map(|(_, done)| done).collect()
    }
}

impl Log {
    /// Where consumers stop: everything before this offset is committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Sets the committed offset, and runs the callbacks that wait for it before returning. If the log
    /// directory is hung, the change is deferred until the directory resumes.
    pub fn set_committed(self: &Arc<Self>, committed: Committed) {
        self.change_or_defer(move |log, writer| log.apply_committed(writer, committed));
    }

    fn apply_committed(self: &Arc<Self>, mut writer: WriterGuard<'_>, committed: Committed) {
        let committed = match (writer.role, committed) {
            // It may be late, and of an earlier leader's log: what comes from now on is not meant.
            (Role::Leader { .. } | Role::Resigned { .. }, Committed::UpTo(offset)) => {
                Committed::UpTo(offset.min(writer.next_offset))
            }
            (_, committed) => committed,
        };
        if writer.committed == committed {
            return;
        }
        let before = self.high_watermark();
        writer.committed = committed;
        self.publish_high_watermark(&mut writer);
        let has_unsynced = writer.unsynced_commits.first().is_some();
        let answers = self.answer_waiters(writer, before);
        // Somebody may wait for what is no `acks=all` batch to this log: others were to have it.
        if committed.is_alone() && (has_unsynced || self.is_sync_awaited()) {
            // Nobody has asked for one while others had the records.
            self.context.sync_queue.push(self);
        }
        answers.call(self);
    }

    /// Registers who is told when the high watermark has moved by a sync or by
    /// [`Log::set_committed`]. Moves by an append are seen by the appender itself.
    pub fn set_on_high_watermark(&self, hook: OnHighWatermark) {
        *self.on_high_watermark.write() = Some(hook);
    }

    /// Calls `done` when everything before `end`, which this broker appended in `leader_epoch`, is
    /// committed and survives the loss of power of any one machine: at once if it does.
    pub fn when_committed(self: &Arc<Self>, end: i64, leader_epoch: i32, done: DurableCallback) {
        let mut waiters = self.waiters.lock();
        // Under the lock: a sync or a truncation publishes first and looks at the waiters then, so
        // it either finds this one or is seen here.
        let safe_end = self.safe_end(waiters.is_alone);
        let answer = if waiters.led_since.is_none_or(|since| leader_epoch < since) {
            Err(NotDurable::NotLeader)
        } else if safe_end >= end {
            Ok(Durable { end: safe_end })
        } else if let Err(error) = self.check_writable() {
            Err(error.into())
        } else {
            waiters.waiting.push((end, done));
            let is_alone = waiters.is_alone;
            drop(waiters);
            if is_alone {
                self.context.sync_queue.push(self);
            }
            return;
        };
        drop(waiters);
        done(answer);
    }

    /// Queues an fsync of everything appended so far. `done` runs on a sync thread, without locks, when the next
    /// fsync of this log completes, and replaces an earlier callback. It may never run if the log is durable
    /// already, so check [`Log::durable_end`] after this call.
    pub fn request_sync(self: &Arc<Self>, done: impl FnOnce() + Send + 'static) {
        self.waiters.lock().after_sync = Some(Box::new(done));
        self.context.sync_queue.push(self);
    }

    /// What `replication-offset-checkpoint` is to say, where it has said `known` so far. Nothing of a
    /// log that was always alone: a start knows all of it. And never of records that a power cut may
    /// take, with the log's folder.
    pub(crate) fn high_watermark_to_keep(&self, known: Option<i64>) -> Option<i64> {
        let writer = self.writer.lock();
        match (writer.role, writer.committed) {
            (Role::Follower { epoch: -1 }, _) => known,
            (_, committed) if committed.is_alone() && known.is_none() => None,
            _ => Some(writer.high_watermark.min(self.durable_end())).filter(|offset| *offset > 0),
        }
    }

    /// Whether somebody waits for what no sync has covered.
    fn is_sync_awaited(&self) -> bool {
        let durable_end = self.durable_end();
        self.waiters.lock().waiting.iter().any(|(offset, _)| *offset > durable_end)
    }

    /// Everything before it is both committed and durable.
    fn safe_end(&self, is_alone: bool) -> i64 {
        let committed = self.high_watermark();
        if is_alone { committed.min(self.durable_end()) } else { committed }
    }

    /// After high watermark or durable end have moved: who is to be told. `before`: the high
    /// watermark before it.
    pub(super) fn answer_waiters(&self, writer: WriterGuard<'_>, before: i64) -> Answers {
        let has_moved = self.high_watermark() > before;
        let mut waiters = self.waiters.lock();
        waiters.is_alone = writer.committed.is_alone();
        drop(writer);
        let end = self.safe_end(waiters.is_alone);
        let due = waiters.take(|offset| offset <= end);
        drop(waiters);
        let on_high_watermark =
            if has_moved { self.on_high_watermark.read().clone() } else { None };
        Answers { due, answer: Ok(end), on_high_watermark, after_sync: None }
    }

    /// Tells all who wait that the log directory or the log has failed.
    pub(crate) fn fail_waiters(&self) -> NotDurable {
        let error = match self.check_writable() {
            Err(error) => NotDurable::from(error),
            Ok(()) => Unwritable::Closed(self.topic_partition.clone()).into(),
        };
        let answers = self.waiters.lock().refuse(|_| true, &error);
        answers.call(self);
        error
    }

    /// Publishes the high watermark, and where the undecided begins: first, so that nobody who sees a
    /// transaction's records takes them for decided.
    pub(super) fn publish_high_watermark(&self, writer: &mut Writer) {
        writer.advance_high_watermark();
        let high_watermark = writer.high_watermark;
        assert!(
            high_watermark <= writer.next_offset,
            "the high watermark exceeds the log end offset"
        );
        debug_assert!(
            high_watermark >= self.high_watermark() || matches!(writer.role, Role::Follower { .. }),
            "a leader's high watermark must not decrease"
        );
        writer.producers.on_high_watermark(high_watermark);
        self.first_unstable.store(writer.first_unstable(), Ordering::Release);
        self.high_watermark.store(high_watermark, Ordering::Release);
    }
}

impl Writer {
    fn advance_high_watermark(&mut self) {
        let committed = match self.committed {
            Committed::Alone => self.unsynced_commits.first().unwrap_or(self.next_offset),
            Committed::AloneUpTo(offset) => {
                offset.min(self.unsynced_commits.first().unwrap_or(self.next_offset))
            }
            Committed::UpTo(offset) => offset.min(self.next_offset),
        };
        self.high_watermark = self.high_watermark.max(committed);
    }

    /// As a start finds it.
    pub(super) fn start_high_watermark(&mut self, offset: i64) {
        (self.high_watermark, self.committed) = (offset, Committed::UpTo(offset));
    }

    /// What was said of records that are not here does not hold for those that come in their place.
    pub(super) fn stop_high_watermark(&mut self) {
        if let Committed::UpTo(offset) | Committed::AloneUpTo(offset) = &mut self.committed {
            *offset = self.high_watermark;
        }
    }
}
