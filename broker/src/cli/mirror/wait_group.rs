//! `barnabas mirror wait --group`: waits until a group can move without losing or repeating a record.

use std::time::Duration;

use broker_admin::mirror;
use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::MirrorRequest;
use broker_client::json_api::mirror::groups::{GroupState, GroupStatus};
use node_common::shell;
use tokio::time::{Instant, sleep};

use super::REPORT_INTERVAL;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::style::print_done;

/// Each comparison opens connections to the source and lists its groups.
const COMPARE_INTERVAL: Duration = Duration::from_millis(500);

/// How long a group that never has members must not commit. Clients commit every 5 seconds by default.
const QUIET_PERIOD: Duration = Duration::from_secs(6);

pub(super) async fn wait(
    cluster: &Cluster,
    name: &str,
    group: &str,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let status = mirror::describe(cluster, name).await?;
    // The source of a finished mirror may never respond again.
    let is_permanent =
        status.is_finished() || status.topics.iter().any(|topic| topic.failure.is_some());
    let request = MirrorRequest::CompareGroup { mirror: name.to_owned(), group: group.to_owned() };
    let started_at = Instant::now();
    let mut reported_at = started_at;
    let mut position = None;
    let mut changed_at = started_at;
    loop {
        let sent_at = Instant::now();
        let compared: Option<GroupStatus> =
            cluster.retry(|| mirror::call(cluster, &request)).await?;
        // The members of a misspelled or hidden group would reset their offsets.
        let compared = compared.ok_or_else(|| {
            Failure::new(format!(
                "the source shows no offsets of group {group} for the mirrored topics; check the name, and that the \
                 mirror's user has Describe on the group"
            ))
        })?;
        if position.replace(compared.source_position) != Some(compared.source_position) {
            changed_at = Instant::now();
        }
        let Some(reason) =
            reason_to_wait(&compared, sent_at.saturating_duration_since(changed_at))?
        else {
            print_done(&format!("The offsets of group {group} are synced."));
            return Ok(());
        };
        if limit.is_some_and(|limit| started_at.elapsed() >= limit)
            || (is_permanent && compared.state == GroupState::Unknown)
        {
            return Err(Failure::new(reason));
        }
        if reported_at.elapsed() >= REPORT_INTERVAL {
            reported_at = Instant::now();
            print_stderr(&format!("Waiting, because {reason}."));
        }
        sleep(COMPARE_INTERVAL).await;
    }
}

/// Returns why a group cannot move yet, or an error if waiting does not help.
fn reason_to_wait(
    status: &GroupStatus,
    unchanged_for: Duration,
) -> Result<Option<String>, Failure> {
    let group = &status.group;
    match status.state {
        GroupState::Diverged => Err(Failure::new(status.reason.clone().unwrap_or_default())),
        GroupState::Moved => Err(Failure::new(format!(
            "the offsets of group {group} are not synced, because it has already used this cluster; if that was a \
             rehearsal, stop it and run `barnabas group delete {}` here",
            shell::operand(group)
        ))),
        _ if status.source.has_members => {
            Ok(Some(format!("group {group} still has members on the source; stop them")))
        }
        GroupState::Behind | GroupState::Unknown => {
            Ok(Some(status.reason.clone().unwrap_or_default()))
        }
        GroupState::Synced if status.is_standalone && unchanged_for < QUIET_PERIOD => {
            Ok(Some(format!(
                "group {group} commits without members, and has not been idle on the source for {} s",
                QUIET_PERIOD.as_secs()
            )))
        }
        GroupState::Synced => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_group_without_a_protocol_needs_a_quiet_period() {
        let can_move = |is_standalone, unchanged_for| {
            let status = GroupStatus { is_standalone, ..GroupStatus::default() };
            reason_to_wait(&status, unchanged_for) == Ok(None)
        };
        assert!(can_move(false, Duration::ZERO));
        assert!(!can_move(true, Duration::from_secs(5)));
        assert!(can_move(true, QUIET_PERIOD));
    }
}
