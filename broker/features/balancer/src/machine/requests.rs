//! Handles the requests of operators.

use std::collections::BTreeSet;

use broker_client::json_api::balancer::{Assignment, BalancerRequest, PartitionName};
use controller::ApiError;
use controller::command::{BalancerChange, MoveChange};
use controller::features::balancer::image::{
    BrokerMark, DrainOptions, MoveReason, PartitionId, QueuedMove,
};
use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use super::Balancer;
use super::collector::REPORT_TIMEOUT_MS;

/// The interval between two previews is 1 ms for this many partitions, which is 4 s for 100,000. Previews need only
/// Describe permission, and a series of them must not keep the usage reports and other requests waiting.
const PREVIEW_PARTITIONS_PER_MS: usize = 25;

/// Identifies the state that a request waits for. The sender repeats the request with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ticket {
    /// A metadata index for a status request, and a round of usage reports for a preview.
    awaited: u64,
    issued_wall_ms: i64,
}

/// The result of a request.
#[derive(Debug)]
pub(crate) enum Handled {
    Pending(Ticket),
    /// The JSON response, which is valid once the changes are committed.
    Done(String, Vec<BalancerChange>),
}

fn done(response: &impl Serialize, changes: Vec<BalancerChange>) -> Result<Handled, ApiError> {
    let failed =
        |error: serde_json::Error| ApiError::new(ErrorCode::UnknownServerError, error.to_string());
    Ok(Handled::Done(serde_json::to_string(response).map_err(failed)?, changes))
}

pub(super) fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
}

impl Balancer {
    /// Handles a request. `ticket` is that of the previous attempt, if it was pending.
    pub(crate) fn handle(
        &mut self,
        request: &BalancerRequest,
        ticket: Option<Ticket>,
    ) -> Result<Handled, ApiError> {
        let issued_wall_ms = self.now.wall_ms;
        match request {
            BalancerRequest::Status => {
                let awaited = self.history.image.last_applied.index;
                let ticket = ticket.unwrap_or(Ticket { awaited, issued_wall_ms });
                let is_ready = self.moves_index >= Some(ticket.awaited) || self.has_expired(ticket);
                if is_ready {
                    done(&self.status(), Vec::new())
                } else {
                    Ok(Handled::Pending(ticket))
                }
            }
            BalancerRequest::Preview(request) => {
                let ticket = ticket.unwrap_or_else(|| Ticket {
                    awaited: self.collector.request_now(true, self.now.ms),
                    issued_wall_ms,
                });
                let has_reported = |(id, _)| {
                    self.collector.report(id).is_some_and(|report| report.round >= ticket.awaited)
                };
                let is_ready = self.history.online().all(has_reported) || self.has_expired(ticket);
                if is_ready && self.now.ms >= self.next_preview_ms {
                    let ms =
                        self.history.image.topics.partition_count() / PREVIEW_PARTITIONS_PER_MS;
                    self.next_preview_ms = self.now.ms + i64::try_from(ms).unwrap_or(0);
                    done(&self.preview(request)?, Vec::new())
                } else {
                    Ok(Handled::Pending(ticket))
                }
            }
            BalancerRequest::Submit { moves, is_manual } => {
                done(&(), self.submit(moves, *is_manual)?)
            }
            BalancerRequest::StartDrain { broker, options } => {
                done(&(), vec![self.start_drain(BrokerId(*broker), *options)?])
            }
            BalancerRequest::CancelDrain { broker } => {
                // The next round removes the drain's moves, and healing later refills the broker.
                let broker_id = BrokerId(*broker);
                let mark = Some(BrokerMark::New);
                let drain = self.history.image.brokers.drain(broker_id);
                let changes = drain.map(|_| BalancerChange::Mark { broker_id, mark });
                done(&drain.is_some(), Vec::from_iter(changes))
            }
            BalancerRequest::Cancel { partitions } => {
                let changes = self.cancel(partitions.as_deref())?;
                done(&changes.len(), changes)
            }
            &BalancerRequest::SetMaintenance { broker, is_enabled } => done(
                &(),
                vec![BalancerChange::Maintenance { broker_id: BrokerId(broker), is_enabled }],
            ),
            BalancerRequest::SetPaused(is_paused) => {
                done(&(), vec![BalancerChange::Pause(*is_paused)])
            }
        }
    }

    fn has_expired(&self, ticket: Ticket) -> bool {
        self.now.wall_ms.abs_diff(ticket.issued_wall_ms) >= REPORT_TIMEOUT_MS.unsigned_abs()
    }

    pub(super) fn resolve(&self, topic: &str, partition: i32) -> Result<PartitionId, ApiError> {
        let found = self
            .history
            .image
            .topics
            .by_name(topic)
            .filter(|found| found.partition(partition).is_some());
        found.map(|found| (found.id, partition)).ok_or_else(|| {
            let message = format!("partition {topic}-{partition} does not exist");
            ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
        })
    }

