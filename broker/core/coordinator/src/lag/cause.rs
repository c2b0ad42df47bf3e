//! The rules that map the evidence about one partition to the cause of its lag, with an explanation and the next steps.
//!
//! `docs/operate/consumer-lag.md` describes them for operators.

use std::sync::Arc;

use node_common::client_load::truncate_id;
use node_common::shell;
use node_common::units::age;
use protocol_codec::StrBytes;

use super::trend::Rates;
use super::{GroupSample, LeaderSample, PartitionKey, PartitionSample};

/// A stopped fetch or an open transaction is evidence after this time.
const EVIDENCE_MS: i64 = 25_000;

/// An event that has occurred this often without progress is no coincidence.
const REPEATS_MIN: u32 = 3;

/// The used part of the retention from which records count as about to expire.
const EXPIRING_PERCENT: i8 = 90;

/// A partition whose consumer shows no other sign of a fault is stuck after ten usual waits, or after this time.
const UNUSUAL_WAIT_MS_MAX: i64 = 3_600_000;

/// The cause of a partition's lag, in the order in which they are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    Expired,
    Stopped,
    Blocked,
    Stuck,
    Rebalancing,
    Unassigned,
    Throttled,
    Slow,
    Unknown,
    Inactive,
}

/// A cause with its explanation.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    pub cause: Cause,
    /// False if the lag may be intended, or the evidence is insufficient.
    pub is_problem: bool,
    /// One or more clauses, without an initial capital or a final period.
    pub message: String,
    pub steps: Vec<Step>,
    pub restricted: Option<Restricted>,
    /// The time since the last activity of a stopped or inactive group, if it is known.
    pub idle_ms: Option<i64>,
}

/// A command and its purpose, such as "to show the transaction".
pub type Step = (&'static str, String);

/// A part of a diagnosis that needs a further permission.
#[derive(Clone, Debug)]
pub struct Restricted {
    pub guard: Guard,
    /// A clause that continues the message.
    pub message: String,
    pub step: Step,
}

/// The resource on which a client needs `Describe` to see a [`Restricted`] part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Guard {
    Cluster,
    TransactionalId(StrBytes),
}

/// The evidence about one partition.
pub(super) struct Evidence<'a> {
    pub(super) group: &'a GroupSample,
    pub(super) activity: &'a Activity,
    pub(super) key: &'a PartitionKey,
    pub(super) sample: &'a PartitionSample,
    pub(super) stall: Stall,
    pub(super) load: &'a Load,
}

/// The work of a partition's owner.
#[derive(Default)]
pub(super) struct Load {
    pub(super) partitions: usize,
    /// In records per second.
    pub(super) consumed: f64,
    /// Whether it is working through a backlog. Clients process the fetched records of one partition at a time.
    pub(super) is_busy: bool,
}

/// The evidence from the history of the whole group.
pub(super) struct Activity {
    /// The diagnosis that all partitions share if the group is stopped or inactive.
    pub(super) idle: Option<Arc<Diagnosis>>,
    /// The time since the last commit, or else since the last member.
    pub(super) quiet_ms: i64,
    /// The time for which a healthy member may process one batch.
    pub(super) timeout_ms: i64,
    /// Whether the group has members or commits regularly. An operator's reset is also a commit without members.
    pub(super) is_running: bool,
    pub(super) has_just_rebalanced: bool,
}

