//! What the leader of a partition knows of its followers: who is in sync, and what is committed.
//!
//! No I/O and no clock. The partition tells what followers fetched and what the metadata says, and
//! asks two questions, in this order: [`LeaderState::committed`], which the log is told, and then
//! [`LeaderState::propose`], with what the log says afterwards.
//!
//! Invariants:
//!
//! - The high watermark waits for everybody who may be in the ISR as the controller knows it: those
//!   whom the metadata names, and those of a change that was proposed and may have been taken.
//! - Nobody is proposed who lacks anything before the high watermark or before the start of this
//!   leader epoch.
//! - Below `min.insync.replicas` the high watermark stands still (KIP-966): what fewer replicas have
//!   may be lost with them. So it does while the metadata names replicas that are eligible as leaders:
//!   whatever this node's own settings say, the controller may have one of them lead.
//! - A leader that is alone in the ISR fsyncs its log before it asks the controller to clear the ELR. Until then
//!   the ELR holds the second copy of the committed records.
//!
//! One rule says who keeps up: a follower that has everything the leader had at its previous fetch.
//! By it a follower comes in, and is thrown out when it has not been so for `replica.lag.time.max.ms`.

use controller::command::InSyncReplica;

use super::isr_reason::IsrReason;

mod view;

pub use view::ReadableReplica;

/// How long the high watermark waits for a follower that is about to join. Without that wait, one
/// that is a moment behind a busy leader never joins; a frozen one must not stop the partition.
const JOIN_WAIT_MS: i64 = 1_000;

/// A change that was refused is not proposed again before.
const RETRY_MS: i64 = 500;

/// A partition that this broker leads, in one leader epoch.
#[derive(Debug)]
pub struct LeaderState {
    node_id: i32,
    lag_time_max_ms: i64,
    epoch: i32,
    /// Where this leader epoch began: followers must have all that was written before.
    epoch_start: i64,
    partition_epoch: i32,
    /// As the metadata has it, this broker included.
    isr: Vec<i32>,
    /// Some who are not in sync are eligible.
    has_eligible: bool,
    /// The fsync of [`LeaderState::flush_target`] has completed in this partition epoch.
    is_flushed: bool,
    followers: Vec<Follower>,
    change: Change,
    /// Why the last change was proposed.
    asked_because: Vec<IsrReason>,
    /// No change is proposed before.
    quiet_until_ms: i64,
}

/// The ISR beside what the metadata says of it.
#[derive(Debug, PartialEq, Eq)]
enum Change {
    None,
    /// The controller is asked.
    Asked(Vec<InSyncReplica>),
    /// It may have been taken or not: it is proposed again as it was.
    Unknown(Vec<InSyncReplica>),
    /// The controller has another state than this broker: the metadata will tell.
    Outdated(Vec<InSyncReplica>),
}

/// A follower, as its fetches show it.
#[derive(Clone, Debug)]
struct Follower {
    id: i32,
    /// -1 before its first fetch in this leader epoch.
    broker_epoch: i64,
    /// It has everything before this offset; -1: nothing is known.
    end: i64,
    /// Where its log begins; -1: nothing is known.
    log_start: i64,
    may_join: bool,
    keeps_up: bool,
    /// When it last had everything that the leader had.
    caught_up_ms: i64,
    fetched_ms: i64,
    /// The leader's end at that fetch.
    leader_end: i64,
}

/// What the metadata says of the partition.
#[derive(Clone, Copy, Debug)]
pub struct Registered<'a> {
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub replicas: &'a [i32],
    pub isr: &'a [i32],
    /// The ELR or the last known ELR has members (KIP-966).
    pub has_elr: bool,
}

/// A fetch of a follower whose log agrees with the leader's up to `offset`.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    pub broker_id: i32,
    pub broker_epoch: i64,
    pub offset: i64,
    /// Where the follower's log begins.
    pub log_start: i64,
    /// The broker is registered in this epoch and neither fenced nor about to stop.
    pub may_join: bool,
}