    /// Validates explicit targets, and returns them by partition ID.
    pub(super) fn check_assignments(
        &self,
        assignments: &[Assignment],
    ) -> Result<Vec<(PartitionId, Vec<BrokerId>)>, ApiError> {
        let image = &self.history.image;
        let mut seen = BTreeSet::new();
        let check = |Assignment { topic, partition, replicas }: &Assignment| {
            let id = self.resolve(topic, *partition)?;
            let target: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
            if !seen.insert(id) {
                return Err(invalid(format!(
                    "partition {topic}-{partition} is listed more than once"
                )));
            }
            if target.is_empty() || BTreeSet::from_iter(&target).len() < target.len() {
                return Err(invalid(format!(
                    "the replicas of {topic}-{partition} must be one or more distinct brokers, but are {replicas:?}"
                )));
            }
            let state = image.topics.by_id(&id.0).and_then(|topic| topic.partition(id.1));
            let mut added = target
                .iter()
                .filter(|broker| state.is_none_or(|state| !state.has_replica(**broker)));
            added.try_for_each(|broker| self.check_destination(*broker))?;
            Ok((id, target))
        };
        assignments.iter().map(check).collect()
    }

    /// Checks that an operator may choose this broker for a new replica.
    pub(super) fn check_destination(&self, id: BrokerId) -> Result<(), ApiError> {
        let brokers = &self.history.image.brokers;
        if !brokers.is_active(id) {
            Err(invalid(format!(
                "broker {id} does not exist or is offline; run barnabas cluster status to list the brokers"
            )))
        } else if brokers.drain(id).is_some() {
            Err(invalid(format!(
                "broker {id} is draining; run barnabas cluster drain {id} --cancel to use it again"
            )))
        } else {
            Ok(())
        }
    }

    fn submit(
        &self,
        moves: &[Assignment],
        is_manual: Option<bool>,
    ) -> Result<Vec<BalancerChange>, ApiError> {
        let targets = self.check_assignments(moves)?;
        let is_external = |id: &PartitionId| {
            self.history.reassigning.contains(id)
                && !self.history.image.balancer.moves.contains_key(id)
        };
        if let Some((Assignment { topic, partition, .. }, _)) =
            moves.iter().zip(&targets).find(|(_, (id, _))| is_external(id))
        {
            let message = format!(
                "another tool has started to reassign {topic}-{partition}, so no moves were queued; create the plan again"
            );
            return Err(ApiError::new(ErrorCode::ReassignmentInProgress, message));
        }
        let topics: BTreeSet<_> = targets.iter().map(|((topic_id, _), _)| *topic_id).collect();
        let marks = topics.into_iter().filter_map(|topic_id| {
            Some(BalancerChange::SetManual { topic_id, is_manual: is_manual? })
        });
        let moves = targets.into_iter().map(|(id, target)| {
            let queued = QueuedMove { target, reason: MoveReason::Requested };
            BalancerChange::Move(id, MoveChange::Queue { queued, expected: None })
        });
        Ok(marks.chain(moves).collect())
    }

    fn start_drain(
        &self,
        broker_id: BrokerId,
        options: DrainOptions,
    ) -> Result<BalancerChange, ApiError> {
        let brokers = &self.history.image.brokers;
        if !self.history.brokers.contains_key(&broker_id) {
            let message = format!(
                "broker {broker_id} does not exist; run barnabas cluster status to list the brokers"
            );
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
        }
        if !self.history.online().any(|(id, _)| id != broker_id && brokers.drain(id).is_none()) {
            return Err(invalid(format!(
                "no other broker is running and can take the replicas of broker {broker_id}; start or add a broker, or \
                 cancel another drain"
            )));
        }
        Ok(BalancerChange::Mark { broker_id, mark: Some(BrokerMark::Draining(options)) })
    }

    /// Cancels moves, except those off draining and lost brokers, which the next round would plan again.
    fn cancel(
        &mut self,
        partitions: Option<&[PartitionName]>,
    ) -> Result<Vec<BalancerChange>, ApiError> {
        let queue = &self.history.image.balancer.moves;
        let mut ids: BTreeSet<PartitionId> =
            queue.keys().chain(&self.history.reassigning).copied().collect();
        if let Some(partitions) = partitions {
            let chosen = partitions.iter().map(|name| self.resolve(&name.topic, name.partition));
            let chosen = chosen.collect::<Result<BTreeSet<_>, _>>()?;
            ids.retain(|id| chosen.contains(id));
        }
        ids.retain(|id| queue.get(id).is_none_or(|queued| queued.reason >= MoveReason::Requested));
        self.moved_ms.extend(ids.iter().map(|id| (*id, self.now.ms)));
        Ok(ids.into_iter().map(|id| BalancerChange::Move(id, MoveChange::Cancel)).collect())
    }
}
