//! The requests that read, change and test the source fences.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::ClientError;
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_config::describe::ConfigSource;
use bytes::Bytes;
use controller::features::mirror::image::FencedConfigs;
use controller::image::configs::ConfigResourceType;
use protocol_codec::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol_codec::messages::metadata::MetadataResponseTopic;
use protocol_codec::messages::{describe_configs, incremental_alter_configs, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use protocol_codec::{ApiKey, ErrorCode};

use super::{CONFIGS, OLD_FORMATS};
use crate::configs::SourceConfig;
use crate::context::LocalTopic;
use crate::topics::SourceTopics;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Kafka's controller accepts at most 10,000 records per request.
const TOPICS_PER_ALTER: usize = 1000;

/// The values of `config_operation` (KIP-339).
const SET: i8 = 0;
const DELETE: i8 = 1;

/// A topic, and the values that its configs must get on the source.
pub(super) type Change<'a> = (LocalTopic<'a>, FencedConfigs);

/// The configs of a topic according to each broker that has a replica.
pub(super) type ReplicaConfigs = Result<Vec<(i32, Vec<SourceConfig>)>, String>;

/// Returns the value of a config if it is set on the topic.
pub(super) fn explicit<'a>(configs: &'a [SourceConfig], name: &str) -> Option<&'a str> {
    configs.iter().find(|it| it.is_explicit && it.name == name).map(|it| it.value.as_str())
}

/// Returns the highest version of an API that a broker of the source shares with this one, if any.
pub(super) async fn version(source: &Cluster, api: ApiKey) -> Result<Option<i16>, String> {
    let mut result = Err("the source lists no broker".to_owned());
    for id in source.brokers() {
        let ask = async { source.broker(id).await?.version(api, i16::MAX).await };
        match ask.await {
            Ok(version) => return Ok(Some(version)),
            Err(ClusterError::Unsupported { .. }) => return Ok(None),
            Err(error) => result = Err(format!("broker {id}: {error}")),
        }
    }
    result
}

/// Reads the configs that matter for a fence from every online replica of the topics.
pub(super) async fn describe(
    source: &Cluster,
    listed: &SourceTopics,
    topics: &[LocalTopic<'_>],
) -> BTreeMap<String, ReplicaConfigs> {
    let online = source.brokers();
    let mut described: BTreeMap<String, ReplicaConfigs> = BTreeMap::new();
    let mut names: BTreeMap<i32, BTreeSet<&str>> = BTreeMap::new();
    for local in topics {
        match find(listed, *local) {
            Ok(topic) => {
                let replicas = topic.partitions.iter().flat_map(|it| &it.replica_nodes);
                for broker in replicas.filter(|broker| online.contains(broker)) {
                    names.entry(*broker).or_default().insert(local.name());
                }
            }
            Err(reason) => drop(described.insert(local.name().to_owned(), Err(reason))),
        }
    }
    let requests = names.iter().map(|(broker, names)| (*broker, describe_request(names))).collect();
    for (broker, response) in source.send_to_each_within(requests, TIMEOUT).await {
        let results: Result<BTreeMap<&str, _>, _> = response
            .as_ref()
            .map(|it| it.results.iter().map(|result| (&*result.resource_name, result)).collect());
        for name in names.get(&broker).into_iter().flatten() {
            let configs = match &results {
                Ok(results) => results.get(name).map_or(Err("no result".into()), |it| read(it)),
                Err(error) => Err(error.to_string()),
            };
            let entry = described.entry((*name).to_owned()).or_insert(Ok(Vec::new()));
            match (configs, entry) {
                (Ok(configs), Ok(replicas)) => replicas.push((broker, configs)),
                (Ok(_), Err(_)) => {}
                (Err(reason), entry) => {
                    *entry = Err(format!("broker {broker} cannot describe topic {name}: {reason}"));
                }
            }
        }
    }
    described
}

fn describe_request(topics: &BTreeSet<&str>) -> describe_configs::Request {
    let keys = CONFIGS.iter().map(|(name, _)| *name).chain([OLD_FORMATS.0]);
    let resources = topics.iter().map(|name| describe_configs::DescribeConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: (*name).into(),
        configuration_keys: Some(keys.clone().map(Into::into).collect()),
    });
    describe_configs::Request { resources: resources.collect(), ..Default::default() }
}

