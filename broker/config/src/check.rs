//! Validation of the static config: each value against its row in the config table, then the values against each other.

use std::collections::BTreeMap;
use std::path::PathBuf;

use protocol_codec::BrokerId;

use super::BrokerConfig;
use super::error::{ConfigError, OriginPrefix};
use super::hint;
use super::reader::per_ip_overrides;
use super::settings::{Layers, Origin, Setting, Settings, broker_key};
use super::table::{self, ConfigKey, OWN_PREFIX, Scope};
use super::value::{self, Value, split_list};

/// Validates each configured value on its own.
///
/// # Errors
/// A value is invalid, or it needs a Java plugin that affects security.
pub(super) fn validate_values(
    settings: &Settings,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let mut ignored: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (name, setting) in settings {
        let Some(key) = broker_key(name) else {
            warnings.push(unknown_key_warning(name, setting));
            continue;
        };
        if crate::policy::is_cluster_default_only(name) {
            let reason = format!(
                "this config must be equal on all nodes, so it cannot be static; remove it, and run \
                 barnabas config set --all-brokers {name}=VALUE"
            );
            return Err(ConfigError::rejected(name, Some(setting), reason));
        }
        let value = value::parse(key, name, &setting.value)
            .map_err(|invalid| ConfigError::value(name, Some(setting), invalid))?;
        reject_unsupported_protection(name, key, setting, &value)?;
        if let Some(label) = key.support.ignored_label() {
            ignored.entry((label, key.reason)).or_default().push(name);
        }
    }
    for ((label, reason), names) in ignored {
        warnings.push(format!("Ignoring {} ({label}): {reason}", names.join(", ")));
    }
    Ok(())
}

/// Rejects a config that enables a security feature through a Java plugin, because ignoring it would be unsafe.
fn reject_unsupported_protection(
    name: &str,
    key: &ConfigKey,
    setting: &Setting,
    value: &Value,
) -> Result<(), ConfigError> {
    if !key.is_unsupported_protection(&value.to_string()) {
        return Ok(());
    }
    let closest = match key.name {
        "alter.config.policy.class.name" | "create.topic.policy.class.name" => {
            "topic policies (barnabas.policy.*)"
        }
        "client.quota.callback.class" => "client quotas",
        "principal.builder.class" => "ssl.principal.mapping.rules or barnabas.ssl.principal.source",
        "sasl.oauthbearer.jwt.validator.class" => "sasl.oauthbearer.jwks.endpoint.url",
        _ => "ssl.cipher.suites or barnabas.ssl.crl.location",
    };
    let reason = format!(
        "this value needs a Java plugin, which Barnabas cannot load; remove the config, and consider {closest} instead"
    );
    Err(ConfigError::rejected(name, Some(setting), reason))
}

impl BrokerConfig {
    /// Returns a message for each configured key that is unknown, with a suggestion if a known key is similar. Keys that
    /// are deliberately ignored, such as those that Kafka 4 removed, count as known.
    pub fn unknown_key_messages(&self) -> Vec<String> {
        self.layers
            .static_configs
            .iter()
            .filter(|(name, _)| broker_key(name).is_none() && ignore_reason(name).is_none())
            .map(|(name, setting)| unknown_key_warning(name, setting))
            .collect()
    }
}

/// Returns the warning for a key that is not in the config table.
fn unknown_key_warning(name: &str, setting: &Setting) -> String {
    let origin = &setting.origin;
    if let Some(reason) = ignore_reason(name) {
        return format!("{origin}: {name} is ignored: {reason}");
    }
    let topic_key = table::find(Scope::Topic, name);
    if let Some(default) = topic_key.and_then(|key| key.broker_defaults.first()) {
        return format!("{origin}: {name} is a topic config; set {default} to change its default");
    }
    let base = table::strip_listener_prefix(name).unwrap_or(name);
    if let Some(own) = table::find(Scope::Broker, &format!("{OWN_PREFIX}{base}")) {
        let prefix = name.strip_suffix(base).unwrap_or_default();
        return format!("{origin}: {name} is unknown; did you mean {prefix}{}?", own.name);
    }
    let candidates = table::keys(Scope::Broker).map(|key| key.name);
    match hint::nearest(name, candidates) {
        Some(suggestion) => format!("{origin}: {name} is unknown; did you mean {suggestion}?"),
        None if name.starts_with(OWN_PREFIX) => {
            format!("{origin}: {name} is unknown in this version")
        }
        None => format!("{origin}: {name} is unknown"),
    }
}

