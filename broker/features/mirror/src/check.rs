//! The dry run before a migration. It changes neither cluster, so it never sends FindCoordinator, which can create the
//! source's offsets topic. A step that fails becomes a finding, and the other steps continue.

mod brokers;
mod clients;
mod defaults;
mod findings;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_client::access::allows;
use broker_client::cluster::Cluster;
use broker_client::configs::{self, ConfigTarget, Described};
use broker_client::json_api::mirror::Settings;
use broker_client::json_api::mirror::check::CheckReport;
use broker_client::json_api::mirror::check::FindingKind::{
    Config, Conflict, Feature, Permission, Source,
};
use broker_security::Operation::{AlterConfigs, Read, Write};
use controller::ApiError;
use controller::command::{MirrorChange, ValidateMirrors};
use controller::features::mirror::image::Mirror;
use node_common::sort::OrderBy as _;
use protocol_codec::ErrorCode;
use protocol_codec::messages::metadata::MetadataResponseTopic;
use protocol_codec::topic_partition::is_legal_topic_name;

pub(crate) use self::brokers::check_this_broker;
use self::findings::Findings;
use crate::context::{Context, message, source_error};
use crate::selection::Matcher;
use crate::{definition, delete_retention, topics};

/// The number of distinct reasons for which topics are listed. Many reasons contain the name of their topic.
const REASONS_MAX: usize = 20;

/// A name that only an ACL for all topics covers.
const PROBE_TOPIC: &str = "barnabas-mirror-check";

