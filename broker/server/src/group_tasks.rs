//! Runs the background tasks of the group coordinator: assignments, regex resolution and share state updates.

use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::group::background_task::{
    BackgroundTask, Subscriber, TaskResult, TaskSpec,
};
use broker_coordinator::group::event::Event;
use broker_coordinator::group::share::states::ShareStateUpdate;
use broker_coordinator::runtime::ShardTask;
use broker_coordinator::share::key::ShareKey;
use broker_security::{Authorizer, Decision, Purpose};
use broker_security::{Operation, Resource};
use broker_transport::cpu::CpuTurns;
use node_common::task::spawn;
use protocol_codec::{StrBytes, Uuid};
use storage::catch_panic;
use tokio::time::timeout;

use crate::share::context::ShareContext;
use crate::share::persister;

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
            let (authorizer, cpu) = (authorizer.clone(), cpu.clone());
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
    for (topic_id, partition, request) in update.partitions {
        let (context, key) = (Arc::clone(context), ShareKey::new(group, topic_id, partition));
        requests.spawn(async move {
            let done =
                timeout(INITIALIZE_TIMEOUT, persister::change(&context, &key, &request)).await;
            let error = match done {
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
