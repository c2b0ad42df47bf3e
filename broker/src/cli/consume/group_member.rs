//! Consumes as a member of a consumer group.
//!
//! Offsets of records that were read from stdout are committed every second and at the end. Delivery is at-least-once:
//! a crash can repeat records but never skips them. A slow reader does not cause the member to be evicted.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::pin::pin;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::topic::Topic;
use broker_records::consumer::group::Member;
use broker_records::consumer::{Consumer, Subscription};
use broker_records::offsets::Position;
use protocol_codec::ErrorCode;
use storage::TopicPartition;
use tokio::time::{sleep, timeout};

use super::fetch_loop::{FetchLoop, Until};
use super::stop::StopSignal;
use super::{ReadRange, resolve_topics};
use crate::cli::failure::{Failure, FailureKind};
use crate::cli::output::print_stderr;
use crate::cli::zone::now_ms;
use broker_records::print::Printer;
use broker_records::print::delivery::{DRAIN_TIMEOUT, StdoutWriter};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// How long joining a group may take before the command explains the wait.
const JOIN_NOTICE_DELAY: Duration = Duration::from_millis(500);

/// The reason why a member stopped reading its assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadOutcome {
    /// The end of the requested range was reached.
    Done,
    Stopped,
    /// The group is rebalancing.
    Rebalance,
}

pub(super) async fn consume(
    cluster: &Cluster,
    (group, subscription): (&str, &Subscription),
    range: ReadRange,
    (printer, delivery): (&mut Printer, &StdoutWriter),
    mut stop: StopSignal,
) -> Result<(), Failure> {
    let initial_topics = resolve_topics(cluster, subscription).await?;
    range.require_topics(&initial_topics)?;
    let mut member = tokio::select! {
        member = join(cluster, group, subscription) => member?,
        () = stop.reached() => return Ok(()),
    };
    loop {
        let topics = (subscription, initial_topics.as_slice());
        let result = read(cluster, topics, &member, range, (printer, delivery), &mut stop).await;
        if let Ok(ReadOutcome::Rebalance) = result {
            member = tokio::select! {
                joined = range.retry(|| member.rejoin()) => joined?,
                () = stop.reached() => return Ok(()),
            };
            continue;
        }
        // Leaving is only an optimization, because the session would expire anyway.
        let _ = timeout(DRAIN_TIMEOUT, member.leave()).await;
        return result.map(|_| ());
    }
}

/// Joins the group, and explains a long wait if stderr is a terminal.
async fn join(
    cluster: &Cluster,
    group: &str,
    subscription: &Subscription,
) -> Result<Member, ClusterError> {
    let mut joining = pin!(Member::join(cluster, group, subscription));
    if let Ok(result) = timeout(JOIN_NOTICE_DELAY, &mut joining).await {
        return result;
    }
    if io::stderr().is_terminal() {
        print_stderr(&format!(
            "waiting for group {group} to rebalance; an empty group first waits for the broker's \
             group.initial.rebalance.delay.ms"
        ));
    }
    joining.await
}

/// Reads the current assignment. `topics` has the subscription, and its topics when the command started.
async fn read(
    cluster: &Cluster,
    topics: (&Subscription, &[Topic]),
    member: &Member,
    range: ReadRange,
    (printer, delivery): (&mut Printer, &StdoutWriter),
    stop: &mut StopSignal,
) -> Result<ReadOutcome, Failure> {
    if member.partitions().is_empty() && range.until.is_following() {
        return Ok(wait(member, range.until, stop).await);
    }
    let (topics, consumer) = tokio::select! {
        begun = range.retry(|| open_consumer(cluster, topics, member, range, delivery)) => begun?,
        () = stop.reached() => return Ok(ReadOutcome::Stopped),
    };
    let printed = async {
        FetchLoop::new(consumer, (&mut *printer, delivery), range.until).print().await?;
        delivery.wait_until_drained().await;
        if range.until == Until::Never && !printer.is_full() {
            // All assigned topics were deleted, so a rebalance follows.
            member.wait_for_rebalance().await;
            return Ok(ReadOutcome::Rebalance);
        }
        Ok(ReadOutcome::Done)
    };
    let end = tokio::select! {
        biased;
        () = stop.reached() => ReadOutcome::Stopped,
        () = member.wait_for_rebalance() => ReadOutcome::Rebalance,
        lost = keep_committing(member, &topics, delivery) => lost?,
        printed = printed => match printed {
            Ok(end) => end,
            Err(Failure { kind: FailureKind::Closed, .. }) => ReadOutcome::Stopped,
            Err(failure) => return Err(failure),
        }
    };
    printer.pause(delivery);
    delivery.finish().await;
    let Some(offsets) = final_offsets(end, printer, delivery).await else { return Ok(end) };
    let commit = range.retry(|| member.commit(&topics, &offsets));
    let limit = if end == ReadOutcome::Stopped { DRAIN_TIMEOUT } else { range.timeout };
    let committed = tokio::select! {
        committed = timeout(limit, commit) => committed,
        () = stop.reached(), if end != ReadOutcome::Stopped => return Ok(ReadOutcome::Stopped),
    };
    match committed {
        Ok(Err(error)) if !is_stale_generation(&error) => Err(error.into()),
        Err(_late) if end != ReadOutcome::Rebalance => Err(Failure::new(
            "timed out committing offsets; the group will read the last records again",
        )),
        _ => Ok(end),
    }
}