/// Offsets of the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderLog {
    pub end: i64,
    pub high_watermark: i64,
}

/// What the log is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Committed {
    /// No other replica is in sync: what is durable here, and not beyond `limit`, which is
    /// `i64::MAX` unless a follower is about to join or too few are in sync.
    Alone { limit: i64 },
    /// Every in-sync replica has everything before this offset.
    UpTo(i64),
}

/// An ISR change for the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    /// The broker epoch is -1 of this broker, and of members that have not fetched yet.
    pub isr: Vec<InSyncReplica>,
    /// The leader has fsynced every committed record and asks the controller to clear the ELR.
    pub flushed: bool,
}

/// An ISR change that the metadata has told of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChanged {
    pub before: Vec<i32>,
    pub now: Vec<i32>,
    /// Why this leader asked for it; empty if it did not.
    pub reasons: Vec<IsrReason>,
}

/// What the controller said to a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The metadata brings the new ISR, or has brought it.
    Taken,
    /// It was not taken, and an earlier attempt neither.
    Refused,
    /// The controller knows of a newer state of the partition.
    Outdated,
    /// Nobody knows.
    Lost,
}

/// Why a follower's fetch does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchRefused {
    #[error("the broker has no replica of this partition")]
    NotAReplica,
    #[error("the broker epoch is stale")]
    OldBrokerEpoch,
}

impl Follower {
    /// Lag counts from the takeover: nobody is blamed for the time of another leader.
    fn new(id: i32, now_ms: i64) -> Self {
        Self {
            id,
            broker_epoch: -1,
            end: -1,
            log_start: -1,
            may_join: false,
            keeps_up: false,
            caught_up_ms: now_ms,
            fetched_ms: now_ms,
            leader_end: i64::MAX,
        }
    }

    fn fetched(&mut self, fetch: FollowerFetch, log_end: i64, now_ms: i64) {
        let has_all = fetch.offset >= log_end;
        self.keeps_up = has_all || fetch.offset >= self.leader_end;
        if has_all {
            self.caught_up_ms = now_ms;
        } else if self.keeps_up {
            self.caught_up_ms = self.caught_up_ms.max(self.fetched_ms);
        }
        self.broker_epoch = fetch.broker_epoch;
        self.may_join = fetch.may_join;
        self.log_start = fetch.log_start;
        (self.end, self.leader_end, self.fetched_ms) = (fetch.offset, log_end, now_ms);
    }

    fn is_about_to_join(&self, epoch_start: i64, now_ms: i64) -> bool {
        let is_here = now_ms - self.fetched_ms <= JOIN_WAIT_MS;
        self.may_join && self.keeps_up && self.end >= epoch_start && is_here
    }
}

impl LeaderState {
    /// Takes the partition over; `log_end` is where the leader epoch begins.
    pub fn new(
        node_id: i32,
        lag_time_max_ms: i64,
        log_end: i64,
        registered: Registered<'_>,
        now_ms: i64,
    ) -> Self {
        let mut leader = Self {
            node_id,
            lag_time_max_ms,
            epoch: registered.leader_epoch,
            epoch_start: log_end,
            partition_epoch: i32::MIN,
            isr: Vec::new(),
            has_eligible: false,
            is_flushed: false,
            followers: Vec::new(),
            change: Change::None,
            asked_because: Vec::new(),
            quiet_until_ms: now_ms,
        };
        leader.registered(registered, now_ms);
        leader
    }

