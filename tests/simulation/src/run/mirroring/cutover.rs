//! Promotes or fails over under faults, and checks the cutover points against the ledger.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::json_api::mirror::{MirrorStatus, PartitionCutover};
use tokio::time::sleep;

use super::Scenario;
use super::clients::{Commit, Writers};
use super::mirror::{Mirror, Safeguard};
use super::stragglers::Stragglers;
use crate::kernel;
use crate::run::ledger::{Entry, Ledger, Outcome, RecordId};
use crate::run::plan::Feature;
use crate::run::random::{millis, one_in, pick};
use crate::run::report::{count, fail};
use crate::run::topics::PartitionId;
use crate::run::world::{World, eventually};

const SAFEGUARDS: [Safeguard; 3] = [Safeguard::Fence, Safeguard::FenceWhenIdle, Safeguard::NoFence];

pub(super) type Points = BTreeMap<PartitionId, PartitionCutover>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The writers finish first, so nothing may be lost.
    Promotion,
    /// The operator wrongly confirms that the writers have stopped, and they finish after the request.
    EarlyPromotion,
    /// Clients write to the source until after the promotion. Because of the source fence, nothing may be lost.
    FencedPromotion,
    /// The clients continue to write to the source.
    Failover,
    FailoverWithoutSource,
}

/// The state that a cutover must preserve.
struct Required {
    end_offsets: BTreeMap<PartitionId, i64>,
    commit: Option<Commit>,
}

/// Makes the destination writable, and returns a name for this cutover and its points.
pub(super) async fn run(scenario: &Scenario, number: usize) -> (String, Points) {
    use Kind::*;
    let Scenario { source, destination, injector, group, .. } = scenario;
    // A failback cannot remove uploaded records.
    let kind = if source.plan.has(Feature::Tiering) {
        Promotion
    } else {
        let promotion = pick(&[Promotion, EarlyPromotion, FencedPromotion, FencedPromotion]);
        pick(&[promotion, pick(&[Failover, Failover, FailoverWithoutSource])])
    };
    let name = format!("cutover {number} ({kind:?})");
    scenario.announce(&name);
    let is_forced = matches!(kind, Failover | FailoverWithoutSource);
    let faults_before = injector.injected.get();
    let stragglers =
        if is_forced { None } else { Some(Stragglers::start(source, destination).await) };
    injector.arm();
    injector.move_partitions();
    let (required, status) = match stragglers {
        Some(stragglers) => promote(scenario, kind, stragglers).await,
        None => fail_over(scenario, kind).await,
    };

    let points = check_points(&required, &status, is_forced);
    let (_, first) = points.first_key_value().expect("plain-0 exists");
    let commit = required.commit.or(group.last_commit()).expect("the group has committed");
    // The required commit precedes the cutover, so only a former coordinator makes this wait.
    eventually(async || match commit.fetch(destination).await? {
        offset if offset > first.offset => {
            fail(format!("{commit:?} is synced as {offset}, beyond {first:?} of plain"))
        }
        offset if offset < commit.offset && !is_forced => {
            Err(format!("{commit:?} precedes the promotion, but is synced as {offset}"))
        }
        _ => Ok(()),
    })
    .await;
    if kind != Promotion {
        discard_unmirrored(&mut source.ledger.borrow_mut(), &points);
    }
    if kind == FencedPromotion {
        count("cutovers by promotion with clients that write to the fenced source");
    } else if kind != Promotion {
        doubt_outcomes(&mut source.ledger.borrow_mut(), &points, scenario.first_unaudited);
    }
    count("cutovers");
    count(if is_forced { "cutovers by failover" } else { "cutovers by promotion" });
    if injector.injected.get() > faults_before || kind == FailoverWithoutSource {
        count("cutovers with faults");
    }
    (name, points)
}

fn end_offsets(world: &World) -> BTreeMap<PartitionId, i64> {
    let ledger = world.ledger.borrow();
    ledger.partitions.keys().map(|id| (*id, ledger.end_offset(*id))).collect()
}

async fn promote(
    scenario: &Scenario,
    kind: Kind,
    mut stragglers: Stragglers,
) -> (Required, MirrorStatus) {
    let source = scenario.source;
    let safeguard = match kind {
        Kind::EarlyPromotion => Safeguard::NoFence,
        Kind::FencedPromotion => pick(&[Safeguard::Fence, Safeguard::FenceWhenIdle]),
        _ => pick(&SAFEGUARDS),
    };
    let mut mirror = Mirror::new(scenario.destination);
    mirror.rehearsed = stragglers.rehearsed;
    let mut writers = Writers::start(source, &scenario.group).await;
    if kind == Kind::FencedPromotion {
        stragglers.start_slow_producer().await;
    }
    if one_in(3) {
        _ = mirror.set_paused(true).await;
    }
    sleep(millis(0..=2_500)).await;
    if kind == Kind::Promotion || safeguard == Safeguard::FenceWhenIdle {
        writers.finish().await;
    }
    let mut required =
        Required { end_offsets: end_offsets(source), commit: scenario.group.last_commit() };
    if kind != Kind::Promotion {
        _ = mirror.begin_promotion(safeguard).await;
        sleep(millis(0..=2_000)).await;
        if one_in(2) {
            _ = mirror.cancel_promotion().await;
        }
    }
    let status = if kind == Kind::FencedPromotion {
        let status = mirror.promote(safeguard).await;
        sleep(millis(0..=10_000)).await;
        status
    } else {
        tokio::join!(mirror.promote(safeguard), writers.finish()).0
    };
    stragglers.finish().await;
    if kind == Kind::FencedPromotion {
        required.end_offsets = end_offsets(source);
    }
    (required, status)
}

