//! Reports the causes of consumer lag, and share groups with an unusable DLQ.

use broker_client::cluster::{Cluster, ClusterError};
use node_common::sort::OrderBy as _;
use node_common::{shell, units};

use super::finding::{Check, Finding, Level, Report};
use crate::configs::{self, ConfigTarget};
use crate::dead_letters;
use crate::groups::{self, GroupCauses, LagCause};

/// The number of inactive groups that are named.
const NAMED_MAX: usize = 3;

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let all = groups::list(cluster).await?;
    let (causes, errors) = groups::causes(cluster, false).await;
    let mut report = Report::from(evaluate(&causes));
    match errors.first_key_value() {
        Some((_, ClusterError::Unsupported { .. })) if all.is_empty() => {}
        Some((_, ClusterError::Unsupported { .. })) => {
            report.skip(Check::Groups, "only Barnabas brokers report the causes of consumer lag");
        }
        Some((id, error)) => {
            report.skip(Check::Groups, format!("cannot check the groups of broker {id}: {error}"));
        }
        None => {}
    }
    for entry in all.iter().filter(|entry| entry.protocol == "share") {
        report.findings.extend(check_dlq(cluster, &entry.group).await);
    }
    Ok(report)
}

/// Reports a share group whose DLQ topic cannot accept records.
async fn check_dlq(cluster: &Cluster, group: &str) -> Option<Finding> {
    let resource = ConfigTarget::Group(group.to_owned());
    let topic = configs::value(cluster, &resource, "errors.deadletterqueue.topic.name").await;
    let topic = topic.filter(|topic| !topic.is_empty())?;
    let reason = dead_letters::check_dlq_topic(cluster, &topic).await.ok()??;
    Some(Finding::application(
        Check::Groups,
        format!("topic {topic} cannot receive the DLQ records of group {group}: {reason}"),
    ))
}

/// Returns a finding for each known cause of each group, and a single one for all inactive groups.
fn evaluate(groups: &GroupCauses) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut inactive = Vec::new();
    for (group, causes) in groups {
        for cause in causes {
            match &*cause.cause {
                // Neither needs any action. The transactions of a healthy producer can stay open for minutes.
                "unknown" | "blocked" if !cause.is_problem => {}
                "inactive" => inactive.push((cause.idle_ms, group.as_str())),
                _ => findings.push(finding(group, cause)),
            }
        }
    }
    inactive.order_by_key(|(idle_ms, _)| idle_ms.unwrap_or(i64::MAX));
    findings.extend(summarize_inactive(&inactive));
    findings
}

fn finding(group: &str, cause: &LagCause) -> Finding {
    let mut message = cause.summary(group);
    for step in &cause.steps {
        message.extend(["; ", &step.purpose, ", run ", &step.command]);
    }
    let level = if cause.is_problem { Level::Application } else { Level::Advice };
    Finding { level, check: Check::Lag, message }
}

/// Summarizes inactive groups, which are ordered by their idle time.
fn summarize_inactive(groups: &[(Option<i64>, &str)]) -> Option<Finding> {
    let (_, latest) = groups.first()?;
    let name = |(idle_ms, group): &(Option<i64>, &str)| match idle_ms {
        Some(ms) => format!("{} (for {})", shell::quote(group), units::age(*ms)),
        None => shell::quote(group),
    };
    let named: Vec<String> = groups.iter().take(NAMED_MAX).map(name).collect();
    let subject = match groups.len() {
        1 => "1 group with lag is inactive:".to_owned(),
        count if count <= NAMED_MAX => format!("{count} groups with lag are inactive:"),
        count => format!("{count} groups with lag are inactive, most recently"),
    };
    let message = format!(
        "{subject} {}; if an application should be running, see barnabas group describe {}",
        named.join(", "),
        shell::operand(latest)
    );
    Some(Finding::advice(Check::Lag, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inactive_groups_are_one_finding_and_unknown_causes_are_none() {
        let group = |name: String, cause: &str, idle_ms| {
            let cause = LagCause {
                cause: cause.to_owned(),
                is_problem: false,
                partition: "t-0".to_owned(),
                partitions: 1,
                message: String::new(),
                steps: Vec::new(),
                idle_ms,
            };
            (name, vec![cause])
        };
        let idle = (0..300).map(|n| group(format!("g{n}"), "inactive", Some((300 - n) * 60_000)));
        let groups = idle.chain([group("rare".to_owned(), "unknown", None)]).collect();
        let message = "300 groups with lag are inactive, most recently g299 (for 60 s), g298 (for 2 min), \
                       g297 (for 3 min); if an application should be running, see barnabas group describe g299";
        assert_eq!(evaluate(&groups), [Finding::advice(Check::Lag, message)]);
    }
}
