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

/// A repeated commit, a stopped fetch or an open transaction is evidence after this time.
const EVIDENCE_MS: i64 = 25_000;

/// The default `max.poll.interval.ms`, for which a consumer may process one batch without fetching.
const POLL_INTERVAL_MS: i64 = 300_000;

/// One member that restarts causes two rebalances.
const REBALANCES_MIN: i32 = 4;

/// The used part of the retention from which records count as about to expire.
const EXPIRING_PERCENT: i8 = 90;

/// Topics that the members have not consumed for this long were probably dropped on purpose.
const ABANDONED_MS: i64 = 3_600_000;

const POLL_ADVICE: &str = "lower max.poll.records or raise max.poll.interval.ms";

/// The cause of a partition's lag, in the order in which they are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    Expired,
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
    /// The time since the last activity of an inactive group, if it is known.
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
    /// The number of the owner's partitions, and the records per second that it consumes from all of them.
    pub(super) owner_load: (usize, f64),
}

/// The evidence from the history of the whole group.
pub(super) struct Activity {
    /// The diagnosis that all partitions share if the group is inactive.
    pub(super) inactive: Option<Arc<Diagnosis>>,
    /// The time since the last commit or the last member.
    pub(super) idle_ms: i64,
    /// Whether the group has members or commits regularly. An operator's reset is also a commit without members.
    pub(super) is_running: bool,
    pub(super) is_inherited: bool,
    /// The number of times that the group has recently become empty.
    pub(super) restarts: u32,
    /// Whether a member has recently left because of `max.poll.interval.ms`.
    pub(super) has_poll_timeout: bool,
    pub(super) stalled_partitions: usize,
    /// The duration of the current rebalance, or 0.
    pub(super) rebalancing_ms: i64,
    pub(super) has_just_rebalanced: bool,
    /// The shortest interval at which a partition of the group regularly advances.
    pub(super) interval_ms: Option<i64>,
    pub(super) others_keep_up: bool,
}

/// The evidence from the history of one partition.
pub(super) struct Stall {
    /// A shorter wait is normal for this partition.
    pub(super) tolerance_ms: i64,
    /// The time with lag and without progress.
    pub(super) waited_ms: i64,
    /// The part of that time since the group was last blocked, throttled or inactive, or the leader was unavailable.
    pub(super) unexcused_ms: i64,
    /// The part of `unexcused_ms` since the last rebalance.
    pub(super) settled_ms: i64,
    /// The time for which the group has had a backlog, with or without progress.
    pub(super) behind_ms: i64,
    /// The lag in records at the start of that time.
    pub(super) initial_backlog: i64,
    pub(super) was_caught_up: bool,
    /// The number of offsets by which the group last advanced.
    pub(super) last_step: Option<i64>,
    pub(super) has_new_records: bool,
    /// The time for which commits have repeated the offset.
    pub(super) repeated_for_ms: i64,
    /// The time for which the owner has not fetched beyond one offset, although there are further records.
    pub(super) fetch_stalled_ms: i64,
    /// The number of rebalances during `behind_ms`.
    pub(super) rebalances: i32,
    /// The number of times that the group became empty during `waited_ms`.
    pub(super) restarts: u32,
    /// The number of members that left because of `max.poll.interval.ms` during `waited_ms`.
    pub(super) poll_timeouts: u32,
    pub(super) missed: Option<i64>,
    pub(super) falling_behind: Option<Rates>,
}