    /// Takes over what the metadata says, within the same leader epoch.
    pub fn registered(&mut self, registered: Registered<'_>, now_ms: i64) -> Option<IsrChanged> {
        if registered.partition_epoch <= self.partition_epoch {
            return None;
        }
        debug_assert_eq!(registered.leader_epoch, self.epoch, "a new epoch needs a new state");
        debug_assert!(registered.isr.contains(&self.node_id), "the leader must be in the ISR");
        let before = std::mem::take(&mut self.isr);
        // Whatever was proposed was taken with this, or never will be: its partition epoch is old.
        self.change = Change::None;
        self.partition_epoch = registered.partition_epoch;
        self.isr = registered.isr.to_vec();
        self.has_eligible = registered.has_elr;
        self.is_flushed = false;
        let others = registered.replicas.iter().filter(|id| **id != self.node_id);
        let known = std::mem::take(&mut self.followers);
        let followers = others.map(|id| {
            let follower = known.iter().find(|follower| follower.id == *id);
            let mut follower = follower.cloned().unwrap_or_else(|| Follower::new(*id, now_ms));
            // Who has just left may be dead: only its next fetch says that it comes back.
            follower.may_join &= self.isr.contains(id) || !before.contains(id);
            follower
        });
        self.followers = followers.collect();
        let reasons = std::mem::take(&mut self.asked_because);
        (before != self.isr).then(|| IsrChanged { before, now: self.isr.clone(), reasons })
    }

    /// Lowers the start of this epoch to `log_end`. A truncation that was blocked by a hung disk can complete
    /// after the election.
    pub fn limit_epoch_start(&mut self, log_end: i64) {
        self.epoch_start = self.epoch_start.min(log_end);
    }

    /// Whether what earlier leaders wrote may not be committed yet, as far as this one knows: until
    /// then it cannot say what the latest offset is (KIP-207).
    pub fn is_behind_epoch(&self, high_watermark: i64) -> bool {
        high_watermark < self.epoch_start
    }

    /// A follower has fetched, and its log agrees with ours.
    pub fn fetched(
        &mut self,
        fetch: FollowerFetch,
        log_end: i64,
        now_ms: i64,
    ) -> Result<(), FetchRefused> {
        debug_assert!(fetch.offset <= log_end, "a follower cannot be ahead of its leader");
        let follower = self.followers.iter_mut().find(|follower| follower.id == fetch.broker_id);
        let follower = follower.ok_or(FetchRefused::NotAReplica)?;
        if fetch.broker_epoch < follower.broker_epoch {
            return Err(FetchRefused::OldBrokerEpoch);
        }
        if fetch.broker_epoch > follower.broker_epoch {
            // It was started anew: what it had before it may have lost.
            follower.leader_end = i64::MAX;
        }
        follower.fetched(fetch, log_end, now_ms);
        Ok(())
    }

    /// What the log is to be told now.
    pub fn committed(&self, log: LeaderLog, min_isr: usize, now_ms: i64) -> Committed {
        let is_alone = self.isr.len() <= 1;
        if self.has_eligible || self.isr.len() < self.effective(min_isr) {
            let limit = log.high_watermark;
            return if is_alone { Committed::Alone { limit } } else { Committed::UpTo(limit) };
        }
        let awaited = self.followers.iter().filter(|follower| {
            self.may_be_in_sync(follower.id) || follower.is_about_to_join(self.epoch_start, now_ms)
        });
        let slowest = awaited.map(|follower| follower.end).min();
        let limit = slowest.map(|end| end.max(log.high_watermark));
        if is_alone {
            return Committed::Alone { limit: limit.unwrap_or(i64::MAX) };
        }
        Committed::UpTo(limit.unwrap_or(log.end).min(log.end))
    }

