//! Runs the background tasks of the group coordinator: assignments, regex resolution and share state updates.

use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::group::event::Event;
use broker_coordinator::group::order::{Order, Question, Solution, Viewer};
use broker_coordinator::group::share::states::Errand;
use broker_coordinator::runtime::Ordered;
use broker_coordinator::share::key::ShareKey;
use broker_security::{Authorizer, Decision, Purpose};
use broker_security::{Operation, Resource};
use protocol_codec::{StrBytes, Uuid};
use storage::attempt;
use tokio::time::timeout;

use crate::share::context::ShareContext;
use crate::share::persister;

/// How long members wait for a share coordinator before they get an assignment without its partitions.
const PATIENCE: Duration = Duration::from_secs(3);

/// Runs background tasks until the coordinator stops. Spawn it once.
pub async fn run(context: Arc<ShareContext>, authorizer: Arc<dyn Authorizer>) {
    loop {
        let orders = context.groups.orders().await;
        if orders.is_empty() {
            return;
        }
        for ordered in orders {
            let context = context.clone();
            if let Question::Errand(errand) = ordered.order.question {
                let Ordered { partition, shard, .. } = ordered;
                let Order { group_id, epoch, .. } = ordered.order;
                tokio::spawn(async move {
                    let begun = tell_share_coordinators(&context, &group_id, errand).await;
                    let solution = Some(Solution::Begun(begun));
                    let solved = Event::Solved { group_id, epoch, solution };
                    context.groups.tell(partition, shard, solved);
                });
                continue;
            }
            // A task's cost is bounded by its group's size, and each group has at most one task.
            let authorizer = authorizer.clone();
            tokio::task::spawn_blocking(move || solve(&context.groups, &*authorizer, ordered));
        }
    }
}

/// Initializes share partitions concurrently and returns those that succeeded. Members are waiting, so an unreachable
/// coordinator is retried later.
async fn tell_share_coordinators(
    context: &Arc<ShareContext>,
    group: &StrBytes,
    errand: Errand,
) -> Vec<(Uuid, i32)> {
    let mut told = tokio::task::JoinSet::new();
    for (topic_id, partition, question) in errand.partitions {
        let (context, key) = (Arc::clone(context), ShareKey::new(group, topic_id, partition));
        told.spawn(async move {
            let done = timeout(PATIENCE, persister::change(&context, &key, &question)).await;
            let why = match done {
                Ok(Ok(())) => return Some((topic_id, partition)),
                Ok(Err(refusal)) => refusal.to_string(),
                Err(_) => "the request timed out".to_owned(),
            };
            tracing::warn!(share = %key, "Failed to initialize the share partition: {why}");
            None
        });
    }
    told.join_all().await.into_iter().flatten().collect()
}

fn solve(groups: &GroupCoordinator, authorizer: &dyn Authorizer, ordered: Ordered<Order>) {
    let Ordered { partition, shard, order: Order { group_id, epoch, question }, .. } = ordered;
    let sees = |viewer: &Viewer, topic: &str| {
        let topic = Resource::Topic(topic);
        authorizer.authorize(&viewer.0, Operation::Describe, topic, Purpose::Filter)
            == Decision::Allowed
    };
    let what = format!("the assignment of group {group_id}");
    let solution = attempt(what, || question.solve(sees));
    groups.tell(partition, shard, Event::Solved { group_id, epoch, solution });
}