fn read(result: &describe_configs::DescribeConfigsResult) -> Result<Vec<SourceConfig>, String> {
    check(result.error_code, result.error_message.as_deref()).map_err(|it| it.to_string())?;
    let configs = result.configs.iter().map(|config| SourceConfig {
        name: config.name.to_string(),
        value: config.value.as_deref().unwrap_or_default().to_owned(),
        is_explicit: config.config_source == ConfigSource::Topic.wire_id(),
    });
    Ok(configs.collect())
}

/// Changes the configs of each topic atomically, and returns the first error after it has tried all topics.
pub(super) async fn alter(
    source: &Cluster,
    changes: &[Change<'_>],
    validate_only: bool,
) -> Result<(), String> {
    let mut outcome = Ok(());
    for chunk in changes.chunks(TOPICS_PER_ALTER) {
        let resources = chunk.iter().map(altered).collect();
        let request = incremental_alter_configs::Request { resources, validate_only };
        let response = send_once(source, &request).await;
        let response =
            response.map_err(|it| format!("cannot change the source's configs: {it}"))?;
        for result in response.responses {
            let checked = check(result.error_code, result.error_message.as_deref());
            outcome = outcome.and(checked.map_err(|error| {
                format!(
                    "cannot change the configs of topic {} on the source, which needs AlterConfigs on it: {error}",
                    result.resource_name
                )
            }));
        }
    }
    outcome
}

/// Sends a request to the first reachable broker. [`Cluster::send`] would repeat it after a lost connection, and hide that
/// the first copy can still take effect.
async fn send_once(
    source: &Cluster,
    request: &incremental_alter_configs::Request,
) -> Result<incremental_alter_configs::Response, String> {
    let mut reason = "the source lists no broker".to_owned();
    for id in source.brokers() {
        let send = async {
            let broker = source.broker(id).await?;
            let version = broker.version(ApiKey::IncrementalAlterConfigs, i16::MAX).await?;
            Ok::<_, ClusterError>(broker.client().call(version, request).await)
        };
        match send.await {
            Err(error) => reason = format!("broker {id}: {error}"),
            Ok(Err(error @ ClientError::Unreachable { .. })) => reason = error.to_string(),
            Ok(result) => return result.map_err(|error| error.to_string()),
        }
    }
    Err(reason)
}

fn altered((local, values): &Change<'_>) -> AlterConfigsResource {
    let configs = values.iter().map(|(name, value)| AlterableConfig {
        name: name.as_str().into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.as_deref().map(Into::into),
    });
    AlterConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: local.name().into(),
        configs: configs.collect(),
    }
}