impl Cause {
    /// Returns the name in the CLI, the console and the metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Expired => "expired",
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
    // A client that commits only changed offsets looks inactive while it is blocked or restarts.
    let early = leader.and_then(|leader| {
        (evidence.poll_timeouts())
            .or_else(|| evidence.crash_loop(leader))
            .or_else(|| evidence.blocked(leader))
    });
    if let (None, Some(inactive)) = (&early, &activity.inactive) {
        // On a quiet topic, such a client is also silent until the next record arrives.
        let lags = sample.committed.is_some() && sample.records() != Some(0);
        return (lags && !stall.was_caught_up).then(|| Arc::clone(inactive));
    }
    let leader = leader?;
    let running = || {
        (evidence.missed(leader))
            .or_else(|| evidence.rebalancing(leader))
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

/// Returns the diagnosis of an inactive group that has been idle for `idle_ms`.
pub(super) fn inactive(group: &GroupSample, idle_ms: Option<i64>) -> Diagnosis {
    let duration = idle_ms.map(|ms| format!(" for {}", age(ms))).unwrap_or_default();
    let mut message = format!("the group has had no members and no commits{duration}");
    if group.has_copied_offsets {
        message += "; a mirror has copied its offsets from another cluster";
    } else if let Some(reason) = &group.rebalances.reasons[0] {
        message += &format!("; its last change was: {reason}");
    }
    Diagnosis { idle_ms, ..Diagnosis::new(Cause::Inactive, message, Vec::new()) }
}

/// Quotes a name for a message. It is truncated, because it can have 32 KiB and each partition has its own message.
fn shown(name: &str) -> String {
    let start = truncate_id(name);
    shell::quote(start) + if start.len() < name.len() { "..." } else { "" }
}

impl Evidence<'_> {
    fn poll_timeouts(&self) -> Option<Diagnosis> {
        let (stall, count) = (&self.stall, self.stall.poll_timeouts);
        // A consumer that hangs for ever times out once, and does not return.
        let is_repeated = count >= if self.group.members > 0 { 1 } else { 2 };
        let is_stalled = stall.waited_ms >= stall.tolerance_ms;
        (is_repeated && is_stalled && self.activity.has_poll_timeout).then(|| {
            let message = format!(
                "the group has made no progress for {}, because members leave before they commit (poll \
                 timeouts: {count}); a batch takes longer than max.poll.interval.ms, so {POLL_ADVICE}",
                age(stall.waited_ms)
            );
            Diagnosis::new(Cause::Rebalancing, message, Vec::new())
        })
    }

    fn crash_loop(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let (stall, restarts) = (&self.stall, self.activity.restarts);
        let is_loop = restarts >= 3 && stall.restarts >= 2 && stall.waited_ms >= stall.tolerance_ms;
        is_loop.then(|| {
            let count = stall.restarts.min(restarts);
            self.restarting(leader, &format!("the application has left the group {count} times"))
        })
    }

    /// Explains a consumer that restarts. It loses its uncommitted progress each time, so no record can be blamed.
    fn restarting(&self, leader: &LeaderSample, sign: &str) -> Diagnosis {
        let location = match self.activity.stalled_partitions {
            ..=1 => "this partition".to_owned(),
            count => format!("any of the {count} stalled partitions"),
        };
        // Only the Java client with the classic protocol reports a poll timeout.
        let message = format!(
            "the group has made no progress for {}, and {sign}; it crashes or exceeds max.poll.interval.ms, so \
             read its log; a bad record can be in {location}, at or after the committed offset{}",
            age(self.stall.waited_ms),
            self.latest_reasons()
        );
        let search = self.consume(leader, "--undecodable -n 1 --format '%p@%o\\n'");
        let steps = vec![("to search this partition for a record that cannot be decoded", search)];
        Diagnosis::new(Cause::Stuck, message, steps)
    }

    fn blocked(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let (log, stall) = (&leader.log, &self.stall);
        let (stable, committed) = (log.stable_offset, self.sample.committed);
        let fetch_offset = self.sample.fetch_offset();
        let is_held = log.blocked_ms >= EVIDENCE_MS;
        // A group that has passed the last stable offset uses read_uncommitted.
        let is_blocked = if committed.is_some_and(|offset| (stable - 1..=stable).contains(&offset))
        {
            self.sample.is_fetch_blocked()
                || fetch_offset.is_none() && (is_held || self.sample.owner.is_some())
        } else {
            is_held && committed < Some(stable) && fetch_offset == Some(stable)
        };
        let is_running = self.activity.is_running && (is_held || self.activity.inactive.is_none());
        if !is_blocked || !is_running || stable >= log.end_offset {
            return None;
        }
        if stall.waited_ms < stall.tolerance_ms {
            return None;
        }
        let waited = age(if is_held { log.blocked_ms } else { stall.waited_ms });
        let kind = if log.is_hanging { "a hanging" } else { "an open" };
        let mut message =
            format!("{kind} transaction at offset {stable} has blocked the group for {waited}");
        let show = format!("barnabas txn open {}", shell::operand(&self.selector()));
        let mut steps = vec![("to show the transaction", show)];
        if log.is_hanging {
            message += ", and no coordinator will end it";
            let partition = shell::option("--partition", &self.selector());
            steps.push(("to abort it", format!("barnabas txn abort {partition}")));
        }
        let restricted = log.transactional_id.as_ref().map(|id| Restricted {
            guard: Guard::TransactionalId(id.clone()),
            message: format!("; its producer has the transactional ID {}", shell::quote(id)),
            step: (
                "to abort it and fence its producer",
                format!("barnabas txn abort {}", shell::operand(id)),
            ),
        });
        Some(Diagnosis { restricted, ..Diagnosis::new(Cause::Blocked, message, steps) })
    }

    fn missed(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let (start, stall) = (leader.log.start_offset, &self.stall);
        let gap = self.sample.committed.map(|offset| start.saturating_sub(offset));
        let lasting = gap.filter(|gap| *gap > 1 && stall.settled_ms >= stall.tolerance_ms);
        let message = format!(
            "up to {} records were deleted before the group consumed them, and the log now starts at offset {start}; \
             speed up the consumers, or raise retention.ms or retention.bytes",
            stall.missed.or(lasting)?
        );
        Some(Diagnosis::new(Cause::Expired, message, vec![self.show_retention()]))
    }

    fn rebalancing(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let Self { group, activity, stall, sample, .. } = self;
        let is_stalled = stall.unexcused_ms >= stall.tolerance_ms;
        // An application may store its offsets elsewhere, and then only its fetches show its progress.
        let is_reading = sample.committed.is_none()
            && sample.fetch_offset().is_some()
            && stall.fetch_stalled_ms == 0;
        let is_repeated = stall.rebalances >= REBALANCES_MIN && activity.has_just_rebalanced;
        let mut message = if is_stalled && activity.rebalancing_ms >= EVIDENCE_MS {
            let awaited = group.awaited_member.as_ref().map(|id| shown(id));
            let awaited = awaited.map(|id| format!(", and waits for member {id} to rejoin"));
            let duration = age(activity.rebalancing_ms);
            format!("the group has been rebalancing for {duration}{}", awaited.unwrap_or_default())
        } else if !is_repeated || is_reading || !is_stalled && stall.falling_behind.is_none() {
            return None;
        } else if is_stalled && activity.others_keep_up && !activity.has_poll_timeout {
            let sign = "the application keeps restarting while its other partitions advance";
            return Some(self.restarting(leader, sign));
        } else {
            let (count, duration) = (stall.rebalances, age(stall.behind_ms));
            format!("the group has rebalanced {count} times in {duration}")
        };
        message += &self.latest_reasons();
        if activity.has_poll_timeout {
            message += &format!("; a member had a poll timeout, so {POLL_ADVICE}");
        }
        Some(Diagnosis::new(Cause::Rebalancing, message, Vec::new()))
    }

    /// Returns a clause with the reasons of the latest membership changes, or an empty string if there are none.
    fn latest_reasons(&self) -> String {
        let reasons: Vec<&str> =
            self.group.rebalances.reasons.iter().flatten().map(|it| &**it).collect();
        if reasons.is_empty() {
            return String::new();
        }
        format!("; the latest reasons are: {}", reasons.join("; "))
    }

    fn unassigned(&self) -> Option<Diagnosis> {
        let is_due = self.stall.settled_ms >= self.stall.tolerance_ms && !self.group.is_rebalancing;
        let is_subscribed = self.sample.unassigned.filter(|_| is_due)?;
        if is_subscribed {
            let message = "the members subscribe to the topic, but none has this partition; if it \
                           is new, they notice it within metadata.max.age.ms or after a restart";
            return Some(Diagnosis::new(Cause::Unassigned, message.to_owned(), Vec::new()));
        }
        let topic = shell::option("--topic", &self.key.0);
        let purpose = "to remove the offsets if the group no longer needs the topic";
        let unused_ms =
            self.group.last_commit_ms.unwrap_or(0).saturating_sub(self.sample.commit_ms);
        Some(Diagnosis {
            is_problem: unused_ms < ABANDONED_MS && !self.group.is_share,
            ..Diagnosis::new(
                Cause::Unassigned,
                format!(
                    "no member subscribes to topic {}; if the group still needs it, check the topic \
                     names in the application's subscription",
                    self.key.0
                ),
                self.group_step(purpose, "delete-offsets", &topic).into_iter().collect(),
            )
        })
    }

    fn throttled(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let (client, stall) = (leader.client.as_ref()?, &self.stall);
        let is_delayed = stall.behind_ms >= stall.tolerance_ms || stall.falling_behind.is_some();
        if client.quota.is_empty() || !is_delayed {
            return None;
        }
        let message = format!("the quota {} delays {}", client.quota, self.consumer());
        let steps = vec![("to show the quotas", "barnabas quota list".to_owned())];
        Some(Diagnosis {
            is_problem: self.sample.records() > Some(stall.initial_backlog),
            restricted: Some(Restricted {
                guard: Guard::Cluster,
                message: format!(", whose principal is {}", shown(&client.principal)),
                step: ("to show the clients", "barnabas client list".to_owned()),
            }),
            ..Diagnosis::new(Cause::Throttled, message, steps)
        })
    }

    fn stuck(&self, leader: &LeaderSample) -> Option<Diagnosis> {
        let Self { activity, stall, .. } = self;
        if stall.settled_ms < stall.tolerance_ms || self.group.is_rebalancing {
            return None;
        }
        // The new coordinator of a running group does not know how long its batches take.
        let may_be_batch = activity.is_inherited
            && stall.last_step.is_none()
            && stall.settled_ms < POLL_INTERVAL_MS;
        // An application that commits after a number of records leaves fewer than that uncommitted.
        let is_commit_due = stall.has_new_records
            || self.sample.records() > Some(stall.last_step.unwrap_or(1).max(1));
        let interval_ms = activity.interval_ms.filter(|ms| stall.settled_ms >= 3 * ms);
        let consumer = self.consumer();
        let sign = if stall.repeated_for_ms >= EVIDENCE_MS {
            format!("{consumer} keeps committing the same offset")
        } else if stall.fetch_stalled_ms >= EVIDENCE_MS && !may_be_batch {
            format!("{consumer} fetches no further records")
        } else if self.group.is_share && is_commit_due {
            "its members acknowledge no records".to_owned()
        } else if let Some(ms) = interval_ms.filter(|_| is_commit_due && self.group.members > 0) {
            format!("the owner is {consumer}, and the group usually commits every {}", age(ms))
        } else {
            return None;
        };
        Some(self.stuck_because(leader, &sign))
    }

    fn stuck_because(&self, leader: &LeaderSample, sign: &str) -> Diagnosis {
        let (waited, committed) = (age(self.stall.waited_ms), self.sample.committed);
        let message = match committed {
            Some(offset) => format!("the group has stayed at offset {offset} for {waited}; {sign}"),
            None => format!(
                "the group has committed no offset, and records have waited for {waited}; {sign}"
            ),
        };
        // A consumer often fails before it commits the good records of the same poll.
        let show = self.consume(leader, "-n 10 --format '%p@%o %k: %v\\n'");
        let mut steps = vec![("to look for a bad record among the next ones", show)];
        if let Some(offset) = committed.filter(|_| !self.group.is_share) {
            let options =
                format!("{} --offset {offset}", shell::option("--topic", &self.selector()));
            steps.extend(self.group_step(
                "to skip the first one if it is bad, after stopping the consumers",
                "skip",
                &options,
            ));
        }
        Diagnosis::new(Cause::Stuck, message, steps)
    }

    fn slow(&self) -> Option<Diagnosis> {
        let is_steady =
            self.stall.waited_ms < self.stall.tolerance_ms && !self.activity.has_just_rebalanced;
        let Rates { produced, consumed } = self.stall.falling_behind.filter(|_| is_steady)?;
        let advice = match self.owner_load {
            _ if self.group.is_share => {
                "more members would help, unless the group uses key order and one key dominates"
                    .to_owned()
            }
            (0, _) => "the consumer assigns its partitions itself".to_owned(),
            (partitions, total) if partitions > 1 && total > produced => format!(
                "more members would help, because {} has {partitions} partitions",
                self.consumer()
            ),
            _ => format!(
                "more members would not be enough, because this partition alone receives more than {} \
                 processes; make it faster, or spread the records more evenly, which needs other keys if one \
                 key dominates",
                self.consumer()
            ),
        };
        let message = format!(
            "producers write {produced:.1} records/s, but the group consumes {consumed:.1} records/s; {advice}"
        );
        Some(Diagnosis::new(Cause::Slow, message, Vec::new()))
    }

    fn unknown(&self) -> Option<Diagnosis> {
        let offset = self.sample.committed?;
        if self.stall.unexcused_ms < self.stall.tolerance_ms {
            return None;
        }
        let message = if self.group.members == 0 {
            format!(
                "the group has no members and last committed {} ago; a consumer that assigns its \
                 partitions itself may still be running",
                age(self.activity.idle_ms)
            )
        } else {
            let waited = age(self.stall.waited_ms);
            format!(
                "the group has stayed at offset {offset} for {waited}, but it may commit rarely"
            )
        };
        Some(Diagnosis::new(Cause::Unknown, message, Vec::new()))
    }

    /// Returns the command that reads the partition from the first unconsumed record on, with further options.
    fn consume(&self, leader: &LeaderSample, options: &str) -> String {
        let offset = self.sample.committed.unwrap_or(0).max(leader.log.start_offset);
        let options = format!("-p {} --from {offset} {options}", self.key.1);
        format!("barnabas consume {}", shell::operand_with(&self.key.0, &options))
    }

    fn consumer(&self) -> String {
        self.sample.owner.as_ref().map_or_else(
            || "the consumer".to_owned(),
            |it| format!("client {} at {}", shown(&it.client_id), it.host),
        )
    }

    /// Returns a `barnabas group` command, or `None` if the group ID is too long to repeat for each partition.
    fn group_step(&self, purpose: &'static str, command: &str, options: &str) -> Option<Step> {
        let id: &str = &self.group.id;
        (truncate_id(id).len() == id.len()).then(|| {
            (purpose, format!("barnabas group {command} {}", shell::operand_with(id, options)))
        })
    }

    /// Returns the partition in the syntax of the CLI.
    fn selector(&self) -> String {
        format!("{}:{}", self.key.0, self.key.1)
    }

    fn show_retention(&self) -> Step {
        (
            "to show the retention",
            format!("barnabas topic describe {}", shell::operand(&self.key.0)),
        )
    }
}
