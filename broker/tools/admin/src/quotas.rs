//! Describes and alters client quotas for users, client IDs and IP addresses.

use std::collections::BTreeMap;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use node_common::sort::CollectBTree as _;
use protocol_codec::messages::alter_client_quotas::{EntityData, OpData, RequestEntryData};
use protocol_codec::messages::describe_client_quotas::ComponentData;
use protocol_codec::messages::{alter_client_quotas, describe_client_quotas};
use serde::Serialize;

/// A quota entity: a name for each of `user`, `client-id` and `ip` that applies. `None` is the default entity.
pub type Entity = BTreeMap<String, Option<String>>;

/// The name of the default entity in commands, files and the web console.
pub const DEFAULT_NAME: &str = "<default>";

/// Returns the name that `text` stands for, or `None` for the default entity. It is the inverse of [`display_name`].
pub fn parse_name(text: &str) -> Option<&str> {
    if resembles_default(text) { text.strip_prefix('\\') } else { Some(text) }
}

/// Returns [`DEFAULT_NAME`] for the default entity. A name that could be mistaken for it gets a leading backslash.
pub fn display_name(name: Option<&str>) -> String {
    match name {
        Some(name) if resembles_default(name) => format!("\\{name}"),
        _ => name.unwrap_or(DEFAULT_NAME).to_owned(),
    }
}

fn resembles_default(name: &str) -> bool {
    name.trim_start_matches('\\') == DEFAULT_NAME
}

/// The quotas of one entity.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Quota {
    pub entity: Entity,
    /// The values by Kafka's quota key, such as `producer_byte_rate`.
    pub values: BTreeMap<String, f64>,
}

/// A filter on one component of a quota entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntityFilter {
    Named(String),
    /// The default entity, which applies where no specific quota is set.
    Default,
    Any,
}

/// Returns the quotas that match the filters. `is_exact` excludes entities with additional components, such as one
/// client ID of a user.
///
/// # Errors
/// The DescribeClientQuotas request fails.
pub async fn find(
    cluster: &Cluster,
    filters: &[(&str, EntityFilter)],
    is_exact: bool,
) -> Result<Vec<Quota>, ClusterError> {
    let component = |(kind, name): &(&str, EntityFilter)| {
        let (match_type, name) = match name {
            EntityFilter::Named(name) => (0, Some(name.as_str().into())),
            EntityFilter::Default => (1, None),
            EntityFilter::Any => (2, None),
        };
        ComponentData { entity_type: (*kind).into(), match_type, r#match: name }
    };
    let components = filters.iter().map(component).collect();
    let request = describe_client_quotas::Request { components, strict: is_exact };
    let attempt = || async {
        let response = cluster.send(SendTo::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        Ok(response.entries.unwrap_or_default())
    };
    let quota = |item: describe_client_quotas::EntryData| {
        let name = |name: protocol_codec::StrBytes| name.to_string();
        let part = |part: describe_client_quotas::EntityData| {
            (part.entity_type.to_string(), part.entity_name.map(name))
        };
        let value = |item: describe_client_quotas::ValueData| (item.key.to_string(), item.value);
        Quota {
            entity: item.entity.into_iter().map(part).collect_btree(),
            values: item.values.into_iter().map(value).collect_btree(),
        }
    };
    Ok(cluster.retry(attempt).await?.into_iter().map(quota).collect())
}

/// Sets quotas of an entity. A value of `None` removes the quota. A dry run only validates the changes.
///
/// # Errors
/// The AlterClientQuotas request fails.
pub async fn alter(
    cluster: &Cluster,
    entity: &Entity,
    changes: &[(String, Option<f64>)],
    is_dry_run: bool,
) -> Result<(), ClusterError> {
    let data = |(kind, name): (&String, &Option<String>)| EntityData {
        entity_type: kind.as_str().into(),
        entity_name: name.as_deref().map(Into::into),
    };
    let op = |(key, value): &(String, Option<f64>)| OpData {
        key: key.as_str().into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    };
    let entry = RequestEntryData {
        entity: entity.iter().map(data).collect(),
        ops: changes.iter().map(op).collect(),
    };
    let request = alter_client_quotas::Request { entries: vec![entry], validate_only: is_dry_run };
    let attempt = || async {
        let response = cluster.send(SendTo::Controller, &request).await?;
        let mut all = response.entries.iter();
        all.try_for_each(|item| check(item.error_code, item.error_message.as_deref()))
    };
    cluster.retry(attempt).await
}