/// Returns the reason why a well-known name is ignored, for example because Kafka 4 removed it.
fn ignore_reason(name: &str) -> Option<&'static str> {
    const ZOOKEEPER: &str = "Kafka 4 removed it along with ZooKeeper";
    const DROPPED: &str = "Kafka 4 removed it";
    const FILE_NAMES: &str =
        "it applies only as an environment variable, and only if a listener uses TLS";
    match name {
        "broker.id.generation.enable"
        | "reserved.broker.max.id"
        | "controlled.shutdown.max.retries"
        | "controlled.shutdown.retry.backoff.ms"
        | "control.plane.listener.name" => Some(ZOOKEEPER),
        "inter.broker.protocol.version"
        | "log.message.format.version"
        | "log.message.downconversion.enable"
        | "log.message.timestamp.difference.max.ms"
        | "delegation.token.master.key"
        | "offsets.commit.required.acks"
        | "leader.imbalance.per.broker.percentage"
        | "group.coordinator.new.enable"
        | "sasl.mechanism.inter.broker.protocol.default" => Some(DROPPED),
        "advertised.host.name" | "advertised.port" | "host.name" | "port" => {
            Some("listeners and advertised.listeners replace it")
        }
        "ssl.keystore.filename"
        | "ssl.keystore.credentials"
        | "ssl.key.credentials"
        | "ssl.truststore.filename"
        | "ssl.truststore.credentials" => Some(FILE_NAMES),
        _ if name.starts_with("zookeeper.") || name.starts_with("password.encoder.") => {
            Some(ZOOKEEPER)
        }
        _ if name.starts_with("rsm.config.") => Some(
            "tiered storage is built in, and uses only the bucket, the endpoint and the credentials of \
             Aiven's plugin, if remote.log.storage.system.enable=true; see barnabas.tier.url",
        ),
        _ if name.starts_with("rlmm.config.") => {
            Some("the metadata quorum stores the metadata of tiered storage")
        }
        _ => None,
    }
}

/// Validates the constraints between configs.
///
/// # Errors
/// The first violated constraint.
pub(super) fn validate_constraints(layers: &Layers) -> Result<(), ConfigError> {
    at_most(layers, "group.min.session.timeout.ms", "group.max.session.timeout.ms")?;
    at_most(layers, "log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms")?;
    at_most(layers, "replica.fetch.wait.max.ms", "replica.lag.time.max.ms")?;
    at_most(layers, "broker.heartbeat.interval.ms", "broker.session.timeout.ms")?;
    for key in ["log.retention.ms", "log.retention.minutes", "log.retention.hours"] {
        if number(layers, key)? == Some(0) {
            let reason = "must be unlimited (-1) or, greater than or equal to 1";
            return Err(ConfigError::rejected(key, layers.get(key), reason));
        }
    }
    for (key, min) in [("log.roll.ms", 1), ("log.roll.jitter.ms", 0)] {
        if number(layers, key)?.is_some_and(|ms| ms < min) {
            let reason = format!("must be greater than or equal to {min}");
            return Err(ConfigError::rejected(key, layers.get(key), reason));
        }
    }
    cordoned(layers)?;
    dedupe_buffer(layers)?;
    queued_bytes(layers)?;
    per_ip(layers)
}

pub(super) const CORDONED_KEY: &str = "cordoned.log.dirs";

/// Checks `cordoned.log.dirs`. A dynamic value is not compared with `log.dirs`, because the controller validates it on
/// behalf of another broker, and because it outlives a directory that is removed from `log.dirs`.
fn cordoned(layers: &Layers) -> Result<(), ConfigError> {
    let Some(setting) = layers.get(CORDONED_KEY) else { return Ok(()) };
    let has_wildcard = split_list(&setting.value).iter().any(|dir| dir == "*");
    if setting.origin == Origin::Dynamic && !has_wildcard {
        return Ok(());
    }
    cordoned_dirs(layers, &setting.value)
        .map_err(|message| ConfigError::Rejected { at: OriginPrefix::from(Some(setting)), message })
}

