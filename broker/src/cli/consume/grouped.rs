//! Consumes as a member of a consumer group.
//!
//! Offsets of records that were read from stdout are committed every second and at the end. Delivery is at-least-once:
//! a crash can repeat records but never skips them. A slow reader does not cause the member to be evicted.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::consumer::Consumer;
use broker_client::consumer::group::Member;
use broker_client::consumer::offsets::Place;
use broker_client::topic::Topic;
use protocol_codec::ErrorCode;
use tokio::time::{sleep, timeout};

use super::delivery::{Delivery, LAST_TIME};
use super::end::Stop;
use super::printer::Printer;
use super::reading::{Reading, Until};
use super::{Range, not_begun};
use crate::cli::failure::{Failure, Kind};
use crate::cli::zone::now_ms;

const COMMIT_PAUSE: Duration = Duration::from_secs(1);

/// The reason why a member stopped reading its assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The end of the requested range was reached.
    Done,
    Stopped,
    /// The group is rebalancing.
    Shared,
}

pub(super) async fn consume(
    cluster: &Cluster,
    (group, topic): (&str, &str),
    range: Range,
    (printer, delivery): (&mut Printer, &Delivery),
    mut stop: Stop,
) -> Result<(), Failure> {
    let known = match cluster.persist(|| Topic::find(cluster, topic)).await {
        Ok(topic) => topic.leaders.len(),
        Err(error) => return Err(not_begun(cluster, topic, error).await),
    };
    let mut member = tokio::select! {
        member = Member::join(cluster, group, topic) => member?,
        () = stop.reached() => return Ok(()),
    };
    loop {
        let topic = (topic, known);
        let ended = read(cluster, topic, &member, range, (printer, delivery), &mut stop).await;
        if let Ok(End::Shared) = ended {
            member = tokio::select! {
                joined = range.outlast(|| member.rejoin()) => joined?,
                () = stop.reached() => return Ok(()),
            };
            continue;
        }
        // Leaving is only an optimization, because the session would expire anyway.
        let _ = timeout(LAST_TIME, member.leave()).await;
        return ended.map(|_| ());
    }
}

/// Reads the current assignment. `initial_partitions` is the topic's partition count when the command started.
async fn read(
    cluster: &Cluster,
    (topic, known): (&str, usize),
    member: &Member,
    range: Range,
    (printer, delivery): (&mut Printer, &Delivery),
    stop: &mut Stop,
) -> Result<End, Failure> {
    if member.partitions().is_empty() && range.until.is_to_come() {
        return Ok(wait(member, range.until, stop).await);
    }
    let (topic, consumer) = tokio::select! {
        begun = range.outlast(|| begin(cluster, (topic, known), member, range, delivery)) => begun?,
        () = stop.reached() => return Ok(End::Stopped),
    };
    let reading = Reading::new(consumer, (&mut *printer, delivery), range.until);
    let printed = async {
        reading.print().await?;
        delivery.all_taken().await;
        Ok(())
    };
    let end = tokio::select! {
        biased;
        () = stop.reached() => End::Stopped,
        () = member.over() => End::Shared,
        lost = keep_committing(member, &topic, delivery) => lost?,
        printed = printed => match printed {
            Ok(()) => End::Done,
            Err(Failure { kind: Kind::Closed, .. }) => End::Stopped,
            Err(failure) => return Err(failure),
        }
    };
    printer.pause(delivery);
    delivery.finish().await;
    let Some(places) = done_with(end, printer, delivery).await else { return Ok(end) };
    let commit = range.outlast(|| member.commit(&topic, &places));
    let limit = if end == End::Stopped { LAST_TIME } else { range.patience };
    let committed = tokio::select! {
        committed = timeout(limit, commit) => committed,
        () = stop.reached(), if end != End::Stopped => return Ok(End::Stopped),
    };
    match committed {
        Ok(Err(error)) if !is_of_another_generation(&error) => Err(error.into()),
        Err(_late) if end != End::Shared => Err(Failure::new(
            "timed out committing offsets; the group will read the last records again",
        )),
        _ => Ok(end),
    }
}

/// Returns the offsets to commit after output has stopped, or `None` to keep the committed offsets.
async fn done_with(end: End, printer: &Printer, delivery: &Delivery) -> Option<BTreeMap<i32, i64>> {
    // The requested count was reached, so `-n 1 | head -1` commits exactly one record.
    if printer.is_full() {
        return Some(delivery.taken());
    }
    // The reader has exited, and may have discarded part of its last read.
    if delivery.is_left().await {
        return None;
    }
    Some(match end {
        // The records still in the pipe will be read here, so the next owner must not print them again.
        End::Shared => delivery.printed(),
        End::Done | End::Stopped => delivery.taken(),
    })
}

/// Waits for an assignment while the group has more members than partitions.
async fn wait(member: &Member, until: Until, stop: &mut Stop) -> End {
    let left = match until {
        Until::Later(time) => Duration::from_millis(u64::try_from(time - now_ms()).unwrap_or(0)),
        Until::Never | Until::Place(_) => Duration::MAX,
    };
    tokio::select! {
        () = sleep(left) => End::Done,
        () = member.over() => End::Shared,
        () = stop.reached() => End::Stopped,
    }
}

/// Creates a consumer at the committed offsets. A partition without one gets its start position committed even if no
/// record arrives, so that later records are not skipped. Newly added partitions are read from their start.
async fn begin(
    cluster: &Cluster,
    (topic, known): (&str, usize),
    member: &Member,
    range: Range,
    delivery: &Delivery,
) -> Result<(Topic, Consumer), ClusterError> {
    let committed = member.committed().await?;
    let place = |partition: &i32| match committed.get(partition) {
        Some(offset) => (*partition, Place::Offset(*offset)),
        None if usize::try_from(*partition).is_ok_and(|number| number >= known) => {
            (*partition, Place::Start)
        }
        None => (*partition, range.from),
    };
    let from: Vec<(i32, Place)> = member.partitions().iter().map(place).collect();
    let find = || async {
        let topic = Topic::find(cluster, topic).await?;
        let sections = range.sections(cluster, &topic, &from).await?;
        Ok((topic, sections))
    };
    let (topic, sections) = cluster.persist(find).await?;
    let new = sections.iter().filter(|(partition, _)| !committed.contains_key(partition));
    delivery.begin(new.map(|(partition, section)| (*partition, section.from)).collect());
    let consumer = Consumer::new(cluster, topic.clone(), sections, range.isolation, range.patience);
    Ok((topic, consumer))
}

/// Commits consumed offsets until the generation ends. Each commit lags by one interval, because `head` reads more than
/// it prints.
async fn keep_committing(
    member: &Member,
    topic: &Topic,
    delivery: &Delivery,
) -> Result<End, Failure> {
    let mut committed = BTreeMap::new();
    let mut taken = delivery.taken();
    loop {
        if taken != committed {
            match member.commit(topic, &taken).await {
                Ok(()) => committed = taken,
                // Other members now own these partitions and will repeat the uncommitted records.
                Err(error) if is_of_another_generation(&error) => return Ok(End::Shared),
                // Retry with the next offsets. If the topic was deleted, the fetch loop reports it.
                Err(error) if error.may_pass_later() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let later = delivery.taken();
        sleep(COMMIT_PAUSE).await;
        taken = later;
    }
}

fn is_of_another_generation(error: &ClusterError) -> bool {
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
