//! Turns a command into proposed log entries.
//!
//! A client request becomes one entry, so it is atomic. A broker event can change tens of thousands of partitions, each
//! independently. Those records are split into several entries, so that no entry is large enough to delay heartbeats
//! between the controllers. If leadership is lost in between, the sender retries and the rest is applied.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::node::{Proposal, RaftNode};
use crate::command::{AnyCommand, AnyOutcome, Throttled};
use crate::encoding;
use crate::error::ControllerError;
use crate::features;
use crate::image::record::MetadataRecord;
use crate::image::{LogPosition, MetadataImage, apply};
use crate::publisher::{Reply, panic_message};
use crate::state::{CommandDecision, DecisionContext};

/// The maximum number of records per entry of a non-atomic command. A partition change takes about 100 bytes.
pub(super) const RECORDS_PER_ENTRY_MAX: usize = 5000;

/// The maximum record bytes of a client request. The entry must reach the followers before their election timeout
/// expires. Kafka's limit is half as high, but its records do not contain the names of their fields.
pub(super) const REQUESTED_BYTES_MAX: usize = 16 << 20;

impl RaftNode {
    pub(super) fn propose(&mut self, now_ms: i64, seed: u128, command: &AnyCommand, reply: Reply) {
        let node_id = self.local_voter().node_id;
        let Some(speculative) = &self.speculative else {
            return reply(Err(ControllerError::NotController { leader: self.leader() }));
        };
        let burst_s = self.rules.mutation_burst_seconds();
        let (command, charged) = match command {
            AnyCommand::Charged(charged) => (&charged.command, Some(charged)),
            own => (own, None),
        };
        let (budget, scope) = match charged.and_then(|charged| charged.client.as_ref()) {
            Some(client) => {
                self.buckets.budget(&speculative.client_quotas, client, burst_s, now_ms)
            }
            None => Default::default(),
        };
        match command {
            AnyCommand::ReportLogs(request) => self.log_reports.record(speculative, request),
            AnyCommand::BrokerHeartbeat(it) => self.log_reports.disks.record(speculative, it),
            _ => {}
        }
        let log_reports = &self.log_reports;
        let context = DecisionContext {
            rules: &*self.rules,
            features: features::ALL,
            now_ms,
            seed,
            node_id,
            budget,
            log_reports,
        };
        let CommandDecision { records, outcome, budget } =
            match try_decide(speculative, command, &context) {
                Ok(decision) => decision,
                Err(error) => return reply(Err(error)),
            };
        self.buckets.store_remaining(scope, &budget, burst_s, now_ms);
        let throttle_ms = budget.throttle_ms;
        let outcome = match charged {
            Some(_) => AnyOutcome::Charged(Box::new(Throttled { outcome, throttle_ms })),
            None => outcome,
        };
        if let Err(error) = self.propose_records(command, &records) {
            return reply(Err(error));
        }
        if let (AnyCommand::ReportLogs(_), Some(image)) = (command, &self.speculative) {
            self.log_reports.prune(image);
        }
        // Even an outcome without records depends on all earlier proposals, so it waits until they are committed.
        let at =
            self.speculative.as_ref().map_or_else(LogPosition::default, |image| image.last_applied);
        let new = (!records.is_empty()).then_some(at.index);
        let propagate_index =
            command.flags().changes_access.then(|| self.access_propagation.track(new));
        let proposal = Proposal { at, outcome, reply, propagate_index };
        match command {
            AnyCommand::Barrier(_) => self.confirm_leadership(proposal),
            _ => self.proposals.push_back(proposal),
        }
    }

    /// Proposes the records of a command in one or more entries, if they are within its limits.
    fn propose_records(
        &mut self,
        command: &AnyCommand,
        records: &[MetadataRecord],
    ) -> Result<(), ControllerError> {
        let flags = command.flags();
        let records_per_entry = if flags.is_atomic { usize::MAX } else { RECORDS_PER_ENTRY_MAX };
        let entries: Vec<(&[MetadataRecord], Vec<u8>)> = records
            .chunks(records_per_entry)
            .map(|entry| (entry, encoding::encode_entry(entry)))
            .collect();
        let bytes = entries.iter().map(|(_, data)| data.len()).sum();
        if bytes > REQUESTED_BYTES_MAX && flags.is_size_limited {
            return Err(ControllerError::TooLarge { bytes, max: REQUESTED_BYTES_MAX });
        }
        let may_use_reserve = command.may_use_reserve(&*self.rules);
        if bytes > 0 && !self.raw.mut_store().store.has_space(bytes, may_use_reserve) {
            return Err(if self.resign_on_full_disk() {
                ControllerError::NotController { leader: None }
            } else {
                ControllerError::NoSpace
            });
        }
        for (records, data) in entries {
            self.propose_entry(records, data).inspect_err(|error| {
                if let ControllerError::Internal(error) = error {
                    tracing::error!(%error, ?command, "Failed to propose the records of a controller command");
                }
            })?;
        }
        Ok(())
    }

    pub(super) fn propose_entry(
        &mut self,
        records: &[MetadataRecord],
        data: Vec<u8>,
    ) -> Result<(), ControllerError> {
        let Some(speculative) = &self.speculative else {
            return Err(ControllerError::NotController { leader: self.leader() });
        };
        let at = LogPosition {
            index: self.raw.raft.raft_log.last_index() + 1,
            term: self.raw.raft.term,
        };
        let next = apply(speculative, at, records)
            .map_err(|error| ControllerError::Internal(error.to_string()))?;
        self.raw.propose(Vec::new(), data).map_err(|error| match error {
            // A leadership transfer is in progress, or too many entries are uncommitted.
            raft::Error::ProposalDropped => ControllerError::NotController { leader: None },
            error => ControllerError::Internal(error.to_string()),
        })?;
        // A leader that has just stepped down appends nothing, and fails its proposals in the next round.
        debug_assert!(
            self.raw.raft.state != raft::StateRole::Leader
                || self.raw.raft.raft_log.last_index() == at.index,
            "the entry must be appended at {at:?}, where the speculative image has applied it"
        );
        self.speculative = Some(next);
        Ok(())
    }
}

/// Turns a panic in a decision into an error. Nothing has changed yet, so the controller can continue; if it
/// stopped, the sender would retry on the next controller and stop that one too.
fn try_decide(
    image: &MetadataImage,
    command: &AnyCommand,
    context: &DecisionContext<'_>,
) -> Result<CommandDecision<AnyOutcome>, ControllerError> {
    let decision =
        catch_unwind(AssertUnwindSafe(|| command.decide(image, context))).map_err(|panic| {
            let reason = panic_message(&*panic);
            tracing::error!(reason, ?command, "A controller command panicked");
            ControllerError::Internal(reason.to_owned())
        })?;
    decision.ok_or_else(|| ControllerError::Internal(format!("{command:?} has no decision")))
}