/// Checks that `value` is `*` or lists only log directories of this node.
pub(super) fn cordoned_dirs(layers: &Layers, value: &str) -> Result<(), String> {
    let dirs = layers.get("log.dirs").or_else(|| layers.get("log.dir"));
    let dirs = dirs.map(|setting| split_list(&setting.value)).unwrap_or_default();
    let mut missing = split_list(value);
    if missing == ["*"] {
        return Ok(());
    }
    // Tools take the paths from DescribeLogDirs, which reports them in their absolute form.
    let absolute: Vec<PathBuf> = dirs.iter().flat_map(std::path::absolute).collect();
    missing.retain(|dir| !dirs.contains(dir) && !absolute.contains(&PathBuf::from(dir)));
    // Kafka's messages, including the prefix that Scala's `require` adds.
    let reason = if missing.is_empty() {
        return Ok(());
    } else if missing.iter().any(|dir| dir == "*") {
        format!("When {CORDONED_KEY} is set to *, it must not contain other values")
    } else {
        format!(
            "All entries in {CORDONED_KEY} must be present in log.dirs or log.dir. Missing entries : {}",
            missing.join(", ")
        )
    };
    Err(format!("requirement failed: {reason}"))
}

/// Checks that each cleaner thread gets more than 1 MiB of the dedupe buffer.
fn dedupe_buffer(layers: &Layers) -> Result<(), ConfigError> {
    let key = "log.cleaner.dedupe.buffer.size";
    let threads = number(layers, "log.cleaner.threads")?.unwrap_or(1);
    let per_thread = number(layers, key)?.and_then(|bytes| bytes.checked_div(threads));
    if per_thread.is_some_and(|bytes| bytes <= 1 << 20) {
        // Kafka's message, including the prefix that Scala's `require` adds.
        let message = format!("requirement failed: {key} must be at least 1MB per cleaner thread.");
        return Err(ConfigError::Rejected { at: OriginPrefix::from(layers.get(key)), message });
    }
    Ok(())
}

fn number(layers: &Layers, key: &str) -> Result<Option<i64>, ConfigError> {
    match layers.value(key) {
        Ok(Some(Value::Number(number))) => Ok(Some(number)),
        Ok(_) => Ok(None),
        Err(invalid) => Err(ConfigError::value(key, layers.get(key), invalid)),
    }
}

/// Checks that the value of the first key does not exceed the value of the second.
fn at_most(layers: &Layers, min: &str, max: &str) -> Result<(), ConfigError> {
    if let (Some(low), Some(high)) = (number(layers, min)?, number(layers, max)?)
        && low > high
    {
        let given = layers.get(min).or(layers.get(max));
        let message = format!("{min}={low} must not be greater than {max}={high}");
        return Err(ConfigError::Rejected { at: OriginPrefix::from(given), message });
    }
    Ok(())
}

fn queued_bytes(layers: &Layers) -> Result<(), ConfigError> {
    const KEY: &str = "queued.max.request.bytes";
    let queued = number(layers, KEY)?.unwrap_or(-1);
    let largest = number(layers, "socket.request.max.bytes")?.unwrap_or(0);
    if queued > 0 && queued < largest {
        let reason = format!("must be larger or equal to socket.request.max.bytes={largest}");
        return Err(ConfigError::rejected(KEY, layers.get(KEY), reason));
    }
    Ok(())
}

fn per_ip(layers: &Layers) -> Result<(), ConfigError> {
    const KEY: &str = "max.connections.per.ip.overrides";
    let setting = layers.get(KEY);
    let overrides = per_ip_overrides(setting.map_or("", |setting| &setting.value));
    let Some(overrides) = overrides else {
        return Err(ConfigError::rejected(
            KEY,
            setting,
            "expected the format host:limit,host:limit",
        ));
    };
    if number(layers, "max.connections.per.ip")? == Some(0) && overrides.is_empty() {
        let reason = format!("can be set to zero only if {KEY} is set");
        let key = "max.connections.per.ip";
        return Err(ConfigError::rejected(key, layers.get(key), reason));
    }
    Ok(())
}

/// Returns the node ID from `node.id` or its legacy name `broker.id`. The default is 1.
pub(super) fn node_id(layers: &Layers) -> Result<BrokerId, ConfigError> {
    let new = number(layers, "node.id")?;
    let old = number(layers, "broker.id")?;
    let old_given = layers.get("broker.id");
    let new_given = layers.get("node.id");
    let id = match (new_given.and(new), old_given.and(old)) {
        (Some(new), Some(old)) if new != old => {
            let reason = format!("You must set node.id to the same value as broker.id ({old})");
            return Err(ConfigError::rejected("node.id", new_given, reason));
        }
        (Some(id), _) | (None, Some(id)) => id,
        (None, None) => 1,
    };
    i32::try_from(id).ok().and_then(BrokerId::from_wire).ok_or_else(|| {
        ConfigError::rejected("broker.id", old_given, "expected an integer from 0 to 2147483647")
    })
}
