//! Reports partitions whose records keep failing to the group coordinator, which assigns them to more members.
//!
//! A late or repeated report only shares a partition for longer.

use std::sync::Arc;
use std::time::Duration;

use broker_replication::inter_broker::send_to_leader;
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::messages::share_group_heartbeat::{BarnabasPartition, Request, Response};
use protocol_codec::{ErrorCode, StrBytes};

use super::context::ShareContext;
use super::leader::ShareLeader;
use super::persister::is_transient;

/// The longest time by which a report delays a fetch.
const TIMEOUT: Duration = Duration::from_secs(1);

const VERSION: i16 = 1;

/// Reports partitions of one group, and stores the number of their members unless the coordinator is unavailable.
pub(crate) async fn report(context: &ShareContext, group: &StrBytes, leaders: &[Arc<ShareLeader>]) {
    let failing = leaders.iter().map(|leader| BarnabasPartition {
        topic_id: leader.key.topic_id,
        partition: leader.key.partition,
    });
    let barnabas_failing = failing.collect();
    let request = Request { group_id: group.clone(), barnabas_failing, ..Request::default() };
    let Ok(Some(response)) = tokio::time::timeout(TIMEOUT, send(context, &request)).await else {
        return;
    };
    if ErrorCode::from_code(response.error_code).is_some_and(is_transient) {
        return;
    }
    // An older coordinator rejects the missing member ID. Without a count, the records wait for nobody.
    let mut counts = response.barnabas_members.into_iter();
    for leader in leaders {
        leader.handover.lock().members = usize::try_from(counts.next().unwrap_or(0)).ok();
    }
}

async fn send(context: &ShareContext, request: &Request) -> Option<Response> {
    let index = context.groups.partition_for(&request.group_id);
    let leader = context.node.image().topics.by_name(OFFSETS_TOPIC)?.partition(index)?.leader?;
    if leader == context.node.node_id {
        return Some(context.groups.shares_failing(request).await);
    }
    let partitions = [(OFFSETS_TOPIC.into(), index)];
    send_to_leader(&context.node, leader, &partitions, VERSION, request).await.ok()
}