async fn fail_over(scenario: &Scenario, kind: Kind) -> (Required, MirrorStatus) {
    let source = scenario.source;
    let mut mirror = Mirror::new(scenario.destination);
    // The last audit has found all these records in the destination.
    let mut required = Required { end_offsets: end_offsets(source), commit: None };
    scenario.group.lead.set(pick(&[0, 1_000]));
    let _writers = Writers::start(source, &scenario.group).await;
    sleep(millis(0..=3_000)).await;
    for topic in mirror.describe().await.unwrap_or_default().topics {
        for (id, end) in &mut required.end_offsets {
            if id.topic.name() == topic.topic
                && let Some(found) = topic.partitions.iter().find(|it| it.partition == id.index)
            {
                *end = found.high_watermark.max(*end);
            }
        }
    }
    match fastrand::u8(..4) {
        0 => _ = mirror.set_paused(true).await,
        1 => _ = mirror.begin_promotion(pick(&SAFEGUARDS)).await,
        _ => {}
    }
    if source.plan.has(Feature::Schemas) {
        // A paused mirror loses this schema.
        _ = scenario.schemas.register(source).await;
    }
    source.start_burst();
    sleep(millis(0..=pick(&[30, 1_000]))).await;
    if kind == Kind::FailoverWithoutSource {
        tracing::info!("Killing all nodes of the source until the failover is complete");
        for node in &source.nodes {
            node.down_until.set(Duration::MAX);
            node.kill();
        }
    }
    let status = mirror.fail_over().await;
    for node in source.nodes.iter().filter(|node| node.down_until.get() == Duration::MAX) {
        node.down_until.set(kernel::now() + millis(0..=2_000));
    }
    scenario.group.lead.set(0);
    (required, status)
}

fn check_points(required: &Required, status: &MirrorStatus, is_forced: bool) -> Points {
    let mut points = BTreeMap::new();
    for (&id, &end) in &required.end_offsets {
        let topics = status.topics.iter().filter(|it| it.topic == id.topic.name());
        let Some(point) = topics.flat_map(|it| &it.cutover).find(|it| it.partition == id.index)
        else {
            fail(format!("{id} has stopped without a cutover point"))
        };
        tracing::info!("{id} has stopped at {point:?}");
        if point.offset < end {
            fail(format!("{id} has stopped at offset {}, but must reach {end}", point.offset));
        }
        if !point.aborted_producer_ids.is_empty() {
            if !is_forced {
                fail(format!("the promotion of {id} has aborted a transaction: {point:?}"));
            }
            count("partitions with a transaction that a failover has aborted");
        }
        points.insert(id, point.clone());
    }
    points
}

/// Reduces the ledger to the prefix that the destination has.
pub(super) fn discard_unmirrored(ledger: &mut Ledger, points: &Points) {
    for (id, point) in points {
        let partition = ledger.partition(*id);
        partition.sequences.clear();
        for (offset, entry) in partition.entries.split_off(&point.offset) {
            tracing::debug!("The cutover discards {entry:?} at offset {offset} of {id}");
            if matches!(entry, Entry::Record(_)) {
                count("records that only the former source has");
            }
        }
        let deletions = ledger.deletions.get_mut(&id.topic);
        if let Some(before) = deletions.and_then(|it| it.before.get_mut(&id.index)) {
            *before = point.offset.min(*before);
        }
    }
}

/// Allows the destination to lack the records that depend on the discarded part of the source's logs.
fn doubt_outcomes(ledger: &mut Ledger, points: &Points, first_unaudited: RecordId) {
    for index in first_unaudited..ledger.records.len() {
        let record = &ledger.records[index];
        // A failover can abort a committed transaction in the partitions that list it. The source can also have compacted a
        // record in favour of one that was not copied.
        let is_in_doubt = record.key.is_some()
            || points.iter().any(|(id, point)| {
                point.aborted_producer_ids.contains(&record.producer_id)
                    && ledger.partitions[id].offsets.contains_key(&index)
            });
        if is_in_doubt && matches!(ledger.outcome(index), Outcome::Committed | Outcome::Unknown) {
            ledger.records[index].transaction = Some(ledger.transactions.len());
            ledger.transactions.push(Outcome::Unknown);
        }
    }
}
