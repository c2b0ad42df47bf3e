//! Topic policies: the cluster-wide configs `barnabas.policy.NAME.RULE`, which restrict the names, partitions, replicas
//! and configs of topics. The controller checks changes with them, and `doctor` checks existing topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use controller::error::ApiError;
use controller::image::configs::{DEFAULT_DELETION_PROTECTION, ResourceConfigs};
use node_common::internal_topics;
use node_common::pattern::Pattern;
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::ErrorCode;

use crate::table::{self, ConfigKey, ConfigType, POLICY_PREFIX, Scope};
use crate::value;

/// The topic configs for which a negative value sets no limit.
const RETENTION_KEYS: [&str; 4] =
    ["local.retention.bytes", "local.retention.ms", "retention.bytes", "retention.ms"];

const VIOLATES: &str = "violates policy";

const KEY_FORM: &str = "expected barnabas.policy.NAME.RULE, where NAME has no dots and RULE is topics, exclude, \
    mode, name.pattern, partitions, replication.factor or config.KEY";

/// Returns whether a broker config can be set only dynamically and for all brokers. Otherwise its effect would depend
/// on which node is the active controller.
pub(crate) fn is_cluster_default_only(name: &str) -> bool {
    name.starts_with(POLICY_PREFIX) || name == DEFAULT_DELETION_PROTECTION
}

/// The property of a topic that a rule restricts.
#[derive(Clone, Copy, Debug)]
pub enum Subject {
    Name,
    Partitions,
    ReplicationFactor,
    Config(&'static ConfigKey),
}

/// A rule that a topic does not satisfy.
#[derive(Debug)]
pub struct Violation {
    /// Whether the policy rejects changes. Otherwise it only warns.
    pub is_enforced: bool,
    /// A phrase that follows the name of the topic, with the policy, the value and the limit.
    pub message: String,
}

/// All topic policies of a cluster.
#[derive(Debug, Default)]
pub struct Policies {
    by_name: BTreeMap<String, Policy>,
    /// A message for each invalid key. Such a key is ignored. Only another release can have stored it.
    pub errors: Vec<String>,
}

#[derive(Debug, Default)]
struct Policy {
    /// `None` selects all topics.
    topics: Option<Pattern>,
    exclude: Option<Pattern>,
    only_warns: bool,
    rules: Vec<Rule>,
}

#[derive(Debug)]
struct Rule {
    subject: Subject,
    /// The configured text, for messages.
    limit: String,
    /// A value must satisfy one of these.
    allowed: Vec<Allowed>,
}

#[derive(Debug)]
enum Allowed {
    Pattern(Pattern),
    /// Both ends are inclusive.
    Range(f64, f64),
    Text(String),
}

impl Policies {
    /// Parses the policies among the cluster-wide dynamic configs.
    pub fn parse(configs: &BTreeMap<&str, &str>) -> Self {
        let mut policies = Self::default();
        for (key, text) in configs {
            let Some(rest) = key.strip_prefix(POLICY_PREFIX) else { continue };
            let (name, rule) =
                rest.split_once('.').filter(|(name, _)| !name.is_empty()).unwrap_or_default();
            let policy = policies.by_name.entry(name.to_owned()).or_default();
            if let Err(reason) = policy.set(rule, text.trim()) {
                policies.errors.push(format!("{key}={text} is invalid: {reason}"));
            }
        }
        policies
    }

    /// Returns the subject of each rule.
    pub fn subjects(&self) -> Vec<Subject> {
        self.by_name.values().flat_map(|policy| &policy.rules).map(|rule| rule.subject).collect()
    }

    /// Returns the rules that a topic violates. `value_of` returns a value as DescribeConfigs formats it, or `None` to
    /// skip the rules for that subject.
    pub fn violations(
        &self,
        topic: &str,
        value_of: &dyn Fn(Subject) -> Option<String>,
    ) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (name, policy) in self.by_name.iter().filter(|(_, policy)| policy.selects(topic)) {
            for rule in &policy.rules {
                let Some(value) = value_of(rule.subject).filter(|value| !rule.allows(value)) else {
                    continue;
                };
                let message = format!("{VIOLATES} {name}: {}", rule.explain(&value));
                violations.push(Violation { is_enforced: !policy.only_warns, message });
            }
        }
        violations
    }
}

