//! The user, client and IP entities of `kafka-configs`: quotas and SCRAM credentials.

use std::fmt::Write as _;
use std::num::NonZeroU32;

use broker_admin::quotas;
use broker_admin::quotas::{EntityFilter, Quota};
use broker_admin::users;
use broker_client::cluster::{Cluster, ClusterError};
use node_common::scram::ScramMechanism;

use super::config_changes::ConfigChanges;
use super::configs::EntityType;
use crate::cli::failure::Failure;
use crate::cli::style::escape_cell;

/// A user, client ID, IP address, or user and client ID. `None` matches all names, and an empty name selects the
/// default entity.
pub(super) type Entity = Vec<(EntityType, Option<String>)>;

pub(super) fn entity(types: &[EntityType], names: &[String]) -> Result<Entity, Failure> {
    if names.len() > types.len() {
        return Err(Failure::new("each --entity-name needs its own --entity-type"));
    }
    let named = names.iter().cloned().map(Some).chain(std::iter::repeat(None));
    Ok(types.iter().copied().zip(named).collect())
}

/// Returns an entity type's name in requests and in the tool's output.
fn type_names(kind: EntityType) -> (&'static str, &'static str) {
    match kind {
        EntityType::Client => ("client-id", "client-id"),
        EntityType::Ip => ("ip", "ip"),
        _ => ("user", "user-principal"),
    }
}

pub(super) async fn alter(
    cluster: &Cluster,
    entity: &Entity,
    changes: &ConfigChanges,
) -> Result<(), Failure> {
    let is_password = |key: &str| ScramMechanism::from_name(key).is_some();
    let passwords = changes.set.iter().any(|(key, _)| is_password(key))
        || changes.unset.iter().any(|key| is_password(key));
    match &entity[..] {
        [(EntityType::User, Some(user))] if passwords => {
            alter_passwords(cluster, user, changes).await
        }
        _ if passwords => Err(Failure::new("SCRAM credentials can only be set for a user")),
        _ => alter_quotas(cluster, entity, changes).await,
    }
}

async fn alter_quotas(
    cluster: &Cluster,
    entity: &Entity,
    changes: &ConfigChanges,
) -> Result<(), Failure> {
    let mut all = Vec::new();
    for (key, value) in &changes.set {
        let value = value.parse().map_err(|_| {
            // Do not print the value, which is a password if the key is a misspelled SCRAM mechanism.
            Failure::new(format!("{key} is not a quota, or its value is not a number"))
        })?;
        all.push((key.clone(), Some(value)));
    }
    all.extend(changes.unset.iter().map(|key| (key.clone(), None)));
    let named = |name: &Option<String>| name.clone().filter(|name| !name.is_empty());
    let part =
        |(kind, name): &(EntityType, Option<String>)| (type_names(*kind).0.to_owned(), named(name));
    Ok(quotas::alter(cluster, &entity.iter().map(part).collect(), &all, false).await?)
}

/// Validates all credentials before changing any.
async fn alter_passwords(
    cluster: &Cluster,
    user: &str,
    changes: &ConfigChanges,
) -> Result<(), Failure> {
    let set = changes.set.iter().map(|(key, value)| credential(key, value));
    let set = set.collect::<Result<Vec<_>, _>>()?;
    let unset = changes.unset.iter().map(|key| mechanism(key)).collect::<Result<Vec<_>, _>>()?;
    for (mechanism, iterations, password) in set {
        users::set_password(cluster, user, mechanism, iterations, password).await?;
    }
    for mechanism in unset {
        users::remove_password(cluster, user, mechanism).await?;
    }
    Ok(())
}

fn mechanism(key: &str) -> Result<ScramMechanism, Failure> {
    let other =
        || Failure::new(format!("{key} cannot be altered in the same call as a SCRAM credential"));
    ScramMechanism::from_name(key).ok_or_else(other)
}

