//! Checks that mirrors make progress, and that no client was left behind on their sources.

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::json_api::mirror::{MirrorStatus, TopicState};
use node_common::shell;

use super::finding::{Check, Finding, Level, Report};
use crate::mirror::{self, IDLE_DEFAULT_MS, Readiness, Summary};
use node_common::names::abbreviate;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let mirrors = match mirror::list(cluster).await {
        // Apache Kafka has no mirrors.
        Err(ClusterError::Unsupported { .. }) => Vec::new(),
        other => other?,
    };
    let mut findings = Vec::new();
    for status in &mirrors {
        let Summary { mirror, problems, mut notes, .. } = Summary::of(status);
        notes.extend(remaining_clients(status));
        for (level, messages) in [(Level::Problem, problems), (Level::Advice, notes)] {
            findings.extend(messages.iter().map(|message| Finding {
                level,
                check: Check::Mirror,
                message: format!("mirror {mirror}: {message}"),
            }));
        }
    }
    Ok(findings.into())
}

/// Names the clients that use the source of a migration, which begins when a topic is promoted. A standby has none.
fn remaining_clients(status: &MirrorStatus) -> Vec<String> {
    if status.topics.iter().all(|topic| topic.state != TopicState::Writable) {
        return Vec::new();
    }
    let Readiness { topics, groups, .. } = Readiness::of(status, IDLE_DEFAULT_MS, &|_| true);
    let topics = topics.into_iter().filter(|it| it.location.is_on_source()).map(|it| it.topic);
    let groups = groups.into_iter().filter(|it| it.location.is_on_source());
    let missing = status.sync.as_ref().and_then(|sync| sync.writes.missing_topics.clone());
    let recently = format!("on the source in the last {} minutes", IDLE_DEFAULT_MS / 60_000);
    let remaining: [(String, Vec<String>); 3] = [
        (format!("topic(s) had producers {recently}"), topics.collect()),
        (format!("group(s) ran {recently}"), groups.map(|it| it.status.group).collect()),
        (
            "selected topic(s) of the source are not mirrored".to_owned(),
            missing.unwrap_or_default(),
        ),
    ];
    let message = |(subject, names): &(String, Vec<String>)| {
        format!(
            "{} {subject}: {}; run barnabas mirror readiness {}",
            names.len(),
            abbreviate(names),
            shell::operand(&status.mirror)
        )
    };
    remaining.iter().filter(|(_, names)| !names.is_empty()).map(message).collect()
}
