//! Handles the requests that begin or cancel a cutover: it gathers the facts, and submits the changes that the rules return.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::json_api::mirror::{CutoverPlan, Obstacles, PromotionOptions, Query, Selection};
use controller::ApiError;
use controller::command::MirrorChange;
use controller::features::mirror::image::MirrorState;
use protocol_codec::ErrorCode;
use tokio::time::{Instant, sleep, timeout};

use crate::context::Context;
use crate::rehearsals;
use crate::rules::promotion;
use crate::selection::{Matcher, select};

/// The time in which the lag must be copied, and open transactions and elections must end, before a promotion begins.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The checks of a promotion end before the CLI's default timeout, so that it does not begin after a reported failure.
const CHECK_TIMEOUT: Duration = Duration::from_secs(25);

/// A failover needs the sync task and the leaders only for its plan, and must not wait for them.
const FAILOVER_PLAN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a request waits for the sync task to lift a fence.
const LIFT_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The most reasons in a refusal.
const REASONS_MAX: usize = 5;

/// Begins a promotion, unless `dry_run` is set. The sync task and the partition leaders complete it.
pub(crate) async fn promote(
    context: &Context,
    mirror: &str,
    topics: &Selection,
    options: &PromotionOptions,
    dry_run: bool,
) -> Result<CutoverPlan, ApiError> {
    let planned = timeout(CHECK_TIMEOUT, Box::pin(plan(context, mirror, topics, options))).await;
    let (plan, changes) = planned.map_err(|_| {
        refusal(vec![format!(
            "its checks did not complete within {CHECK_TIMEOUT:?}; run `barnabas mirror describe {mirror}`, or promote \
             fewer topics at a time"
        )])
    })??;
    if !dry_run {
        context.submit_all(changes).await?;
    }
    Ok(plan)
}

async fn plan(
    context: &Context,
    mirror: &str,
    topics: &Selection,
    options: &PromotionOptions,
) -> Result<(CutoverPlan, Vec<MirrorChange>), ApiError> {
    let matcher = Matcher::of(topics)?;
    let query = Query::Promotion { topics: topics.clone(), no_fence: options.no_fence };
    let mut deadline = None;
    let mut first_ends = BTreeMap::new();
    loop {
        let mut facts = context.facts(mirror, Some(query.clone())).await?;
        let deadline = *deadline.get_or_insert(Instant::now() + CATCH_UP_TIMEOUT);
        // The copy of a busy topic never reaches its latest end.
        for topic in facts.topics.values_mut().filter(|topic| topic.source.error.is_none()) {
            let ends = &mut topic.source.ends;
            ends.clone_from(
                first_ends.entry((topic.id, ends.len())).or_insert_with(|| ends.clone()),
            );
        }
        match promotion::begin(&facts, &matcher, options) {
            Ok(planned) => {
                return select(&context.node.image(), mirror, topics, MirrorState::is_copying)
                    .map(|_| planned);
            }
            Err(Obstacles { permanent, transient })
                if !permanent.is_empty() || Instant::now() >= deadline =>
            {
                return Err(refusal([permanent, transient].concat()));
            }
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

fn refusal(mut reasons: Vec<String>) -> ApiError {
    let omitted = reasons.split_off(reasons.len().min(REASONS_MAX)).len();
    reasons.extend((omitted > 0).then(|| format!("and {omitted} more")));
    ApiError::invalid(format!(
        "the promotion was refused, so do not move the clients yet: {}",
        reasons.iter().map(|it| node_common::terminal::escape(it)).collect::<Vec<_>>().join("\n")
    ))
}

/// Begins a failover, unless `dry_run` is set. It involves neither the source nor the sync task.
pub(crate) async fn fail_over(
    context: &Context,
    mirror: &str,
    topics: &Selection,
    moved: Vec<String>,
    dry_run: bool,
) -> Result<CutoverPlan, ApiError> {
    context.mirror(mirror)?;
    let image = context.node.image();
    let mut selected = select(&image, mirror, topics, MirrorState::is_copying)?;
    // A promotion has already ruled out rehearsals.
    selected.retain(|it| it.mirrored.state.is_copying() && it.mirrored.promotion.is_none());
    let names = selected.iter().map(|it| it.name().to_owned()).collect();
    // Once the topics are writable, a rehearsal would look like progress of the applications.
    let warnings = rehearsals::rewind(context, mirror, names, moved, dry_run).await;
    let facts = match timeout(FAILOVER_PLAN_TIMEOUT, context.facts(mirror, None)).await {
        Ok(facts) => facts?,
        Err(_) => context.local_facts(mirror, None)?,
    };
    let earliest_ms = context.node.clock.read().earliest_ms;
    let (mut plan, changes) = promotion::fail_over(&facts, &Matcher::of(topics)?, earliest_ms);
    plan.warnings.extend(warnings);
    if !dry_run {
        context.submit_all(changes).await?;
    }
    Ok(plan)
}

/// Cancels the incomplete operations of the selected topics, and returns the names of those topics.
pub(crate) async fn cancel(
    context: &Context,
    mirror: &str,
    topics: &Selection,
) -> Result<Vec<String>, ApiError> {
    select(&*context.latest_image().await?, mirror, topics, |it| *it == MirrorState::Draining)?;
    let changes = promotion::cancel(&context.local_facts(mirror, None)?, &Matcher::of(topics)?);
    lift(context, mirror, topics, changes, ErrorCode::InvalidRequest).await
}

/// Lifts the fences of the selected topics, and returns the names of those that had one.
pub(crate) async fn unfence(
    context: &Context,
    mirror: &str,
    topics: &Selection,
) -> Result<Vec<String>, ApiError> {
    select(&*context.latest_image().await?, mirror, topics, |_| false)?;
    let changes = promotion::unfence(&context.local_facts(mirror, None)?, &Matcher::of(topics)?);
    // The request can be repeated, unlike the others that lift a fence.
    lift(context, mirror, topics, changes.map_err(ApiError::invalid)?, ErrorCode::RequestTimedOut)
        .await
}

/// Submits the changes, and waits until the sync task has lifted those fences of the selected topics that are no longer
/// wanted. Returns the names of the changed topics, or `timeout_code` if a fence remains.
pub(crate) async fn lift(
    context: &Context,
    mirror: &str,
    topics: &Selection,
    changes: Vec<(String, MirrorChange)>,
    timeout_code: ErrorCode,
) -> Result<Vec<String>, ApiError> {
    let (names, changes) = changes.into_iter().unzip();
    context.submit_all(changes).await?;
    let matcher = Matcher::of(topics)?;
    let deadline = Instant::now() + LIFT_TIMEOUT;
    let mut snapshot = None;
    loop {
        let facts = context.local_facts(mirror, snapshot)?;
        let Some(topic) = promotion::still_fenced(&facts, &matcher) else { return Ok(names) };
        if Instant::now() >= deadline {
            let message = format!(
                "the change has taken effect in this cluster, but the source fence of topic {topic} is not lifted yet; \
                 the brokers keep trying, and `barnabas mirror describe {mirror}` shows the reason"
            );
            return Err(ApiError::new(timeout_code, message));
        }
        sleep(POLL_INTERVAL).await;
        snapshot = context.snapshot(mirror, None).await;
    }
}
