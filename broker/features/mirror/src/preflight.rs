//! Decides whether a promotion can begin. Once its topics drain, clients move and their records can expire, so
//! everything that would make it wait indefinitely must be a refusal.

use std::time::Duration;

use broker_client::cluster::Cluster;
use controller::features::mirror::image::Mirror;
use tokio::time::{Instant, sleep};

use crate::context::{Context, LocalTopic, message};
use crate::offsets::OffsetSync;
use crate::promotion::{CATCH_UP_TIMEOUT, SourceEnds};
use crate::selection::Matcher;
use crate::{acls, topics};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Syncs the ACLs and the topics, so that the promotion includes new topics. It fails if the final sync would fail, or if
/// the clients of a selected topic would move without their records.
pub(crate) async fn sync(
    context: &Context,
    mirror: &Mirror,
    source: &Cluster,
    selected: &Matcher,
) -> Result<(), String> {
    if mirror.syncs_acls
        && let Some(reason) = acls::sync(context, mirror, source).await.error
    {
        return Err(format!("the ACLs cannot be synced: {reason}"));
    }
    let report = topics::sync(context, mirror, source).await.map_err(message)?;
    match report.errors.iter().find(|(name, _)| selected.matches(name)) {
        Some((name, reason)) => Err(format!(
            "topic {name} is not mirrored ({reason}); to promote only the other topics, omit it with --exclude"
        )),
        None => Ok(()),
    }
}

/// Waits until all records that the source has now are copied, and until their transactions have ended. Then checks
/// the groups, and returns those that count as moved. The operator has `confirmed` that some have.
///
/// # Errors
/// The reasons why that has not happened within [`CATCH_UP_TIMEOUT`].
pub(crate) async fn check(
    context: &Context,
    mirror: &Mirror,
    source: &Cluster,
    topics: &[LocalTopic<'_>],
    confirmed: &[String],
) -> Result<Vec<String>, String> {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    let mut ends = SourceEnds::default();
    loop {
        if topics.iter().any(|local| ends.offsets(local.topic.id).is_none()) {
            ends.observe(source, topics).await.map_err(message)?;
        }
        let refusals = ends.refusals(topics, &context.progress(&mirror.name).await);
        if refusals.is_empty() {
            let ids: Vec<_> = topics.iter().map(|local| local.topic.id).collect();
            let moved = OffsetSync::preflight(context, &mirror.name, source, &ids, confirmed).await;
            return moved.map_err(summarize);
        }
        if Instant::now() >= deadline {
            return Err(summarize(refusals.into_values().collect()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the first few reasons, one per line.
fn summarize(mut reasons: Vec<String>) -> String {
    const LISTED_MAX: usize = 5;
    if let Some(others @ 1..) = reasons.len().checked_sub(LISTED_MAX) {
        reasons.truncate(LISTED_MAX);
        reasons.push(format!("and {others} more"));
    }
    reasons.join("\n")
}