impl Policy {
    fn set(&mut self, rule: &str, text: &str) -> Result<(), String> {
        match (rule, text) {
            ("topics", _) => self.topics = Some(pattern(text)?),
            ("exclude", _) => self.exclude = Some(pattern(text)?),
            ("mode", "enforce" | "warn") => self.only_warns = text == "warn",
            ("mode", _) => return Err("expected enforce or warn".to_owned()),
            _ => self.rules.push(Rule::parse(Subject::parse(rule)?, text)?),
        }
        Ok(())
    }

    fn selects(&self, topic: &str) -> bool {
        internal_topics::find(topic).is_none()
            && self.topics.as_ref().is_none_or(|pattern| pattern.matches(topic))
            && self.exclude.as_ref().is_none_or(|pattern| !pattern.matches(topic))
    }
}

fn pattern(text: &str) -> Result<Pattern, String> {
    Pattern::new(text).map_err(|error| format!("expected a regular expression: {error}"))
}

impl Subject {
    fn parse(rule: &str) -> Result<Self, String> {
        match (rule, rule.strip_prefix("config.")) {
            ("name.pattern", _) => Ok(Self::Name),
            ("partitions", _) => Ok(Self::Partitions),
            ("replication.factor", _) => Ok(Self::ReplicationFactor),
            (_, Some(name)) => table::find(Scope::Topic, name)
                .map(Self::Config)
                .ok_or_else(|| format!("{name} is not a topic config")),
            (_, None) => Err(KEY_FORM.to_owned()),
        }
    }

    /// Parses a number. Unlimited retention is infinite, so that it exceeds every maximum.
    fn number(self, text: &str) -> Option<f64> {
        let number: f64 = text.trim().parse().ok()?;
        let is_retention = matches!(self, Self::Config(key) if RETENTION_KEYS.contains(&key.name));
        Some(if is_retention && number < 0.0 { f64::INFINITY } else { number })
    }

    /// Parses one element of a list of allowed values and ranges.
    fn allowed(self, text: &str) -> Result<Allowed, String> {
        if let Self::Config(key) = self
            && matches!(key.kind, ConfigType::Boolean | ConfigType::String | ConfigType::List)
        {
            let value = value::parse(key, key.name, text)
                .map_err(|invalid| format!("expected {}", invalid.allowed))?;
            return Ok(Allowed::Text(value.to_string()));
        }
        let (min, max) = text.split_once("..").unwrap_or((text, text));
        let bound =
            |text: &str, open: f64| if text.is_empty() { Some(open) } else { self.number(text) };
        match (bound(min, f64::NEG_INFINITY), bound(max, f64::INFINITY)) {
            (Some(min), Some(max)) if min <= max && !text.is_empty() => {
                Ok(Allowed::Range(min, max))
            }
            _ => {
                Err("expected numbers or ascending ranges, such as 3, 1..50, 2.. or ..50"
                    .to_owned())
            }
        }
    }
}

impl Rule {
    fn parse(subject: Subject, text: &str) -> Result<Self, String> {
        let allowed = match subject {
            Subject::Name => vec![Allowed::Pattern(pattern(text)?)],
            _ => text
                .split(',')
                .map(|part| subject.allowed(part.trim()))
                .collect::<Result<Vec<_>, _>>()?,
        };
        Ok(Self { subject, limit: text.to_owned(), allowed })
    }

    /// Returns whether the value, or each element of a list, is allowed.
    fn allows(&self, value: &str) -> bool {
        value.split(',').all(|element| {
            self.allowed.iter().any(|allowed| match allowed {
                Allowed::Pattern(pattern) => pattern.matches(element),
                Allowed::Range(min, max) => self
                    .subject
                    .number(element)
                    .is_some_and(|number| (*min..=*max).contains(&number)),
                Allowed::Text(text) => text == element,
            })
        })
    }

    fn explain(&self, value: &str) -> String {
        let limit = &self.limit;
        let subject = match self.subject {
            Subject::Name => return format!("the name must match '{limit}'"),
            Subject::Partitions => "the partition count",
            Subject::ReplicationFactor => "the replication factor",
            Subject::Config(key) => key.name,
        };
        let note = if self.subject.number(value).is_some_and(f64::is_infinite) {
            " (unlimited)"
        } else {
            ""
        };
        format!("{subject} is '{value}'{note}, but the policy allows '{limit}'")
    }
}

/// Returns whether a topic policy caused `error`. The limits on the size of the metadata use the same error code.
pub fn is_violation(error: &ApiError) -> bool {
    error.code == ErrorCode::PolicyViolation
        && error.message.as_ref().is_some_and(|message| message.contains(VIOLATES))
}