/// Parses `iterations=8192,password=secret`. The iteration count is optional.
fn credential<'a>(
    key: &str,
    value: &'a str,
) -> Result<(ScramMechanism, NonZeroU32, &'a str), Failure> {
    let mechanism = mechanism(key)?;
    let invalid = || {
        Failure::new(format!("invalid value for {key}; expected [iterations=8192,password=...]"))
    };
    let (iterations, password) = match value.strip_prefix("iterations=") {
        Some(rest) => {
            let (iterations, rest) = rest.split_once(',').ok_or_else(invalid)?;
            (iterations.trim().parse().map_err(|_| invalid())?, rest.trim_start())
        }
        None => (ScramMechanism::ITERATIONS_MIN, value),
    };
    let password = password.strip_prefix("password=").filter(|password| !password.is_empty());
    let iterations = NonZeroU32::new(iterations).ok_or_else(invalid)?;
    Ok((mechanism, iterations, password.ok_or_else(invalid)?))
}

pub(super) async fn describe(cluster: &Cluster, entity: &Entity) -> Result<String, ClusterError> {
    let named = |name: Option<&str>| match name {
        Some("") => EntityFilter::Default,
        Some(name) => EntityFilter::Named(name.to_owned()),
        None => EntityFilter::Any,
    };
    let filters: Vec<_> =
        entity.iter().map(|(kind, name)| (type_names(*kind).0, named(name.as_deref()))).collect();
    let mut text = String::new();
    for quota in &quotas::find(cluster, &filters, true).await? {
        write_quotas(&mut text, quota);
    }
    // SCRAM credentials are also shown if the entity is just a user, other than the default one.
    if let [(EntityType::User, name)] = &entity[..]
        && name.as_deref() != Some("")
    {
        describe_passwords(cluster, name.as_deref(), &mut text).await?;
    }
    Ok(text)
}

fn write_quotas(text: &mut String, quota: &Quota) {
    let mut named = Vec::new();
    for kind in [EntityType::User, EntityType::Client, EntityType::Ip] {
        let (word, shown) = type_names(kind);
        named.extend(quota.entity.get(word).map(|name| match name {
            Some(name) => format!("{shown} '{}'", escape_cell(name)),
            None => format!("the default {shown}"),
        }));
    }
    let values: Vec<String> =
        quota.values.iter().map(|(key, value)| format!("{key}={}", as_java(*value))).collect();
    // Writing to a string cannot fail.
    let _ = writeln!(text, "Quota configs for {} are {}", named.join(", "), values.join(", "));
}

/// Formats a double like Java: `2048.0`, or `1.048576E7` from 10^7 on.
fn as_java(value: f64) -> String {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}

async fn describe_passwords(
    cluster: &Cluster,
    user: Option<&str>,
    text: &mut String,
) -> Result<(), ClusterError> {
    for user in users::list(cluster, user).await? {
        let credentials = user.credentials.iter();
        let credentials: Vec<String> = credentials
            .map(|credential| {
                format!("{}=iterations={}", credential.mechanism, credential.iterations)
            })
            .collect();
        let user = escape_cell(&user.name);
        let credentials = credentials.join(", ");
        let _ = writeln!(
            text,
            "SCRAM credential configs for user-principal '{user}' are {credentials}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_java_writes_them() {
        let shown = [0.0, 0.5, 2048.0, 9_999_999.0, 10_485_760.0, 1e7, 0.0001].map(as_java);
        assert_eq!(shown, ["0.0", "0.5", "2048.0", "9999999.0", "1.048576E7", "1.0E7", "1.0E-4"]);
    }

    #[test]
    fn parses_passwords_without_leaking_them_in_errors() {
        let read = |value| credential("SCRAM-SHA-256", value);
        let (_, iterations, password) = read("iterations=8192,password=a,b=c").unwrap();
        assert_eq!((iterations.get(), password), (8192, "a,b=c"));
        assert_eq!(read("password=a").unwrap().1.get(), 4096);
        for invalid in ["hunter2", "iterations=x,password=hunter2", "iterations=0,password=hunter2"]
        {
            assert!(!read(invalid).unwrap_err().message.contains("hunter2"), "{invalid}");
        }
    }
}