/// The evidence from the history of one partition.
pub(super) struct Stall {
    pub(super) usual_wait_ms: i64,
    /// A shorter wait is normal for this partition.
    pub(super) tolerance_ms: i64,
    /// The time with lag and without progress.
    pub(super) waited_ms: i64,
    /// The part of that time since the group last rebalanced, was throttled or idle, or lacked a leader.
    pub(super) settled_ms: i64,
    /// The time for which the group has had a backlog, with or without progress.
    pub(super) behind_ms: i64,
    pub(super) was_caught_up: bool,
    /// The number of offsets by which the group last advanced.
    pub(super) last_step: Option<i64>,
    /// The number of samples during `waited_ms` that have followed a repeated commit or fetch.
    pub(super) repeats: u32,
    /// The time for which the owner has not fetched beyond one offset, although there are further records.
    pub(super) fetch_stalled_ms: i64,
    /// The number of members that have left during `behind_ms`.
    pub(super) rebalances: u32,
    /// The number of samples during `waited_ms` that have followed the departure of a member.
    pub(super) departures: u32,
    pub(super) missed: Option<i64>,
    pub(super) falling_behind: Option<Rates>,
}

impl Cause {
    /// Returns the name in the CLI, the console and the metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::Stopped => "stopped",
            Self::Blocked => "blocked",
            Self::Stuck => "stuck",
            Self::Rebalancing => "rebalancing",
            Self::Unassigned => "unassigned",
            Self::Throttled => "throttled",
            Self::Slow => "slow",
            Self::Unknown => "unknown",
            Self::Inactive => "inactive",
        }
    }
}

impl Diagnosis {
    fn new(cause: Cause, message: String, steps: Vec<Step>) -> Self {
        let is_problem = !matches!(cause, Cause::Unknown | Cause::Inactive);
        Self { cause, is_problem, message, steps, restricted: None, idle_ms: None }
    }

    /// Returns the key that sorts problems first, and equal causes together.
    pub fn rank(&self) -> (bool, Cause) {
        (!self.is_problem, self.cause)
    }
}

/// Returns the cause of a partition's lag, or `None` if the group keeps up or catches up.
pub(super) fn diagnose(evidence: &Evidence<'_>) -> Option<Arc<Diagnosis>> {
    let Evidence { activity, sample, stall, .. } = evidence;
    let leader = sample.leader.as_ref();
    // A client that commits only changed offsets looks idle while it is blocked or restarts.
    let early = leader.and_then(|it| evidence.restarting(it).or_else(|| evidence.blocked(it)));
    if let (None, Some(idle)) = (&early, &activity.idle) {
        // On a quiet topic, such a client is also silent until the next record arrives.
        let lags = sample.committed.is_some() && sample.records() != Some(0);
        let is_certain = leader.is_some() || !idle.is_problem;
        return (lags && is_certain && !stall.was_caught_up).then(|| Arc::clone(idle));
    }
    let leader = leader?;
    let running = || {
        (evidence.missed(leader))
            .or_else(|| evidence.rebalancing())
            .or_else(|| evidence.unassigned())
            .or_else(|| evidence.throttled(leader))
            .or_else(|| evidence.stuck(leader))
            .or_else(|| evidence.slow())
    };
    let found = early.or_else(|| if activity.is_running { running() } else { None });
    let mut diagnosis = found.or_else(|| evidence.unknown())?;
    let percent = leader.lag.retention_percent;
    if percent >= EXPIRING_PERCENT && diagnosis.is_problem && diagnosis.cause != Cause::Expired {
        diagnosis.message += &format!(
            "; the oldest unread record has reached {percent}% of the topic's retention, and will be deleted soon"
        );
        diagnosis.steps.push(evidence.show_retention());
        if diagnosis.cause == Cause::Slow {
            diagnosis.cause = Cause::Expired;
        }
    }
    Some(Arc::new(diagnosis))
}

/// Returns the diagnosis of a group that has had no members and no commits for `idle_ms`.
pub(super) fn idle(group: &GroupSample, is_service: bool, idle_ms: Option<i64>) -> Diagnosis {
    let duration = idle_ms.map(|ms| format!(" for {}", age(ms))).unwrap_or_default();
    let mut message = format!("the group has had no members and no commits{duration}");
    if group.has_copied_offsets {
        message += "; a mirror has copied its offsets from another cluster";
    } else if let Some(reason) = &group.rebalances.reasons[0] {
        message += &format!("; its last change was: {reason}");
    }
    if is_service {
        message += "; it was consuming steadily, so read the application's log and start it again, or delete the \
                    group if the application is retired";
    }
    let cause = if is_service { Cause::Stopped } else { Cause::Inactive };
    Diagnosis { idle_ms, ..Diagnosis::new(cause, message, Vec::new()) }
}