/// Returns a value of a topic config as [`Policies::violations`] expects it, or `None` if it is invalid.
pub fn canonical(key: &ConfigKey, text: &str) -> Option<String> {
    value::parse(key, key.name, text).ok().map(|value| value.to_string())
}

/// Returns whether the message of a rejection names `policy` as a cause.
pub fn is_rejection_by(policy: &str, message: &str) -> bool {
    message.contains(&format!("{VIOLATES} {policy}: "))
}

/// Applies the policies to requested changes, and counts the violations.
#[derive(Debug, Default)]
pub struct PolicyEnforcer {
    /// The cluster-wide configs of the last check and their policies, so that patterns are compiled once.
    cache: Mutex<(ResourceConfigs, Arc<Policies>)>,
    rejected: AtomicU64,
    warned: AtomicU64,
}

impl PolicyEnforcer {
    /// Fails if the values violate an enforced policy in `defaults`, and logs the violations of other policies.
    pub(crate) fn check(
        &self,
        defaults: &ResourceConfigs,
        topic: &str,
        value_of: &dyn Fn(Subject) -> Option<String>,
    ) -> Result<(), ApiError> {
        let mut reasons = Vec::new();
        for Violation { is_enforced, message } in
            self.policies(defaults).violations(topic, value_of)
        {
            if is_enforced {
                self.rejected.fetch_add(1, Ordering::Relaxed);
                reasons.push(format!("Topic {topic} {message}."));
            } else {
                self.warned.fetch_add(1, Ordering::Relaxed);
                tracing::warn!("Topic {topic} {message}");
            }
        }
        if reasons.is_empty() {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::PolicyViolation,
            node_common::logging::truncated(reasons.join(" ")),
        ))
    }

    fn policies(&self, defaults: &ResourceConfigs) -> Arc<Policies> {
        let mut cache = self.cache.lock();
        if cache.0 != *defaults {
            let configs: BTreeMap<&str, &str> =
                defaults.iter().map(|(name, text)| (&**name, &**text)).collect();
            let policies = Policies::parse(&configs);
            for error in &policies.errors {
                tracing::error!("Ignoring a part of a topic policy: {error}");
            }
            *cache = (defaults.clone(), Arc::new(policies));
        }
        Arc::clone(&cache.1)
    }

    /// Adds the number of violations that this node has found as the active controller.
    pub fn collect(&self, out: &mut Exposition) {
        let help = "Rules of topic policies that requests have violated.";
        for (mode, count) in [("enforce", &self.rejected), ("warn", &self.warned)] {
            let count = count.load(Ordering::Relaxed);
            out.counter("barnabas_topic_policy_violations_total", help, &[("mode", mode)], count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(rule: &str, limit: &str) -> Policies {
        let key = format!("barnabas.policy.p.{rule}");
        Policies::parse(&BTreeMap::from([(key.as_str(), limit)]))
    }

    #[test]
    fn rules_separate_allowed_and_forbidden_values() {
        for (rule, limit, allowed, forbidden) in [
            ("name.pattern", "a{1,2}", "aa", "aab"),
            ("partitions", "1, 3..5", "5", "2"),
            ("replication.factor", "3..", "3", "2"),
            ("config.retention.ms", "..1000", "1000", "-1"),
            ("config.retention.ms", "1000..", "-1", "999"),
            ("config.retention.ms", "..1000,-1", "-1", "1001"),
            ("config.min.cleanable.dirty.ratio", "0.1..0.5", "0.5", "0.51"),
            ("config.cleanup.policy", "delete", "delete", "delete,compact"),
            ("config.cleanup.policy", "compact,delete", "delete,compact", ""),
            ("config.unclean.leader.election.enable", "FALSE", "false", "true"),
        ] {
            let policies = policy(rule, limit);
            let count = |topic: &str, value: &str| {
                policies.violations(topic, &|_| Some(value.to_owned())).len()
            };
            let counts = [
                count("t", allowed),
                count("t", forbidden),
                count(internal_topics::OFFSETS_TOPIC, forbidden),
            ];
            assert_eq!(counts, [0, 1, 0], "{rule}={limit}");
        }
    }

    #[test]
    fn invalid_rules_are_reported() {
        for (rule, limit) in [
            ("partition", "1"),
            ("partitions", ""),
            ("partitions", "5..1"),
            ("partitions", "1-5"),
            ("partitions", "NaN"),
            ("mode", "off"),
            ("topics", "("),
            ("config.retention", "1"),
            ("config.cleanup.policy", "compacted"),
        ] {
            assert_eq!(policy(rule, limit).errors.len(), 1, "{rule}={limit}");
        }
    }
}
