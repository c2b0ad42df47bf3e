//! One broker of the simulation: what `Partition` and the fetcher do around the machines, without
//! threads.

use protocol_codec::ErrorCode;

use super::Mutant;
use super::controller::{Metadata, NOBODY};
use super::log::{ModelLog, Record};
use super::world::{Fetch, Message};
use crate::replication::follower::{LeaderSays, Step, next_step};
use crate::replication::leader::{
    Answer, Committed, FollowerFetch, LeaderState, Proposal, Registered,
};

/// `replica.lag.time.max.ms`: short, so that much happens.
const LAG_TIME_MAX_MS: i64 = 500;

/// Records in one answer.
const FETCH_MAX: usize = 4;

const REPLICAS: [i32; 3] = [0, 1, 2];

#[derive(Debug)]
pub(super) struct Replica {
    pub(super) id: i32,
    pub(super) is_up: bool,
    /// Its machine lost power and it has not registered since.
    pub(super) is_torn: bool,
    pub(super) log: ModelLog,
    /// `min.insync.replicas` as this node has it.
    pub(super) min_isr: usize,
    pub(super) role: Role,
    pub(super) broker_epoch: i64,
    /// How much of the metadata it has seen.
    pub(super) version: usize,
    pub(super) known: Option<Metadata>,
    /// The fetch whose answer it waits for.
    pub(super) awaited: Option<u64>,
    pub(super) waits: Vec<Wait>,
    /// Where it became the only one in sync: before that it is given time for a sync.
    alone_from: Option<i64>,
}

#[derive(Debug)]
pub(super) enum Role {
    Idle,
    Leader { epoch: i32, state: Box<LeaderState> },
    Follower { leader: i32, epoch: i32 },
}

/// A produce with `acks=all`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    pub(super) offset: i64,
    pub(super) record: Record,
}

impl Replica {
    pub(super) fn new(id: i32) -> Self {
        Self {
            id,
            is_up: true,
            is_torn: false,
            log: ModelLog::new(),
            min_isr: 1,
            role: Role::Idle,
            broker_epoch: 0,
            version: 0,
            known: None,
            awaited: None,
            waits: Vec::new(),
            alone_from: None,
        }
    }

    pub(super) fn epoch(&self) -> i32 {
        match self.role {
            Role::Idle => -1,
            Role::Leader { epoch, .. } | Role::Follower { epoch, .. } => epoch,
        }
    }

    /// Whether the loss of its power now takes nothing that it promised to keep alone.
    pub(super) fn keeps_its_promises(&self) -> bool {
        self.log.is_synced() || self.alone_from.is_some_and(|end| self.log.durable_end() >= end)
    }

    /// Takes over the next version of the metadata.
    pub(super) fn learn(&mut self, metadata: &Metadata, mutant: Option<Mutant>, now_ms: i64) {
        self.version += 1;
        let registered = Registered {
            leader_epoch: metadata.leader_epoch,
            partition_epoch: metadata.partition_epoch,
            replicas: &REPLICAS,
            isr: &metadata.isr,
            has_elr: mutant != Some(Mutant::ForgetsTheEligible) && !metadata.eligible.is_empty(),
        };
        if metadata.leader_epoch == self.epoch() {
            if let Role::Leader { state, .. } = &mut self.role {
                state.registered(registered, now_ms);
            }
        } else {
            self.change_role(metadata, registered, mutant, now_ms);
        }
        self.known = Some(metadata.clone());
    }

    fn change_role(
        &mut self,
        metadata: &Metadata,
        registered: Registered<'_>,
        mutant: Option<Mutant>,
        now_ms: i64,
    ) {
        let epoch = metadata.leader_epoch;
        if mutant != Some(Mutant::WaitsOutliveLeadership) {
            self.waits.clear();
        }
        self.awaited = None;
        self.alone_from = None;
        self.log.set_committed(Committed::UpTo(0));
        if metadata.leader == self.id {
            let end = self.log.end();
            self.log.begin_leader_epoch(epoch);
            let state = LeaderState::new(self.id, LAG_TIME_MAX_MS, end, registered, now_ms);
            self.role = Role::Leader { epoch, state: Box::new(state) };
        } else {
            if mutant == Some(Mutant::CutsToHighWatermark) {
                self.log.truncate(self.log.high_watermark);
            }
            self.role = Role::Follower { leader: metadata.leader, epoch };
        }
    }

    /// What a leader does whenever something may have changed. `meanwhile` is appended between the
    /// two questions.
    pub(super) fn look(
        &mut self,
        meanwhile: Option<Record>,
        mutant: Option<Mutant>,
        now_ms: i64,
    ) -> Option<Message> {
        let Role::Leader { state, .. } = &mut self.role else { return None };
        let before = self.log.as_leader();
        let mut committed = state.committed(before, self.min_isr, now_ms);
        if mutant == Some(Mutant::CommitsAlone) {
            committed = Committed::UpTo(before.end);
        }
        match committed {
            Committed::Alone { .. } => {
                self.alone_from.get_or_insert(before.end);
            }
            Committed::UpTo(_) => self.alone_from = None,
        }
        let is_late = mutant == Some(Mutant::ProposesByAnOldHighWatermark);
        if !is_late {
            self.log.set_committed(committed);
        }
        if let Some(record) = meanwhile {
            self.log.append(record);
            self.log.sync();
        }
        let log = if is_late { before } else { self.log.as_leader() };
        self.log.set_committed(committed);
        let proposal = state.propose(log, now_ms)?;
        Some(Message::Alter { from: self.id, proposal })
    }