/// Reports the data volume and the problems of the mirror `name` with `settings`.
///
/// # Errors
/// The settings are invalid, or the source's topics cannot be listed.
pub(crate) async fn check(
    context: &Context,
    name: &str,
    settings: &Settings,
) -> Result<CheckReport, ApiError> {
    let topic_matcher = Matcher::of(&settings.topics)?;
    let group_matcher = Matcher::of(&settings.groups)?;
    let image = context.node.image();
    let config = Arc::clone(&*context.node.config());
    let base = Mirror { name: name.into(), ..Default::default() };
    let mut mirror = definition::apply(base, settings.clone(), &config)?;
    let cluster_id = image.mirrors.get(name).map(|mirror| &*mirror.source_cluster_id);
    let source = context.sources.connect(name, cluster_id).await?;
    mirror.source_cluster_id = source.id().unwrap_or_default().into();
    definition::check_source(&image, &mirror.source_cluster_id)?;

    let mut findings = Findings::default();
    let mut topics = source.topics_with_operations(None).await.map_err(source_error)?;
    if topics.iter().any(|topic| name_of(topic) == "__transaction_state") {
        let advice =
            "transactional IDs are not copied, so restart transactional producers at the cutover";
        findings.note(Feature, advice, "");
    }
    topics.retain(|topic| !topic.is_internal && topic_matcher.matches_topic(name_of(topic)));
    topics.order_by(|a, b| name_of(a).cmp(name_of(b)));
    if topics.is_empty() {
        let advice = "no topic is selected; check the patterns, which are regular expressions for the whole \
                      name, such as 'orders|payments' or 'test-.*'";
        findings.warning(Source, advice, "");
    }
    for topic in &topics {
        check_topic(topic, &mut findings);
    }
    let named = source.metadata(Some(&named_topics(settings))).await;
    for topic in &findings.or_incomplete("the visibility of topics", named).topics {
        check_visibility(topic, &mut findings);
    }
    let names: Vec<&str> = topics.iter().map(name_of).collect();
    let described = configs::describe(&source, ConfigTarget::Topic, &names, None).await;
    let described = findings.or_incomplete("the topic configs", described);
    let mut compacted = check_configs(&described, &mut findings);
    compacted.retain(|topic, _| image.topics.by_name(topic).is_none());
    if let Err(error) = validate(context, mirror, &source, &topics, &mut findings).await {
        let text = format!("cannot validate the topics: {error}; repeat the check");
        findings.unknown(Conflict, &text, "");
    }
    brokers::compare(context, name, &source, &mut findings).await;
    let groups =
        clients::check_groups(context, name, &source, &group_matcher, &names, &mut findings).await;
    clients::check_access(&source, &image, &config, settings.sync_acls, &mut findings).await;
    let volume = volume::measure(&source, &topics, settings.bytes_per_second, &mut findings).await;
    volume::check_tombstones(&volume, &compacted, &mut findings);
    Ok(CheckReport {
        source_cluster_id: source.id().unwrap_or_default(),
        brokers: source.brokers().len(),
        groups,
        findings: findings.finish(),
        ..volume
    })
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

fn check_topic(topic: &MetadataResponseTopic, findings: &mut Findings) {
    let name = name_of(topic);
    let may = |operation| allows(topic.topic_authorized_operations, operation);
    if may(Read).is_none() {
        let advice = "the source does not report permissions; verify Read on these topics";
        findings.unknown(Permission, advice, name);
    } else if may(Read) == Some(false) {
        let advice = "the mirror's user lacks a permission; grant Read on these topics";
        findings.blocker(Permission, advice, name);
    } else if [Write, AlterConfigs].map(may).contains(&Some(false)) {
        let advice = "to let a promotion fence the source, grant the mirror's user AlterConfigs and Write on these topics";
        findings.note(Permission, advice, name);
    }
    if topic.partitions.iter().any(|partition| partition.leader_id < 0) {
        let advice = "partitions have no leader; start the source's brokers that host these topics";
        findings.blocker(Source, advice, name);
    }
}

/// Plans the first sync of the mirror, and lets the controller decide it without applying it.
async fn validate(
    context: &Context,
    mirror: Mirror,
    source: &Cluster,
    listed: &[MetadataResponseTopic],
    findings: &mut Findings,
) -> Result<(), String> {
    let (planned, mut report) = topics::plan(context, &mirror, source).await.map_err(message)?;
    for (key, reason) in &report.skipped_configs {
        findings.warning(Config, &format!("the topic config {key} is not copied: {reason}"), "");
    }
    let expected = context.node.image().mirrors.get(&mirror.name).cloned();
    if expected.is_some() {
        let advice = "the mirror already exists; change its settings with barnabas mirror alter";
        findings.note(Conflict, advice, "");
    }
    let mut names = vec![String::new()];
    let mut changes = vec![MirrorChange::SetMirror { expected, mirror: Arc::new(mirror) }];
    for (name, change) in planned {
        if let MirrorChange::CreateTopic(new) = &change
            && let Ok(index) = listed.binary_search_by(|topic| name_of(topic).cmp(name.as_str()))
            && let Some(topic) = listed.get(index)
        {
            let factor = usize::from(new.replication_factor.unsigned_abs());
            if topic.partitions.iter().all(|it| it.replica_nodes.len() > factor) {
                let advice = format!(
                    "the copies get only {factor} replica(s), fewer than on the source; add brokers or \
                     raise --replicas for these topics"
                );
                findings.warning(Config, &advice, &name);
            }
        }
        names.push(name);
        changes.push(change);
    }
    // The limits apply to the sum of all topics, so one command has them all.
    let results = context.node.controller.submit(ValidateMirrors(changes)).await;
    for (name, result) in names.into_iter().zip(results.map_err(|error| error.to_string())?) {
        report.errors.extend(result.err().map(|error| (name, message(error))));
    }
    let mut reasons = BTreeSet::new();
    for (topic, reason) in &report.errors {
        if reasons.len() < REASONS_MAX {
            reasons.insert(reason);
        }
        let text = if reasons.contains(reason) {
            format!("{}; fix that, or exclude these topics", reason.trim_end_matches('.'))
        } else {
            "more topics cannot be mirrored; fix the listed problems, and repeat the check for these"
                .to_owned()
        };
        findings.blocker(Conflict, &text, topic);
    }
    Ok(())
}

/// Returns the topics to request by name. The source omits the topics that the user may not describe, but denies a request
/// that names one.
fn named_topics(settings: &Settings) -> Vec<&str> {
    let patterns = &settings.topics.include;
    let mut names: Vec<&str> = patterns.iter().map(String::as_str).collect();
    names.retain(|pattern| is_legal_topic_name(pattern));
    if patterns.is_empty() || names.len() < patterns.len() {
        names.push(PROBE_TOPIC);
    }
    names
}

fn check_visibility(topic: &MetadataResponseTopic, findings: &mut Findings) {
    let is_denied = topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
    match name_of(topic) {
        PROBE_TOPIC if is_denied => {
            let advice = "the mirror's user may not see all topics; verify that the list of topics is \
                          complete, or grant Describe on all topics";
            findings.unknown(Permission, advice, "");
        }
        name if is_denied => {
            let advice = "the mirror's user lacks a permission; grant Read and DescribeConfigs on these topics";
            findings.blocker(Permission, advice, name);
        }
        name if name != PROBE_TOPIC && topic.error_code != 0 => {
            findings.warning(Source, "the source has no such topic; check these names", name);
        }
        _ => {}
    }
}

/// Reports the tiered topics, and returns the `delete.retention.ms` of each compacted topic.
fn check_configs(described: &Described, findings: &mut Findings) -> BTreeMap<String, u64> {
    let mut compacted = BTreeMap::new();
    for (topic, result) in described {
        let value = |name: &str| configs::value(result.as_ref().ok()?, name);
        if value("remote.storage.enable") == Some("true") {
            let text = "the size and the duration exclude the remote data of these tiered topics";
            findings.warning(Feature, text, topic);
        }
        if value("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
            && let Some(Ok(ms)) = value(delete_retention::KEY).map(str::parse::<u64>)
        {
            compacted.insert(topic.clone(), ms);
        }
    }
    compacted
}

#[cfg(test)]
mod tests {
    use protocol_codec::messages::metadata;

    use super::*;

    const READ_BIT: i32 = 1 << 3;
    const FENCE_BITS: i32 = (1 << 4) | (1 << 11);

    #[test]
    fn reports_a_missing_read_permission_and_an_offline_partition() {
        for (operations, leader_id, expected) in [
            (READ_BIT | FENCE_BITS, 1, None),
            (READ_BIT, 1, Some(Permission)),
            (FENCE_BITS, 1, Some(Permission)),
            (READ_BIT | FENCE_BITS, -1, Some(Source)),
        ] {
            let topic = MetadataResponseTopic {
                name: Some("orders".into()),
                topic_authorized_operations: operations,
                partitions: vec![metadata::MetadataResponsePartition {
                    leader_id,
                    ..Default::default()
                }],
                ..Default::default()
            };
            let mut findings = Findings::default();
            check_topic(&topic, &mut findings);
            assert_eq!(findings.finish().pop().map(|finding| finding.kind), expected);
        }
    }
}
