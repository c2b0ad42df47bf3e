//! The requests that read, change and test the source fences.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::ClientError;
use broker_client::access::allows;
use broker_client::cluster::{Cluster, ClusterError, check};
use broker_client::configs::{self, Config, ConfigTarget, ConfigValueSource};
use broker_security::Operation;
use bytes::Bytes;
use controller::features::mirror::image::FencedConfigs;
use controller::image::configs::ConfigResourceType;
use protocol_codec::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol_codec::messages::produce::{PartitionProduceData, TopicProduceData};
use protocol_codec::messages::{incremental_alter_configs, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use protocol_codec::{ApiKey, ErrorCode};

use super::{CONFIGS, OLD_FORMATS};
use crate::context::{message, source_error};
use crate::local::SourceId;
use crate::topics::SourceTopics;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Kafka's controller accepts at most 10,000 records per request.
const TOPICS_PER_ALTER: usize = 1000;

/// The values of `config_operation` (KIP-339).
const SET: i8 = 0;
const DELETE: i8 = 1;

/// A topic, and the values that its configs must get on the source.
pub(super) type Change<'a> = (&'a str, FencedConfigs);

/// A change that the source has not confirmed.
pub(super) struct Failure {
    pub(super) reason: String,
    /// Whether the source may have applied it, or may still do so.
    pub(super) may_apply: bool,
}

/// Returns the value of a config if it is set on the topic.
pub(super) fn explicit<'a>(configs: &'a [Config], name: &str) -> Option<&'a str> {
    configs
        .iter()
        .find(|it| it.source == ConfigValueSource::Topic && it.name == name)?
        .value
        .as_deref()
}

/// Reads the configs that matter for a fence from every online replica. The result has the order of `topics`.
pub(super) async fn describe(
    source: &Cluster,
    listed: &SourceTopics,
    topics: &[SourceId<'_>],
) -> Vec<Result<Vec<Vec<Config>>, String>> {
    let online = source.brokers();
    let replicas = |&(name, id): &SourceId<'_>| {
        let topic = listed.get(name, id).map_err(|reason| format!("topic {name}: {reason}"))?;
        let replicas = topic.partitions.iter().flat_map(|it| &it.replica_nodes);
        let replicas: BTreeSet<i32> = replicas.filter(|it| online.contains(it)).copied().collect();
        if replicas.is_empty() {
            Err(format!("topic {name} has no online replica"))
        } else {
            Ok(replicas)
        }
    };
    let mut hosted: BTreeMap<i32, Vec<ConfigTarget>> = BTreeMap::new();
    for topic in topics {
        for broker in replicas(topic).unwrap_or_default() {
            hosted.entry(broker).or_default().push(ConfigTarget::Topic(topic.0.to_owned()));
        }
    }
    let keys: Vec<&str> = CONFIGS.iter().map(|(name, _)| *name).chain([OLD_FORMATS.0]).collect();
    let requests = hosted.iter().map(|(broker, it)| (*broker, configs::request(it, Some(&keys))));
    let mut results = BTreeMap::new();
    for (broker, response) in source.send_to_each_within(requests.collect(), TIMEOUT).await {
        results.insert(broker, response.map(configs::read));
    }
    let of_replica = |name: &str, broker: i32| {
        let reason = match results.get(&broker).map(|it| it.as_ref().map(|all| all.get(name))) {
            Some(Ok(Some(Ok(configs)))) => return Ok(configs.clone()),
            Some(Ok(Some(Err(error))) | Err(error)) => error.to_string(),
            Some(Ok(None)) | None => "no result".to_owned(),
        };
        Err(format!("broker {broker} cannot describe topic {name}: {reason}"))
    };
    let of_topic = |topic| replicas(topic)?.into_iter().map(|id| of_replica(topic.0, id)).collect();
    topics.iter().map(of_topic).collect()
}