    pub(super) fn answered(&mut self, proposal: &Proposal, answer: Answer, now_ms: i64) {
        if let Role::Leader { state, .. } = &mut self.role {
            state.answered(proposal.partition_epoch, answer, now_ms);
        }
    }

    /// The next fetch, if none is under way.
    pub(super) fn fetch(&mut self, id: u64) -> Option<Message> {
        let Role::Follower { leader, epoch } = self.role else { return None };
        if leader == NOBODY || self.awaited.is_some() {
            return None;
        }
        self.awaited = Some(id);
        Some(Message::Fetch(Fetch {
            id,
            from: self.id,
            to: leader,
            leader_epoch: epoch,
            broker_epoch: self.broker_epoch,
            offset: self.log.end(),
            last_epoch: self.log.last_epoch(),
        }))
    }

    /// Nobody will answer this fetch.
    pub(super) fn give_up(&mut self, id: u64) {
        self.awaited = self.awaited.filter(|awaited| *awaited != id);
    }

    /// Answers a follower.
    pub(super) fn serve(
        &mut self,
        fetch: &Fetch,
        mutant: Option<Mutant>,
        now_ms: i64,
    ) -> (LeaderSays, Vec<Record>) {
        let mut says = LeaderSays {
            error: ErrorCode::None,
            diverging: None,
            log_start_offset: 0,
            high_watermark: -1,
        };
        let Role::Leader { epoch, state, .. } = &mut self.role else {
            return (LeaderSays { error: ErrorCode::NotLeaderOrFollower, ..says }, vec![]);
        };
        if fetch.leader_epoch != *epoch {
            let is_old = fetch.leader_epoch < *epoch;
            let error =
                if is_old { ErrorCode::FencedLeaderEpoch } else { ErrorCode::UnknownLeaderEpoch };
            return (LeaderSays { error, ..says }, vec![]);
        }
        if fetch.last_epoch >= 0 && mutant != Some(Mutant::IgnoresDivergence) {
            let end = self.log.end_offset_for_epoch(fetch.last_epoch);
            if end.epoch < fetch.last_epoch || end.end_offset < fetch.offset {
                return (LeaderSays { diverging: Some(end), ..says }, vec![]);
            }
        }
        if fetch.offset > self.log.end() {
            return (LeaderSays { error: ErrorCode::OffsetOutOfRange, ..says }, vec![]);
        }
        let broker = self.known.as_ref().map(|known| known.brokers[fetch.from as usize]);
        let broker_epoch = fetch.broker_epoch;
        let may_join = broker.is_some_and(|b| b.epoch == broker_epoch && !b.is_fenced);
        let follower = FollowerFetch {
            broker_id: fetch.from,
            broker_epoch,
            offset: fetch.offset,
            log_start: 0,
            may_join,
        };
        if state.fetched(follower, self.log.end(), now_ms).is_err() {
            return (LeaderSays { error: ErrorCode::NotLeaderOrFollower, ..says }, vec![]);
        }
        says.high_watermark = self.log.high_watermark;
        let records = self.log.records.iter().skip(fetch.offset as usize).take(FETCH_MAX);
        (says, records.copied().collect())
    }

    /// Does what the leader's answer asks for.
    pub(super) fn follow(
        &mut self,
        says: &LeaderSays,
        records: Vec<Record>,
        mutant: Option<Mutant>,
    ) {
        let own = self.log.as_follower();
        match next_step(says, own, |epoch| self.log.end_offset_for_epoch(epoch)) {
            Step::Append { high_watermark, .. } => {
                records.into_iter().for_each(|record| self.log.append(record));
                let commits_alone = mutant == Some(Mutant::FollowersCommitAlone);
                let committed = if commits_alone { self.log.end() } else { high_watermark };
                self.log.set_committed(Committed::UpTo(committed));
            }
            Step::Truncate { .. } if mutant == Some(Mutant::NeverCuts) => {}
            Step::Truncate { to } => self.log.truncate(to),
            Step::StartAt(_) => self.log.truncate(0),
            Step::Wait(_) => {}
        }
    }

    /// Waits that have come to a good end.
    pub(super) fn acknowledged(&mut self, mutant: Option<Mutant>) -> Vec<Wait> {
        let is_rash = mutant == Some(Mutant::AcknowledgesUnsynced);
        let log = &self.log;
        let is_done = |wait: &Wait| {
            let end = wait.offset + 1;
            log.has_committed(end) || is_rash && log.is_alone() && log.end() >= end
        };
        let done = self.waits.iter().copied().filter(is_done).collect();
        self.waits.retain(|wait| !is_done(wait));
        done
    }
}
