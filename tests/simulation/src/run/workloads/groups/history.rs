//! Checks the ownership of partitions and the committed offsets of a group.
//!
//! A member that has been removed, or that talks to a former coordinator, still believes that it owns its partitions.
//! Only an accepted commit proves that it did, from the receipt of its assignment until it sent the commit.

use std::time::Duration;

use protocol_codec::StrBytes;

use crate::kernel;
use crate::run::report::count;

const NO_OFFSET: i64 = -1;

/// The offset of the first commit. Lower ones are the initial offsets of new partitions.
pub(in crate::run) const FIRST_OFFSET: i64 = 1 << 40;

/// The partitions that a member has received in one epoch or generation.
#[derive(Clone, Debug, Default)]
pub(super) struct Assignment {
    pub(super) member_id: StrBytes,
    pub(super) epoch: i32,
    pub(super) partitions: Vec<i32>,
    pub(super) received: Duration,
}

#[derive(Debug)]
struct Commit {
    assignment: Assignment,
    sent: Duration,
    /// When the coordinator acknowledged its record. The order of the records decides which commit wins.
    written: Option<Duration>,
    /// When the coordinator acknowledged it, or the commit of its transaction.
    accepted: Option<Duration>,
    is_fenced: bool,
}

/// All commits of a group. Each commits [`FIRST_OFFSET`] plus its index, so an offset identifies its commit.
#[derive(Default)]
pub(super) struct History(Vec<Commit>);

impl History {
    /// Notes a commit for all partitions of `assignment`, and returns its offset.
    pub(super) fn begin(&mut self, assignment: Assignment) -> i64 {
        let sent = kernel::now();
        self.0.push(Commit { assignment, sent, written: None, accepted: None, is_fenced: false });
        FIRST_OFFSET + self.0.len() as i64 - 1
    }

    pub(super) fn fence(&mut self, offset: i64) {
        count("fenced offset commits");
        self.0[(offset - FIRST_OFFSET) as usize].is_fenced = true;
    }

    /// Notes that the record of a commit is in the log, although its transaction may still abort.
    pub(super) fn note_written(&mut self, offset: i64) {
        self.0[(offset - FIRST_OFFSET) as usize].written.get_or_insert(kernel::now());
    }

    /// Notes an acknowledgement, and checks that no other member has owned the partitions at the same time.
    pub(super) fn accept(&mut self, offset: i64) -> Result<(), String> {
        count("accepted offset commits");
        self.note_written(offset);
        self.0[(offset - FIRST_OFFSET) as usize].accepted = Some(kernel::now());
        let commit = &self.0[(offset - FIRST_OFFSET) as usize];
        self.check_sole_owner(&commit.assignment, commit.sent)
    }

    /// Checks that no other member has owned a partition of `assignment` between its receipt and `until`.
    pub(super) fn check_sole_owner(
        &self,
        assignment: &Assignment,
        until: Duration,
    ) -> Result<(), String> {
        let overlaps = |other: &&Commit| {
            other.assignment.member_id != assignment.member_id
                && other.assignment.received < until
                && assignment.received < other.sent
        };
        for &index in &assignment.partitions {
            if let Some(other) = self.accepted(index).find(overlaps) {
                return Err(format!(
                    "two members own partition {index}: {other:?}, and {assignment:?} until {until:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks the offset that the current coordinator has returned for a request that was sent at `sent`. `added`
    /// is when the partition was requested, unless the topic was created with it.
    pub(super) fn check_fetched(
        &self,
        (index, added): (i32, Option<Duration>),
        offset: Option<i64>,
        sent: Duration,
    ) -> Result<(), String> {
        count("checked committed offsets");
        let first_accepted = self.0.iter().filter_map(|commit| commit.accepted).min();
        if first_accepted.is_some() && first_accepted < added {
            count("checked offsets of new partitions");
            // A response with all offsets omits the partition until its initial offset is written.
            if offset == Some(NO_OFFSET) {
                return Err(format!("auto.offset.reset applies to the new partition {index}"));
            }
        }
        let offset = offset.unwrap_or(NO_OFFSET);
        let written = match self.0.get((offset - FIRST_OFFSET) as usize) {
            None if offset == NO_OFFSET => Duration::ZERO,
            None if offset < FIRST_OFFSET && added.is_some() => Duration::ZERO,
            // A commit without a response can take effect after newer ones.
            Some(it) if !it.is_fenced && it.assignment.partitions.contains(&index) => {
                it.written.unwrap_or(Duration::MAX)
            }
            other => return Err(format!("partition {index} has the offset {offset} of {other:?}")),
        };
        let newer = self.accepted(index).find(|it| it.sent > written && it.accepted < Some(sent));
        newer.map_or(Ok(()), |newer| {
            Err(format!("partition {index} has returned to offset {offset} after {newer:?}"))
        })
    }

    pub(super) fn has_commit_since(&self, index: i32, time: Duration) -> bool {
        self.accepted(index).any(|commit| commit.sent >= time)
    }

    fn accepted(&self, index: i32) -> impl Iterator<Item = &Commit> {
        let accepted = self.0.iter().filter(|commit| commit.accepted.is_some());
        accepted.filter(move |commit| commit.assignment.partitions.contains(&index))
    }
}