/// Changes the configs of each topic atomically, and returns the failures by topic name.
pub(super) async fn alter(
    source: &Cluster,
    changes: &[Change<'_>],
    validate_only: bool,
) -> BTreeMap<String, Failure> {
    let mut failures = BTreeMap::new();
    for chunk in changes.chunks(TOPICS_PER_ALTER) {
        let resources = chunk.iter().map(altered).collect();
        let request = incremental_alter_configs::Request { resources, validate_only };
        let responses = match send_once(source, &request).await {
            Ok(response) => response.responses,
            Err(Failure { reason, may_apply }) => {
                let reason = format!("cannot change the source's configs: {reason}");
                let failure = || Failure { reason: reason.clone(), may_apply };
                failures.extend(chunk.iter().map(|(name, _)| ((*name).to_owned(), failure())));
                continue;
            }
        };
        for result in responses {
            let Err(error) = check(result.error_code, result.error_message.as_deref()) else {
                continue;
            };
            let name = result.resource_name.to_string();
            let reason = format!(
                "cannot change the configs of topic {name} on the source, which needs AlterConfigs on it: {error}"
            );
            let may_apply =
                error.is_retriable() || error.code() == Some(ErrorCode::UnknownServerError);
            failures.insert(name, Failure { reason, may_apply });
        }
    }
    failures
}

/// Sends a request to the first reachable broker. [`Cluster::send`] would repeat it after a lost connection, and hide that
/// the first copy can still take effect.
async fn send_once(
    source: &Cluster,
    request: &incremental_alter_configs::Request,
) -> Result<incremental_alter_configs::Response, Failure> {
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
            Ok(result) => {
                return result
                    .map_err(|error| Failure { reason: error.to_string(), may_apply: true });
            }
        }
    }
    Err(Failure { reason, may_apply: false })
}

fn altered((topic, values): &Change<'_>) -> AlterConfigsResource {
    let configs = values.iter().map(|(name, value)| AlterableConfig {
        name: name.as_str().into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.as_deref().map(Into::into),
    });
    AlterConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: (*topic).into(),
        configs: configs.collect(),
    }
}

/// Checks that [`probe`] will be authorized. Kafka reports permissions since 2.3, which also added the request of [`alter`].
pub(super) async fn check_write_permission(source: &Cluster, names: &[&str]) -> Result<(), String> {
    let topics = source.topics_with_operations(Some(names)).await;
    for topic in topics.map_err(source_error).map_err(message)? {
        if allows(topic.topic_authorized_operations, Operation::Write) == Some(false) {
            let name = topic.name.unwrap_or_default();
            return Err(format!("verifying the fence needs Write on topic {name}"));
        }
    }
    Ok(())
}

/// Checks that every leader rejects a write with `expected`. The batch has a wrong checksum, which a broker checks after
/// the fence, so it is never appended.
pub(super) async fn probe(
    source: &Cluster,
    topics: &[SourceId<'_>],
    expected: ErrorCode,
) -> Result<(), String> {
    let listed = SourceTopics::of(source, topics).await?;
    let records = Some(Records::Memory(corrupt_batch()?));
    // With `acks=all`, a small ISR would look like a fence.
    let empty = || produce::Request { acks: 1, ..Default::default() };
    let mut requests = BTreeMap::new();
    for &(name, id) in topics {
        for (leader, indexes) in listed.leaders(name, id)? {
            let partition = |index| PartitionProduceData { index, records: records.clone() };
            requests.entry(leader).or_insert_with(empty).topic_data.push(TopicProduceData {
                name: name.into(),
                topic_id: listed.get(name, id)?.topic_id,
                partition_data: indexes.into_iter().map(partition).collect(),
            });
        }
    }
    let responses = source.send_to_each_within(Vec::from_iter(requests.clone()), TIMEOUT).await;
    for ((leader, response), request) in responses.into_iter().zip(requests.values()) {
        let failed = |reason| format!("the source fence is not verified: broker {leader} {reason}");
        let response = response.map_err(|error| failed(format!("does not respond: {error}")))?;
        for topic in &request.topic_data {
            check_rejected(topic, &response, expected).map_err(failed)?;
        }
    }
    Ok(())
}

/// Checks that the response has the error `expected` for each partition of `topic`.
fn check_rejected(
    topic: &TopicProduceData,
    response: &produce::Response,
    expected: ErrorCode,
) -> Result<(), String> {
    // A response has names or IDs, but not both.
    let results = response.responses.iter().filter(|it| {
        it.name == topic.name || (it.name.is_empty() && it.topic_id == topic.topic_id)
    });
    let results = results.flat_map(|it| &it.partition_responses);
    let codes: BTreeMap<i32, i16> = results.map(|it| (it.index, it.error_code)).collect();
    for PartitionProduceData { index, .. } in &topic.partition_data {
        let code = codes.get(index).copied().and_then(ErrorCode::from_code);
        if code != Some(expected) {
            let actual = code.map_or("no result", |code| code.name());
            return Err(format!(
                "returns {actual} instead of {expected} for a test write to {}-{index}",
                topic.name
            ));
        }
    }
    Ok(())
}

fn corrupt_batch() -> Result<Bytes, String> {
    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(&[0; 32]), &[]).map_err(|error| error.to_string())?;
    let mut batch = builder.build().map_err(|error| error.to_string())?.to_vec();
    if let Some(last) = batch.last_mut() {
        *last ^= 1;
    }
    Ok(Bytes::from(batch))
}