/// Checks that [`probe`] will be authorized, with a write to a partition that does not exist.
pub(super) async fn check_write_permission(
    source: &Cluster,
    listed: &SourceTopics,
    topics: &[LocalTopic<'_>],
) -> Result<(), String> {
    let mut targets = Vec::new();
    for local in topics {
        targets.push((find(listed, *local)?, vec![i32::MAX]));
    }
    let response = source.send(SendTo::Any, &corrupt_write(&targets)?).await;
    let response = response.map_err(|error| format!("a test write has failed: {error}"))?;
    match outcomes(&targets, &response).find(|it| it.2 == Some(ErrorCode::TopicAuthorizationFailed))
    {
        Some((topic, ..)) => Err(format!("verifying the fence needs Write on topic {topic}")),
        None => Ok(()),
    }
}

/// Checks that every leader rejects a write with `expected`. The batch has a wrong checksum, which a broker checks after
/// the fence, so it is never appended.
pub(super) async fn probe(
    source: &Cluster,
    listed: &SourceTopics,
    topics: &[LocalTopic<'_>],
    expected: ErrorCode,
) -> Result<(), String> {
    let leaders = by_leader(listed, topics)?;
    let mut requests = Vec::new();
    for (leader, led) in &leaders {
        requests.push((*leader, corrupt_write(led)?));
    }
    let responses = source.send_to_each_within(requests, TIMEOUT).await;
    for ((leader, response), led) in responses.into_iter().zip(leaders.values()) {
        let failed = |reason| format!("the source fence is not verified: broker {leader} {reason}");
        let response = response.map_err(|error| failed(format!("does not respond: {error}")))?;
        if let Some((topic, index, code)) =
            outcomes(led, &response).find(|it| it.2 != Some(expected))
        {
            let actual = code.map_or("no result", |code| code.name());
            return Err(failed(format!(
                "returns {actual} instead of {expected} for a test write to {topic}-{index}"
            )));
        }
    }
    Ok(())
}

/// Topics of the source with some of their partitions.
type Targets<'a> = Vec<(&'a MetadataResponseTopic, Vec<i32>)>;

fn find<'a>(
    listed: &'a SourceTopics,
    local: LocalTopic<'_>,
) -> Result<&'a MetadataResponseTopic, String> {
    let topic = listed.get(local.name(), local.mirrored.source_topic_id);
    topic.map_err(|reason| format!("topic {}: {reason}", local.name()))
}

fn by_leader<'a>(
    listed: &'a SourceTopics,
    topics: &[LocalTopic<'_>],
) -> Result<BTreeMap<i32, Targets<'a>>, String> {
    let mut leaders: BTreeMap<i32, Targets<'a>> = BTreeMap::new();
    for local in topics {
        let topic = find(listed, *local)?;
        let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for partition in &topic.partitions {
            let index = partition.partition_index;
            if partition.leader_id < 0 {
                return Err(format!("{}-{index} has no leader on the source", local.name()));
            }
            led.entry(partition.leader_id).or_default().push(index);
        }
        for (leader, indexes) in led {
            leaders.entry(leader).or_default().push((topic, indexes));
        }
    }
    Ok(leaders)
}

fn corrupt_write(targets: &Targets<'_>) -> Result<produce::Request, String> {
    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(&[0; 32]), &[]).map_err(|error| error.to_string())?;
    let mut batch = builder.build().map_err(|error| error.to_string())?.to_vec();
    if let Some(last) = batch.last_mut() {
        *last ^= 1;
    }
    let batch = Bytes::from(batch);
    let partition = |index: &i32| produce::PartitionProduceData {
        index: *index,
        records: Some(Records::Memory(batch.clone())),
    };
    let topics = targets.iter().map(|(topic, indexes)| produce::TopicProduceData {
        name: topic.name.clone().unwrap_or_default(),
        topic_id: topic.topic_id,
        partition_data: indexes.iter().map(partition).collect(),
    });
    // With `acks=all`, a small ISR would look like a fence.
    Ok(produce::Request { acks: 1, topic_data: topics.collect(), ..Default::default() })
}

/// Returns the topic, the index and the error code of each target partition. A response has names or IDs, but not both.
fn outcomes<'a>(
    targets: &'a Targets<'a>,
    response: &produce::Response,
) -> std::vec::IntoIter<(&'a str, i32, Option<ErrorCode>)> {
    let mut outcomes = Vec::new();
    for (topic, indexes) in targets {
        let name = topic.name.as_deref().unwrap_or_default();
        let results = response.responses.iter().filter(|it| {
            *it.name == *name || (it.name.is_empty() && it.topic_id == topic.topic_id)
        });
        let codes: BTreeMap<i32, i16> = results
            .flat_map(|it| &it.partition_responses)
            .map(|it| (it.index, it.error_code))
            .collect();
        for index in indexes {
            outcomes.push((name, *index, codes.get(index).copied().and_then(ErrorCode::from_code)));
        }
    }
    outcomes.into_iter()
}
