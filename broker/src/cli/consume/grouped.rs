//! Reading as a member of a group: a share of the partitions, from where the group was.
//!
//! What was printed and taken is committed, once a second and at the end: after a crash some records are printed again,
//! and none is left out. Whoever takes his time with what was printed stays a member.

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

/// Why a member reads no further.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// All was read that was to be.
    Done,
    Stopped,
    /// The partitions are being shared anew.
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
        // The group would notice by itself, only later.
        let _ = timeout(LAST_TIME, member.leave()).await;
        return ended.map(|_| ());
    }
}

/// `known`: how many partitions the topic had when this began.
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

/// Where the group goes on, now that nothing more is written here. None: where it was.
async fn done_with(end: End, printer: &Printer, delivery: &Delivery) -> Option<BTreeMap<i32, i64>> {
    // So many were asked for, and taken: `-n 1 | head -1` is done with one.
    if printer.is_full() {
        return Some(delivery.taken());
    }
    // Nobody knows how much of what was taken last was looked at.
    if delivery.is_left().await {
        return None;
    }
    Some(match end {
        // What is still in the pipe is read here, and whoever comes next would print it again.
        End::Shared => delivery.printed(),
        End::Done | End::Stopped => delivery.taken(),
    })
}

/// Waits for a share: there are more members than partitions, for now.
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

/// Begins where the group was. Where it has not been yet its place is set now, even if no record comes: what comes later
/// is for it. So is all that is in partitions which have come since.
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

/// Commits what was taken, as long as this member has a say. Who has taken something goes on a moment later: `head`
/// takes more than it looks at.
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
                // Others have these partitions by now, and print again what was not committed.
                Err(error) if is_of_another_generation(&error) => return Ok(End::Shared),
                // With what is taken until then. Whoever reads the topic notices that it is gone.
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