/// Returns the offsets to commit after output has stopped, or `None` to keep the committed offsets.
async fn final_offsets(
    end: ReadOutcome,
    printer: &Printer,
    delivery: &StdoutWriter,
) -> Option<BTreeMap<TopicPartition, i64>> {
    // The requested count was reached, so `-n 1 | head -1` commits exactly one record.
    if printer.is_full() {
        return Some(delivery.consumed());
    }
    // The reader has exited, and may have discarded part of its last read.
    if delivery.is_reader_gone().await {
        return None;
    }
    Some(match end {
        // The records still in the pipe will be read here, so the next owner must not print them again.
        ReadOutcome::Rebalance => delivery.printed(),
        ReadOutcome::Done | ReadOutcome::Stopped => delivery.consumed(),
    })
}

/// Waits for an assignment while the group has more members than partitions, or no topic matches the pattern.
async fn wait(member: &Member, until: Until, stop: &mut StopSignal) -> ReadOutcome {
    let left = match until {
        Until::Later(time) => Duration::from_millis(u64::try_from(time - now_ms()).unwrap_or(0)),
        Until::Never | Until::Position(_) => Duration::MAX,
    };
    tokio::select! {
        () = sleep(left) => ReadOutcome::Done,
        () = member.wait_for_rebalance() => ReadOutcome::Rebalance,
        () = stop.reached() => ReadOutcome::Stopped,
    }
}

/// Creates a consumer at the committed offsets. A partition without one gets its start position committed even if no
/// record arrives, so that later records are not skipped. New topics and partitions are read from their start.
async fn open_consumer(
    cluster: &Cluster,
    (subscription, initial_topics): (&Subscription, &[Topic]),
    member: &Member,
    range: ReadRange,
    delivery: &StdoutWriter,
) -> Result<(Vec<Topic>, Consumer), ClusterError> {
    let committed = member.committed().await?;
    let start_positions = |topic: &Topic| -> Vec<(i32, Position)> {
        let initial =
            initial_topics.iter().find(|old| old.name == topic.name && !old.is_replaced_by(topic));
        let start_position = |key: &TopicPartition| match committed.get(key) {
            Some(offset) => Position::Offset(*offset),
            None if initial.is_some_and(|old| old.leaders.contains_key(&key.partition)) => {
                range.from
            }
            None => Position::Start,
        };
        let assigned = member.partitions().iter().filter(|key| *key.topic == *topic.name);
        assigned.map(|key| (key.partition, start_position(key))).collect()
    };
    let find = || async {
        let topics = subscription.resolve(cluster).await?;
        let sections = range.sections(cluster, &topics, &start_positions).await?;
        Ok((topics, sections))
    };
    let (topics, sections) = cluster.retry(find).await?;
    let new = sections.iter().filter(|(partition, _)| !committed.contains_key(*partition));
    delivery.reset(new.map(|(partition, section)| (partition.clone(), section.from)).collect());
    let consumer = range.consumer(cluster, subscription, topics.clone(), sections);
    Ok((topics, consumer))
}

/// Commits consumed offsets until the generation ends. Each commit lags by one interval, because `head` reads more than
/// it prints.
async fn keep_committing(
    member: &Member,
    topics: &[Topic],
    delivery: &StdoutWriter,
) -> Result<ReadOutcome, Failure> {
    let mut committed = BTreeMap::new();
    let mut consumed = delivery.consumed();
    loop {
        if consumed != committed {
            match member.commit(topics, &consumed).await {
                Ok(()) => committed = consumed,
                // Other members now own these partitions and will repeat the uncommitted records.
                Err(error) if is_stale_generation(&error) => return Ok(ReadOutcome::Rebalance),
                // Retry with the next offsets. If the topic was deleted, the fetch loop reports it.
                Err(error) if error.is_transient_or_unknown_topic() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let later = delivery.consumed();
        sleep(COMMIT_INTERVAL).await;
        consumed = later;
    }
}

fn is_stale_generation(error: &ClusterError) -> bool {
    let code = error.code();
    matches!(
        code,
        Some(
            ErrorCode::IllegalGeneration
                | ErrorCode::UnknownMemberId
                | ErrorCode::RebalanceInProgress
        )
    )
}