/// Quotes a name for a message. It is truncated, because it can have 32 KiB and each partition has its own message.
fn shown(name: &str) -> String {
    let start = truncate_id(name);
    shell::quote(start) + if start.len() < name.len() { "..." } else { "" }
}

impl Evidence<'_> {
    /// Returns the time for which records have waited without progress because of `cause`.
    pub(super) fn stalled_ms(&self, cause: Cause) -> i64 {
        // The age of the records and of the last commit survive a move of the coordinator.
        let age_ms = self.sample.leader.as_ref().map_or(0, |leader| leader.lag.time_ms);
        let stopped_ms = self.stall.waited_ms.max(age_ms).min(self.activity.quiet_ms);
        if cause == Cause::Stopped { stopped_ms } else { self.stall.waited_ms }
    }

    /// Explains members that keep leaving. They lose their uncommitted progress each time, so no record can be blamed.
    fn restarting(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let Stall { departures, waited_ms, tolerance_ms, .. } = self.stall;
        let reasons = self.latest_reasons();
        let is_poll_timeout = self.group.rebalances.has_poll_timeout();
        let is_overdue = is_poll_timeout || waited_ms >= self.activity.timeout_ms;
        let count = departures + u32::from(self.sample.committed.is_some());
        if count < REPEATS_MIN || !is_overdue || waited_ms < tolerance_ms {
            return None;
        }
        let advice = if is_poll_timeout {
            "a batch takes longer than max.poll.interval.ms, so raise it or lower max.poll.records"
        } else {
            "they crash or exceed max.poll.interval.ms, so read their log; a bad record can be in any stalled \
             partition, at or after the committed offset"
        };
        let message = format!(
            "the group has made no progress for {}, and members keep leaving; {advice}{reasons}",
            age(waited_ms)
        );
        let search = self.consume(leader, "--undecodable -n 1 --format '%p@%o\\n'");
        let step = ("to search this partition for a record that cannot be decoded", search);
        let steps = Vec::from_iter((!is_poll_timeout).then_some(step));
        Some(Diagnosis::new(Cause::Rebalancing, message, steps))
    }

    /// Never suggests aborting a transaction that has a coordinator, because Flink commits it after a restart.
    fn blocked(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let log = &leader.log;
        if !self.sample.is_held() || !self.activity.is_running || log.blocked_ms < EVIDENCE_MS {
            return None;
        }
        let show = format!("barnabas txn open {}", shell::operand(&self.selector()));
        let mut steps = vec![("to show the transaction", show)];
        let outlook = if log.is_hanging {
            let partition = shell::option("--partition", &self.selector());
            steps.push(("to abort it", format!("barnabas txn abort {partition}")));
            "it is hanging, so no coordinator will end it"
        } else if log.is_overdue {
            "its coordinator has failed to end it after its timeout, so run barnabas doctor"
        } else if log.is_disconnected {
            "its producer has disconnected, so start it again, or wait for the transaction's timeout"
        } else {
            "it is within its timeout"
        };
        let message = format!(
            "an open transaction at offset {} has blocked the group for {}; {outlook}",
            log.stable_offset,
            age(log.blocked_ms)
        );
        let restricted = log.transactional_id.as_ref().map(|id| Restricted {
            guard: Guard::TransactionalId(id.clone()),
            message: format!("; the transactional ID is {}", shell::quote(id)),
            step: ("to show its timeout", format!("barnabas txn describe {}", shell::operand(id))),
        });
        let is_problem = log.is_hanging || log.is_overdue || log.is_disconnected;
        Some(Diagnosis { is_problem, restricted, ..Diagnosis::new(Cause::Blocked, message, steps) })
    }

    fn missed(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let start = leader.log.start_offset;
        let stall = &self.stall;
        let gap = self.sample.committed.map(|offset| start.saturating_sub(offset));
        let gap = gap.filter(|gap| *gap > 1 && self.sample.unassigned != Some(false));
        let lasting = gap.filter(|_| stall.settled_ms >= stall.tolerance_ms);
        let message = format!(
            "up to {} records were deleted before the group consumed them, and the log now starts at offset {start}; \
             speed up the consumers, or raise retention.ms or retention.bytes",
            stall.missed.or(lasting)?
        );
        Some(Diagnosis::new(Cause::Expired, message, vec![self.show_retention()]))
    }

    fn rebalancing(&self) -> Option<Diagnosis> {
        let count = self.stall.falling_behind.and(Some(self.stall.rebalances));
        let count = count.filter(|it| *it >= REPEATS_MIN && self.activity.has_just_rebalanced)?;
        let message = format!("{count} members have left in {}", age(self.stall.behind_ms));
        Some(Diagnosis::new(Cause::Rebalancing, message + &self.latest_reasons(), Vec::new()))
    }

    /// Returns a clause with the reasons of the latest membership changes, or an empty string if there are none.
    fn latest_reasons(&self) -> String {
        let reasons = self.group.rebalances.reasons.iter().flatten();
        let labels = ["; the latest change was: ", "; the one before was: "];
        labels.iter().zip(reasons).flat_map(|(label, reason)| [label, &**reason]).collect()
    }

    fn unassigned(&self) -> Option<Diagnosis> {
        let Self { group, activity, stall, sample, .. } = self;
        let is_due = stall.settled_ms >= stall.tolerance_ms && !group.is_rebalancing;
        let is_subscribed = sample.unassigned.filter(|_| is_due)?;
        let message = if is_subscribed {
            "the members subscribe to the topic, but none has this partition; if it is new, they notice it \
             within metadata.max.age.ms or after a restart"
        } else {
            "no member subscribes to the topic; check the application's subscription, or delete the offsets \
             if the group no longer needs the topic"
        };
        // An application that goes on with its other topics has dropped this one.
        let is_dropped = !is_subscribed && (group.is_share || activity.quiet_ms < stall.settled_ms);
        let is_problem = !is_dropped && stall.settled_ms >= activity.timeout_ms;
        let diagnosis = Diagnosis::new(Cause::Unassigned, message.to_owned(), Vec::new());
        Some(Diagnosis { is_problem, ..diagnosis })
    }

    fn throttled(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let client = leader.client.as_ref()?;
        let stall = &self.stall;
        let is_delayed = stall.behind_ms >= stall.tolerance_ms || stall.falling_behind.is_some();
        if client.quota.is_empty() || !is_delayed {
            return None;
        }
        let message = format!("the quota {} delays {}", client.quota, self.consumer());
        let steps = vec![("to show the quotas", "barnabas quota list".to_owned())];
        Some(Diagnosis {
            is_problem: stall.falling_behind.is_some() || stall.waited_ms >= stall.tolerance_ms,
            restricted: Some(Restricted {
                guard: Guard::Cluster,
                message: format!(", whose principal is {}", shown(&client.principal)),
                step: ("to show the clients", "barnabas client list".to_owned()),
            }),
            ..Diagnosis::new(Cause::Throttled, message, steps)
        })
    }

    /// Never suggests skipping a record, because a consumer whose database is down looks the same.
    fn stuck(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let Self { group, activity, stall, .. } = self;
        let is_due = stall.settled_ms >= stall.tolerance_ms.max(activity.timeout_ms);
        if !is_due || self.load.is_busy || self.sample.unassigned == Some(false) {
            return None;
        }
        // An application that commits after a number of records leaves fewer than that uncommitted.
        let is_commit_due = self.sample.records() > Some(stall.last_step.unwrap_or(1).max(1));
        let is_unusual = stall.settled_ms >= UNUSUAL_WAIT_MS_MAX.min(10 * stall.usual_wait_ms);
        let consumer = self.consumer();
        let sign = if stall.repeats >= REPEATS_MIN {
            format!("{consumer} keeps committing or fetching the same offset")
        } else if stall.fetch_stalled_ms >= EVIDENCE_MS {
            format!("{consumer} fetches no further records")
        } else if group.is_share && is_commit_due {
            "its members acknowledge no records before their locks expire".to_owned()
        } else if is_unusual && is_commit_due && group.members > 0 && group.habit.is_some() {
            format!("{consumer} usually commits much sooner")
        } else {
            return None;
        };
        let offset = self.sample.committed.unwrap_or(leader.log.start_offset);
        let waited = age(stall.waited_ms);
        let message = format!("the group has stayed at offset {offset} for {waited}; {sign}");
        // A consumer often fails before it commits the good records of the same poll.
        let show = self.consume(leader, "-n 10 --format '%p@%o %k: %v\\n'");
        let steps = vec![("to look for a bad record among the next ones", show)];
        Some(Diagnosis::new(Cause::Stuck, message, steps))
    }

    fn slow(&self) -> Option<Diagnosis> {
        let is_steady =
            self.stall.waited_ms < self.stall.tolerance_ms && !self.activity.has_just_rebalanced;
        let Rates { produced, consumed } = self.stall.falling_behind.filter(|_| is_steady)?;
        let Load { partitions, consumed: total, .. } = *self.load;
        let consumer = self.consumer();
        let advice = if self.group.is_share {
            "more members would help, unless the group uses key order and one key dominates".into()
        } else if self.sample.owner.is_none() {
            "the consumer assigns its partitions itself".into()
        } else if partitions > 1 && total > produced {
            format!("more members would help, because {consumer} has {partitions} partitions")
        } else {
            format!(
                "more members would not be enough, because it alone receives more than {consumer} \
                 processes; make it faster, or spread the records more evenly, which needs other keys if one \
                 key dominates"
            )
        };
        let message = format!(
            "this partition receives {produced:.1} records/s, but the group consumes {consumed:.1} records/s; {advice}"
        );
        Some(Diagnosis::new(Cause::Slow, message, Vec::new()))
    }

    fn unknown(&self) -> Option<Diagnosis> {
        let Self { group, stall, .. } = self;
        let offset = self.sample.committed.filter(|_| stall.settled_ms >= stall.tolerance_ms)?;
        let reason = match group.awaited_member.as_ref().filter(|_| group.is_rebalancing) {
            Some(id) => format!("a rebalance waits for member {} to finish its batch", shown(id)),
            None => "it may commit rarely or have long jobs".to_owned(),
        };
        let waited = age(stall.waited_ms);
        let message = format!("the group has stayed at offset {offset} for {waited}; {reason}");
        Some(Diagnosis::new(Cause::Unknown, message, Vec::new()))
    }

    /// Returns the command that reads the partition from the first unconsumed record on, with further options.
    fn consume(&self, leader: &LeaderSample, options: &str) -> String {
        let offset = self.sample.committed.unwrap_or(0).max(leader.log.start_offset);
        let options = format!("-p {} --from {offset} {options}", self.key.1);
        format!("barnabas consume {}", shell::operand_with(&self.key.0, &options))
    }

    fn consumer(&self) -> String {
        let Some(owner) = &self.sample.owner else { return "the consumer".to_owned() };
        format!("client {} at {}", shown(&owner.client_id), owner.host)
    }

    /// Returns the partition in the syntax of the CLI.
    fn selector(&self) -> String {
        format!("{}:{}", self.key.0, self.key.1)
    }

    fn show_retention(&self) -> Step {
        let topic = shell::operand(&self.key.0);
        ("to show the retention", format!("barnabas topic describe {topic}"))
    }
}
