//! Runs the background tasks of the group coordinator: assignments, regex resolution and share state updates.

use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::group::background_task::{
    BackgroundTask, ShareStateUpdate, Subscriber, TaskResult, TaskSpec,
};
use broker_coordinator::group::event::Event;
use broker_coordinator::runtime::ShardTask;
use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::state::NO_OFFSET;
use broker_security::{Authorizer, Decision, Purpose};
use broker_security::{Operation, Resource};
use broker_transport::cpu::CpuTurns;
use controller::ApiError;
use node_common::task::spawn;
use protocol_codec::{StrBytes, Uuid};
use storage::catch_panic;
use tokio::time::timeout;

use broker_data_plane::share::context::ShareContext;
use broker_data_plane::share::persister;

/// How long members wait for a share coordinator before they get an assignment without its partitions.
const INITIALIZE_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs background tasks until the coordinator stops. Spawn it once.
pub(crate) async fn run(
    context: Arc<ShareContext>,
    authorizer: Arc<dyn Authorizer>,
    cpu: Arc<CpuTurns>,
) {
    loop {
        let tasks = context.groups.next_tasks().await;
        if tasks.is_empty() {
            return;
        }
        for scheduled in tasks {
            let context = context.clone();
            if let TaskSpec::ShareState(update) = scheduled.task.spec {
                let ShardTask { partition, shard, .. } = scheduled;
                let BackgroundTask { group_id, epoch, .. } = scheduled.task;
                spawn(async move {
                    let initialized = initialize_share_state(&context, &group_id, update).await;
                    let result = Some(TaskResult::Initialized(initialized));
                    let event = Event::TaskDone { group_id, epoch, result };
                    context.groups.notify(partition, shard, event);
                });
                continue;
            }
            // A task's cost is bounded by its group's size, and each group has at most one task.
            let authorizer = authorizer.clone();
            let cpu = cpu.clone();
            let subscriber = match &scheduled.task.spec {
                TaskSpec::Topics { expressions, .. } => {
                    expressions.first().map(|(_, subscriber)| subscriber.0.connection.clone())
                }
                _ => None,
            };
            spawn(async move {
                let turn = match subscriber {
                    Some(connection) => cpu.background_turn(&connection).await,
                    None => cpu.assignment_turn(scheduled.task.owner.clone()).await,
                };
                tokio::task::spawn_blocking(move || {
                    run_blocking(&context.groups, &*authorizer, scheduled);
                    drop(turn);
                });
            });
        }
    }
}

/// Initializes share partitions concurrently and returns those that succeeded. Members are waiting, so an unreachable
/// coordinator is retried later.
async fn initialize_share_state(
    context: &Arc<ShareContext>,
    group: &StrBytes,
    update: ShareStateUpdate,
) -> Vec<(Uuid, i32)> {
    let mut requests = tokio::task::JoinSet::new();
    let new = update.partitions.into_iter().map(|request| (request, false));
    let repairs = update.repairs.into_iter().map(|request| (request, true));
    for ((topic_id, partition, request), is_repair) in new.chain(repairs) {
        let context = Arc::clone(context);
        let key = ShareKey::new(group, topic_id, partition);
        requests.spawn(async move {
            let initializing = initialize_partition(&context, &key, &request, is_repair);
            let error = match timeout(INITIALIZE_TIMEOUT, initializing).await {
                Ok(Ok(())) => return Some((topic_id, partition)),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the request timed out".to_owned(),
            };
            tracing::warn!(share = %key, "Failed to initialize the share partition: {error}");
            None
        });
    }
    requests.join_all().await.into_iter().flatten().collect()
}

/// Sends `request`, unless it is a repair and the share partition still has its state.
async fn initialize_partition(
    context: &ShareContext,
    key: &ShareKey,
    request: &StateRequest,
    is_repair: bool,
) -> Result<(), ApiError> {
    if is_repair {
        // A group initializes its partitions with a positive state epoch.
        let summary = persister::summarize(context, key).await?;
        if summary.state_epoch > 0 || summary.start_offset != NO_OFFSET {
            return Ok(());
        }
        tracing::warn!(share = %key, "The state of a share partition was lost, so it restarts at the log start offset");
    }
    match persister::change(context, key, request).await {
        // The state is from before the loss, and has the progress of the group.
        Err(error) if persister::is_fenced_after_loss(context, &error) => Ok(()),
        result => result,
    }
}

fn run_blocking(
    groups: &GroupCoordinator,
    authorizer: &dyn Authorizer,
    scheduled: ShardTask<BackgroundTask>,
) {
    let ShardTask { partition, shard, task: BackgroundTask { group_id, epoch, spec, .. }, .. } =
        scheduled;
    let may_describe = |subscriber: &Subscriber, topic: &str| {
        let topic = Resource::Topic(topic);
        authorizer.authorize(&subscriber.0, Operation::Describe, topic, Purpose::Filter)
            == Decision::Allowed
    };
    let description = format!("the assignment of group {group_id}");
    let result = catch_panic(description, || spec.run(may_describe));
    groups.notify(partition, shard, Event::TaskDone { group_id, epoch, result });
}
