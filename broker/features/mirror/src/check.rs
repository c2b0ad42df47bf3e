//! The dry run before a migration. It changes neither cluster, so it never sends FindCoordinator, which can create the
//! source's offsets topic. A step that fails becomes a finding, and the other steps continue.

mod clients;
mod findings;
mod volume;

use std::sync::Arc;

use broker_client::cluster::{self, Cluster, ClusterError, SendTo};
use broker_client::json_api::mirror::Settings;
use broker_client::json_api::mirror::check::CheckReport;
use broker_client::json_api::mirror::check::FindingKind::{
    Config, Conflict, Feature, Permission, Source,
};
use broker_config::BrokerConfig;
use controller::config_rules::ConfigMap;
use controller::features::mirror::image::Mirror;
use controller::{ApiError, MetadataImage};
use node_common::sort::OrderBy as _;
use protocol_codec::ErrorCode;
use protocol_codec::messages::metadata::{self, MetadataResponseTopic};
use protocol_codec::topic_partition::is_legal_topic_name;

use self::findings::Findings;
use crate::context::{Context, source_error};
use crate::selection::Matcher;
use crate::{configs, definition};

/// The bit of the Read operation in `topic_authorized_operations` (KIP-430).
const READ_BIT: i32 = 1 << 3;

/// The value of that field if the source does not report it.
const OPERATIONS_UNKNOWN: i32 = i32::MIN;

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
    let topic_matcher = Matcher::new(&settings.topics.include, &settings.topics.exclude)?;
    let group_matcher = Matcher::new(&settings.groups.include, &settings.groups.exclude)?;
    let (image, config) = (context.node.image(), Arc::clone(&*context.node.config()));
    let base = Mirror { name: name.into(), ..Default::default() };
    let overrides = definition::apply(base, settings.clone(), &config)?.config_overrides;
    let cluster_id = image.mirrors.get(name).map(|mirror| &*mirror.source_cluster_id);
    let source = context.sources.open(name, cluster_id).cluster().await;
    let source = source.map_err(|error| ApiError::invalid(error.to_string()))?;
    definition::check_source(&image, &source.id().unwrap_or_default())?;

    let mut findings = Findings::default();
    let mut topics = list_topics(&source).await.map_err(source_error)?;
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
    let brokers = image.brokers.iter().filter(|it| image.brokers.accepts_replicas(it.id)).count();
    if let Some(factor) = settings.replication_factor
        && usize::from(factor.unsigned_abs()) > brokers
    {
        let advice = format!(
            "the replication factor is {factor}, but only {brokers} broker(s) of this cluster accept replicas; \
             lower --replicas, or add brokers"
        );
        findings.blocker(Config, &advice, "");
    }
    for topic in &topics {
        check_topic(&image, name, topic, &mut findings);
    }
    let result = check_hidden_topics(&source, settings, &mut findings).await;
    findings.or_incomplete("the visibility of topics", result);
    let result = check_configs(&source, &topics, &overrides, &config, &mut findings).await;
    findings.or_incomplete("the topic configs", result);
    let groups = clients::check_groups(&source, &group_matcher, &mut findings).await;
    clients::check_access(&source, &image, &config, settings.sync_acls, &mut findings).await;
    let volume = volume::measure(&source, &topics, settings.bytes_per_second, &mut findings).await;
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

async fn list_topics(source: &Cluster) -> Result<Vec<MetadataResponseTopic>, ClusterError> {
    let request = metadata::Request {
        topics: None,
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    Ok(source.send(SendTo::Any, &request).await?.topics)
}

fn check_topic(
    image: &MetadataImage,
    mirror: &str,
    topic: &MetadataResponseTopic,
    findings: &mut Findings,
) {
    let name = name_of(topic);
    if topic.topic_authorized_operations == OPERATIONS_UNKNOWN {
        findings.warning(
            Permission,
            "the source does not report permissions; verify Read on these topics",
            name,
        );
    } else if topic.topic_authorized_operations & READ_BIT == 0 {
        findings.blocker(
            Permission,
            "the mirror's user lacks a permission; grant Read on these topics",
            name,
        );
    }
    if let Err(error) = cluster::check(topic.error_code, None) {
        findings.blocker(
            Source,
            &format!("the source reports an error ({error}) for these topics"),
            name,
        );
    }
    if topic.partitions.iter().any(|partition| partition.leader_id < 0) {
        findings.blocker(
            Source,
            "partitions have no leader; start the source's brokers that host these topics",
            name,
        );
    }
    let conflicts = match image.topics.by_name(name) {
        Some(local) => image.mirrors.topic(&local.id).is_none_or(|state| *state.mirror != *mirror),
        None => image.topics.colliding(name).is_some(),
    };
    if conflicts {
        let advice = "a topic with the same name already exists in this cluster; \
                      delete, exclude or fail back these topics";
        findings.blocker(Conflict, advice, name);
    }
}

/// The source omits the topics that the user may not describe, but denies a request that names one.
async fn check_hidden_topics(
    source: &Cluster,
    settings: &Settings,
    findings: &mut Findings,
) -> Result<(), ClusterError> {
    let patterns = &settings.topics.include;
    let mut names: Vec<&str> = patterns.iter().map(String::as_str).collect();
    names.retain(|pattern| is_legal_topic_name(pattern));
    if patterns.is_empty() || names.len() < patterns.len() {
        names.push(PROBE_TOPIC);
    }
    for topic in source.metadata(Some(names.as_slice())).await?.topics {
        let is_denied = topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
        match name_of(&topic) {
            PROBE_TOPIC if is_denied => {
                let advice = "the mirror's user may not see all topics; verify that the list of topics is \
                              complete, or grant Describe on all topics";
                findings.warning(Permission, advice, "");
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
    Ok(())
}

async fn check_configs(
    source: &Cluster,
    topics: &[MetadataResponseTopic],
    overrides: &ConfigMap,
    broker: &BrokerConfig,
    findings: &mut Findings,
) -> Result<(), ClusterError> {
    let names: Vec<&str> = topics.iter().map(name_of).collect();
    let described = configs::describe(source, &names).await?;
    for (topic, result) in &described {
        match result {
            Ok(values) => {
                if values.iter().any(|it| it.name == "remote.storage.enable" && it.value == "true")
                {
                    let text =
                        "the size and the duration exclude the remote data of these tiered topics";
                    findings.warning(Feature, text, topic);
                }
                for (key, reason) in configs::translate(values, overrides, broker).skipped {
                    findings.warning(
                        Config,
                        &format!("{key} is not copied ({reason}) for these topics"),
                        topic,
                    );
                }
            }
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                let advice =
                    "the mirror's user lacks a permission; grant DescribeConfigs on these topics";
                findings.blocker(Permission, advice, topic);
            }
            Err(error) => {
                findings.blocker(
                    Config,
                    &format!("cannot read the configs ({error}) of these topics"),
                    topic,
                );
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_missing_read_permission_and_an_offline_partition() {
        for (operations, leader_id, expected) in
            [(READ_BIT, 1, None), (1 << 8, 1, Some(Permission)), (READ_BIT, -1, Some(Source))]
        {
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
            check_topic(&MetadataImage::default(), "old", &topic, &mut findings);
            assert_eq!(findings.finish().pop().map(|finding| finding.kind), expected);
        }
    }
}
