//! Compares the configs, features and request versions of the brokers of both clusters.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_client::cluster::{Cluster, metadata_request};
use broker_client::configs::{self, ConfigValueSource};
use broker_client::features;
use broker_client::json_api::mirror::PeerRequest;
use broker_client::json_api::mirror::check::FindingKind::{Config, Feature, Source};
use broker_config::describe;
use broker_config::settings::broker_key;
use broker_config::table::Support;
use controller::{ApiError, MetadataImage};
use futures_util::future::join_all;
use protocol_codec::ApiKey;
use protocol_codec::messages::api_versions;

use super::defaults::{self, Defaults, MECHANISMS, PROTOCOLS};
use super::findings::Findings;
use crate::context::{Context, message};

/// It is below the timeout of a request between brokers, so that the reason arrives.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Verifies that this broker reaches every broker of the source, and returns its own defaults.
pub(crate) async fn check_this_broker(
    context: &Context,
    mirror: &str,
    cluster_id: &str,
) -> Result<Defaults, ApiError> {
    let source = context.sources.connect(mirror, Some(cluster_id)).await?;
    let request = metadata_request(Some(&[]));
    let requests = source.brokers().into_iter().map(|id| (id, request.clone())).collect();
    for (id, response) in source.send_to_each_within(requests, TIMEOUT).await {
        response.map_err(|error| {
            ApiError::invalid(format!(
                "the source's broker {id} does not respond ({error}); make its advertised address reachable"
            ))
        })?;
    }
    let entries = describe::broker(&context.node.config()).into_iter();
    Ok(defaults::select(entries.filter_map(|it| Some((it.name, it.value?))).collect()))
}

/// Compares every broker of this cluster with every broker of the source, because their configs can differ.
pub(super) async fn compare(
    context: &Context,
    mirror: &str,
    source: &Cluster,
    findings: &mut Findings,
) {
    let image = context.node.image();
    let versions = findings.or_incomplete("the features", features::describe(source).await);
    let prefixes = check_features(&versions, &image, findings);
    let mut theirs = BTreeSet::new();
    for (_, result) in configs::describe_brokers(source, None, TIMEOUT).await {
        let configs = findings.or_incomplete("the broker configs", result.map(Some));
        theirs.extend(configs.map(|configs| source_defaults(configs, findings)));
    }
    let ids: Vec<_> = image.brokers.unfenced().map(|broker| broker.id).collect();
    for broker in image.brokers.iter().filter(|broker| !ids.contains(&broker.id)) {
        let advice = "offline brokers of this cluster were not checked; start these brokers";
        findings.unknown(Source, advice, &broker.id.to_string());
    }
    let cluster_id = source.id().unwrap_or_default();
    let request = PeerRequest::CheckSource { mirror: mirror.to_owned(), cluster_id };
    let calls: Vec<_> =
        ids.iter().map(|id| context.call::<Defaults>(*id, request.clone())).collect();
    let mut ours = BTreeSet::new();
    for (id, result) in ids.iter().zip(join_all(calls).await) {
        match result.map_err(message) {
            Ok(values) => drop(ours.insert(values)),
            Err(error) => {
                let text =
                    format!("{error}; these brokers of this cluster could not read the source");
                findings.blocker(Source, &text, &id.to_string());
            }
        }
    }
    for theirs in &theirs {
        for ours in &ours {
            defaults::compare(theirs, ours, &prefixes, findings);
        }
    }
}

/// Returns the config prefixes of the group protocols that the source has enabled.
fn check_features(
    response: &api_versions::Response,
    image: &MetadataImage,
    findings: &mut Findings,
) -> Vec<&'static str> {
    let fetch = response.api_keys.iter().find(|it| it.api_key == ApiKey::Fetch.code());
    if fetch.is_some_and(|it| it.min_version < *ApiKey::Fetch.versions().start()) {
        let advice = "the source accepts old request versions that Barnabas and Kafka 4 reject \
                      (KIP-896); upgrade the clients that are older than Kafka 2.1";
        findings.warning(Feature, advice, "");
    }
    let mut prefixes = Vec::new();
    for (name, prefix) in PROTOCOLS {
        let theirs = features::level(response, name);
        let ours = image.features.level(name);
        prefixes.extend((theirs > 0).then_some(prefix));
        if ours < theirs {
            let advice = format!(
                "{name} is {theirs} on the source but {ours} here, so groups that use it would \
                 fail; run barnabas feature upgrade {name}={theirs}"
            );
            findings.blocker(Feature, &advice, "");
        }
    }
    prefixes
}

/// Returns the defaults of a broker of the source, and reports its explicit configs that Barnabas lacks.
fn source_defaults(configs: Vec<configs::Config>, findings: &mut Findings) -> Defaults {
    let mut values = Defaults::new();
    for config in configs {
        let is_explicit = config.source != ConfigValueSource::Default;
        if is_explicit {
            check_support(&config.name, findings);
        }
        if is_explicit || config.name != MECHANISMS {
            values.extend(config.value.map(|value| (config.name, value)));
        }
    }
    defaults::select(values)
}

/// It never reports a value, which could be a secret.
fn check_support(name: &str, findings: &mut Findings) {
    match broker_key(name).map(|key| key.support) {
        Some(Support::Implemented) => {}
        Some(Support::Rejected) => {
            let advice = "Barnabas cannot load Java plugins; \
                          run barnabas config check on a file with these broker configs";
            findings.warning(Config, advice, name);
        }
        Some(Support::NotApplicable) | None => {
            findings.note(Config, "these broker configs have no effect in Barnabas", name);
        }
    }
}
