//! DescribeLagCauses: returns the last findings of the lag monitor, for the groups and topics that the client may describe.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use broker_coordinator::lag::{Cause, Finding, Guard, Step};
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::StrBytes;
use protocol_codec::messages::describe_lag_causes::{
    CausePartition, LagCause, NextStep, Request, Response,
};

use broker_data_plane::broker::Broker;

/// The number of entries for one cause in a named group. The last entry also lists the remaining partitions.
const ENTRIES_PER_CAUSE_MAX: usize = 3;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let may_describe =
        |resource: Resource<'_>| broker.is_visible(context, Operation::Describe, resource);
    let is_summary = request.group_ids.is_none();
    let named = request.group_ids.map(BTreeSet::from_iter);
    let mut causes = Vec::new();
    for (group, findings) in broker.lag().causes.load_full().iter() {
        let is_wanted = |it: &&Finding| it.diagnosis.is_problem || !request.problems_only;
        let mut wanted = findings.iter().filter(is_wanted).peekable();
        if named.as_ref().is_some_and(|named| !named.contains(group))
            || wanted.peek().is_none()
            || !may_describe(Resource::Group(group))
        {
            continue;
        }
        let visible: Vec<&Finding> =
            wanted.filter(|it| may_describe(Resource::Topic(&it.partition.0))).collect();
        for mut rest in visible.chunk_by(|a, b| a.diagnosis.rank() == b.diagnosis.rank()) {
            for shown in 1..=ENTRIES_PER_CAUSE_MAX {
                let Some(first) = rest.first() else { break };
                let is_last = is_summary
                    || shown == ENTRIES_PER_CAUSE_MAX
                    || matches!(
                        first.diagnosis.cause,
                        Cause::Stopped | Cause::Inactive | Cause::Rebalancing
                    );
                let covered;
                (covered, rest) = rest.split_at(if is_last { rest.len() } else { 1 });
                let listed = covered.iter().take(if is_summary { 1 } else { usize::MAX });
                causes.push(LagCause {
                    partition_count: i32::try_from(covered.len()).unwrap_or(i32::MAX),
                    partitions: listed.map(|finding| partition(finding)).collect(),
                    ..explain(group, first, &may_describe)
                });
            }
        }
    }
    let complete_until_ms = broker.lag().complete_until_ms.load(Ordering::Relaxed);
    let is_incomplete = broker.clock().monotonic_ms() >= complete_until_ms;
    Response { is_incomplete, causes, ..Default::default() }
}

fn partition(finding: &Finding) -> CausePartition {
    CausePartition { topic: finding.partition.0.clone(), partition: finding.partition.1 }
}

/// Returns an entry without its partitions.
fn explain(
    group: &StrBytes,
    finding: &Finding,
    may_describe: &dyn Fn(Resource<'_>) -> bool,
) -> LagCause {
    let diagnosis = &finding.diagnosis;
    let restricted = diagnosis.restricted.as_ref().filter(|part| match &part.guard {
        Guard::Cluster => may_describe(Resource::Cluster),
        Guard::TransactionalId(id) => may_describe(Resource::TransactionalId(id)),
    });
    let message = diagnosis.message.clone() + restricted.map_or("", |part| &part.message);
    let steps = diagnosis.steps.iter().chain(restricted.map(|part| &part.step));
    let step = |(purpose, command): &Step| NextStep {
        purpose: StrBytes::from_static(purpose),
        command: command.as_str().into(),
    };
    LagCause {
        group_id: group.clone(),
        cause: StrBytes::from_static(diagnosis.cause.name()),
        is_problem: diagnosis.is_problem,
        idle_ms: diagnosis.idle_ms.unwrap_or(-1),
        message: message.into(),
        steps: steps.map(step).collect(),
        ..Default::default()
    }
}
