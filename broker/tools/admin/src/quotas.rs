//! Describes and alters client quotas for users, client IDs and IP addresses.

use broker_client::access;
pub use broker_client::access::{Entity, Quota};
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use protocol_codec::messages::alter_client_quotas::{EntityData, OpData, RequestEntryData};
use protocol_codec::messages::describe_client_quotas::ComponentData;
use protocol_codec::messages::{alter_client_quotas, describe_client_quotas};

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
    cluster.retry(|| access::quotas(cluster, &request)).await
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
