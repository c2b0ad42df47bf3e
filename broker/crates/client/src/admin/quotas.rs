//! Quotas: how much users, clients and addresses may do.

use std::collections::BTreeMap;

use protocol_codec::messages::alter_client_quotas::{EntityData, OpData, RequestEntryData};
use protocol_codec::messages::describe_client_quotas::ComponentData;
use protocol_codec::messages::{alter_client_quotas, describe_client_quotas};
use serde::Serialize;

use crate::cluster::{Cluster, ClusterError, To, check};

/// Whom a quota is for: names by `user`, `client-id` and `ip`. None is everybody who has no quota of his own.
pub type Entity = BTreeMap<String, Option<String>>;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Quota {
    pub entity: Entity,
    /// By Kafka's names: `producer_byte_rate`.
    pub values: BTreeMap<String, f64>,
}

/// Who is looked for among users, clients or addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Match {
    Named(String),
    /// Everybody who has no quota of his own.
    Default,
    Any,
}

/// The quotas of these, or all. `is_exact`: not those that are for somebody else besides, such as one client of a user.
pub async fn find(
    cluster: &Cluster,
    of: &[(&str, Match)],
    is_exact: bool,
) -> Result<Vec<Quota>, ClusterError> {
    let component = |(kind, name): &(&str, Match)| {
        let (match_type, name) = match name {
            Match::Named(name) => (0, Some(name.as_str().into())),
            Match::Default => (1, None),
            Match::Any => (2, None),
        };
        ComponentData { entity_type: (*kind).into(), match_type, r#match: name }
    };
    let components = of.iter().map(component).collect();
    let request = describe_client_quotas::Request { components, strict: is_exact };
    let ask = || async {
        let answer = cluster.ask(To::Any, &request).await?;
        check(answer.error_code, answer.error_message.as_deref())?;
        Ok(answer.entries.unwrap_or_default())
    };
    let quota = |one: describe_client_quotas::EntryData| {
        let name = |name: protocol_codec::StrBytes| name.to_string();
        let part = |part: describe_client_quotas::EntityData| {
            (part.entity_type.to_string(), part.entity_name.map(name))
        };
        let value = |one: describe_client_quotas::ValueData| (one.key.to_string(), one.value);
        Quota {
            entity: one.entity.into_iter().map(part).collect(),
            values: one.values.into_iter().map(value).collect(),
        }
    };
    Ok(cluster.persist(ask).await?.into_iter().map(quota).collect())
}

/// Sets and, where there is no value, removes quotas of somebody.
pub async fn alter(
    cluster: &Cluster,
    entity: &Entity,
    changes: &[(String, Option<f64>)],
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
    let request = alter_client_quotas::Request { entries: vec![entry], validate_only: false };
    let ask = || async {
        let answer = cluster.ask(To::Controller, &request).await?;
        let mut all = answer.entries.iter();
        all.try_for_each(|one| check(one.error_code, one.error_message.as_deref()))
    };
    cluster.persist(ask).await
}