    /// An ISR change that the controller should be asked for now. `log` is read after the log was
    /// told what is committed: until the answer the high watermark does not pass the newcomers.
    pub fn propose(&mut self, log: LeaderLog, now_ms: i64) -> Option<Proposal> {
        if now_ms < self.quiet_until_ms {
            return None;
        }
        match std::mem::replace(&mut self.change, Change::None) {
            Change::None => {}
            Change::Unknown(isr) => {
                self.change = Change::Asked(isr.clone());
                return Some(self.proposal(isr));
            }
            open => {
                self.change = open;
                return None;
            }
        }
        let mut reasons = Vec::new();
        let mut isr = vec![InSyncReplica { broker_id: self.node_id, broker_epoch: -1 }];
        for follower in &self.followers {
            let was_in = self.isr.contains(&follower.id);
            let reason = if was_in {
                self.lagging(follower, log, now_ms)
            } else {
                self.joining(follower, log, now_ms)
            };
            if was_in == reason.is_none() {
                isr.push(InSyncReplica {
                    broker_id: follower.id,
                    broker_epoch: follower.broker_epoch,
                });
            }
            reasons.extend(reason);
        }
        if reasons.is_empty() && !self.is_flushed {
            return None;
        }
        self.change = Change::Asked(isr.clone());
        self.asked_because = reasons;
        Some(self.proposal(isr))
    }

    fn proposal(&self, isr: Vec<InSyncReplica>) -> Proposal {
        let (leader_epoch, partition_epoch) = (self.epoch, self.partition_epoch);
        Proposal { leader_epoch, partition_epoch, isr, flushed: self.is_flushed }
    }

    /// Returns the offset up to which the log must be fsynced before this leader may commit records alone, or
    /// `None` if no fsync is needed. Call [`LeaderState::flushed`] once the log is durable up to that offset.
    pub fn flush_target(&self, log: LeaderLog, min_isr: usize) -> Option<i64> {
        let may_commit_alone = self.isr.len() == 1 && self.effective(min_isr) <= 1;
        // An earlier leader may have committed everything before this epoch.
        let committed = log.high_watermark.max(self.epoch_start);
        (may_commit_alone && self.has_eligible && !self.is_flushed).then_some(committed)
    }

    /// Records that the log is durable up to [`LeaderState::flush_target`]. The next proposal reports it.
    pub fn flushed(&mut self) {
        self.is_flushed = true;
    }

    /// What the controller said to the proposal of `partition_epoch`, which no other leader epoch has.
    pub fn answered(&mut self, partition_epoch: i32, answer: Answer, now_ms: i64) {
        if partition_epoch != self.partition_epoch {
            return;
        }
        let Change::Asked(isr) = std::mem::replace(&mut self.change, Change::None) else { return };
        self.change = match answer {
            Answer::Taken | Answer::Outdated => Change::Outdated(isr),
            Answer::Refused => Change::None,
            Answer::Lost => Change::Unknown(isr),
        };
        if matches!(answer, Answer::Refused | Answer::Lost) {
            self.quiet_until_ms = now_ms + RETRY_MS;
        }
    }

    /// A topic cannot ask for more in-sync replicas than it has, as in Kafka.
    fn effective(&self, min_isr: usize) -> usize {
        min_isr.min(self.followers.len() + 1)
    }

    /// Whether the controller may count this follower in, as far as this broker knows.
    fn may_be_in_sync(&self, id: i32) -> bool {
        let proposed = match &self.change {
            Change::None => &[][..],
            Change::Asked(isr) | Change::Unknown(isr) | Change::Outdated(isr) => isr,
        };
        self.isr.contains(&id) || proposed.iter().any(|member| member.broker_id == id)
    }

    fn joining(&self, follower: &Follower, log: LeaderLog, now_ms: i64) -> Option<IsrReason> {
        let has_committed = follower.end >= log.high_watermark;
        let joins = has_committed && follower.is_about_to_join(self.epoch_start, now_ms);
        joins.then_some(IsrReason::CaughtUp { broker_id: follower.id, end: follower.end })
    }

    fn lagging(&self, follower: &Follower, log: LeaderLog, now_ms: i64) -> Option<IsrReason> {
        let since_ms = now_ms - follower.caught_up_ms;
        let lags = follower.end != log.end && since_ms > self.lag_time_max_ms;
        lags.then_some(IsrReason::Lags {
            broker_id: follower.id,
            end: follower.end,
            leader_end: log.end,
            since_ms,
        })
    }
}

#[cfg(test)]
mod tests;
