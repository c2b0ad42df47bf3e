//! `barnabas config explain`: shows a key's entry in the config table.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use broker_config::hint::nearest;
use broker_config::table;
use broker_config::table::{ConfigKey, Scope, Support, UpdateMode};
use broker_config::value::allowed;
use broker_config::{DEFAULT_LISTENER, IMMUTABLE_TOPIC_KEYS};
use clap::Args;
use node_common::sort::CollectBTree as _;
use serde::Serialize;

use crate::cli::failure::Failure;
use crate::cli::session::{OutputArgs, Printable};
use crate::cli::table::{Row, heading, table as write_table};

const SCOPES: [Scope; 4] = [Scope::Topic, Scope::Broker, Scope::Group, Scope::ClientMetrics];

#[derive(Debug, Args)]
pub(in crate::cli) struct ExplainArgs {
    /// A config key, or part of one to list the matching keys.
    key: String,
    #[command(flatten)]
    output: OutputArgs,
}

/// The documentation of a key in one scope. The same key can exist for both topics and brokers.
#[derive(Debug, Serialize)]
struct KeyDocumentation {
    key: &'static str,
    scope: &'static str,
    documentation: &'static str,
    #[serde(rename = "type")]
    kind: &'static str,
    allowed: String,
    /// The broker configs that bound the value of a group config.
    bounded_by: Vec<&'static str>,
    default: Option<&'static str>,
    /// The broker configs that provide the default, in order of precedence.
    default_from: Vec<&'static str>,
    /// The topic configs that override this broker config.
    overridden_by: Vec<&'static str>,
    update_mode: &'static str,
    /// Whether Barnabas implements the config.
    has_effect: bool,
    /// Why the key is ignored, if it is.
    ignored: Option<String>,
}

impl ExplainArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let of = |scope: Scope| Some(explain(scope, find(scope, &self.key)?));
        let explained: Vec<KeyDocumentation> = SCOPES.into_iter().filter_map(of).collect();
        if !explained.is_empty() {
            return self.output.show(&explained);
        }
        match &search(&self.key)[..] {
            [] => Err(Failure::new(unknown_key_message(&self.key))),
            keys => self.output.show(&keys.to_vec()),
        }
    }
}

/// Looks up a key, which may have a listener prefix.
fn find(scope: Scope, key: &str) -> Option<&'static ConfigKey> {
    let without_listener = || table::find(scope, table::strip_listener_prefix(key)?);
    table::find(scope, key).or_else(without_listener)
}

fn explain(scope: Scope, key: &'static ConfigKey) -> KeyDocumentation {
    let is_overriding =
        |topic: &&ConfigKey| scope == Scope::Broker && topic.broker_defaults.contains(&key.name);
    let update_mode = match (scope, key.update) {
        (Scope::Broker, UpdateMode::ReadOnly) => "require a restart",
        (Scope::Broker, UpdateMode::PerBroker) => "dynamic, per broker",
        (Scope::Broker, UpdateMode::ClusterWide) => "dynamic, per broker or cluster-wide",
        (Scope::Topic, _) if IMMUTABLE_TOPIC_KEYS.contains(&key.name) => "only at topic creation",
        (Scope::Topic | Scope::Group | Scope::ClientMetrics, _) => "dynamic",
    };
    KeyDocumentation {
        key: key.name,
        scope: scope.noun(),
        documentation: key.doc,
        kind: key.kind.name(),
        allowed: allowed(key),
        bounded_by: match scope {
            Scope::Group => table::group_bounds(key.name).into_iter().flatten().collect(),
            Scope::Topic | Scope::Broker | Scope::ClientMetrics => Vec::new(),
        },
        default: if key.name == "listeners" { Some(DEFAULT_LISTENER) } else { key.default },
        default_from: match scope {
            Scope::Broker => {
                let all = table::broker_synonyms(key.name).into_iter();
                all.skip_while(|name| *name != key.name).skip(1).collect()
            }
            _ => key.broker_defaults.to_vec(),
        },
        overridden_by: table::keys(Scope::Topic)
            .filter(is_overriding)
            .map(|entry| entry.name)
            .collect(),
        update_mode,
        has_effect: key.support == Support::Implemented,
        ignored: key.support.ignored_label().map(|label| format!("{label}: {}", key.reason)),
    }
}

/// A key in a search result.
#[derive(Clone, Debug, Serialize)]
struct KeySummary {
    key: &'static str,
    documentation: &'static str,
}

/// Returns the documentation of all public keys, by name.
fn public_keys() -> BTreeMap<&'static str, &'static str> {
    let public = SCOPES.into_iter().flat_map(table::keys).filter(|key| !key.internal);
    public.map(|key| (key.name, key.doc)).collect()
}

/// Returns the keys whose names contain `part`.
fn search(part: &str) -> Vec<KeySummary> {
    let keys = public_keys().into_iter().filter(|(key, _)| key.contains(part));
    keys.map(|(key, documentation)| KeySummary { key, documentation }).collect()
}

/// Returns the error for an unknown key, with a similar key or word if there is one.
fn unknown_key_message(typed: &str) -> String {
    let names = public_keys();
    let words: BTreeSet<&str> = names.keys().flat_map(|name| name.split('.')).collect_btree();
    let near = nearest(typed, names.keys().copied()).or_else(|| nearest(typed, words.into_iter()));
    match near {
        Some(near) => format!("unknown config {typed}; did you mean {near}?"),
        None => format!(
            "no config matches {typed}; for client configs, see your client's documentation"
        ),
    }
}

impl Printable for Vec<KeySummary> {
    fn text(&self) -> String {
        let summary = |entry: &KeySummary| {
            let sentence = entry.documentation.split(". ").next().unwrap_or_default();
            sentence.split("; ").next().unwrap_or_default().trim_end_matches('.')
        };
        let row = |entry: &KeySummary| vec![entry.key.to_owned(), summary(entry).to_owned()];
        let rows: Vec<Row> =
            [heading(&["KEY", "DESCRIPTION"])].into_iter().chain(self.iter().map(row)).collect();
        let mut out = String::new();
        write_table(&mut out, &rows);
        out
    }
}

impl Printable for Vec<KeyDocumentation> {
    fn text(&self) -> String {
        let mut out = String::new();
        for (index, entry) in self.iter().enumerate() {
            if index > 0 {
                out.push('\n');
            }
            entry.write(&mut out);
        }
        out
    }
}

impl KeyDocumentation {
    fn write(&self, out: &mut String) {
        // Writing to a string cannot fail.
        let _ = writeln!(out, "{} ({})\n  {}\n", self.key, self.scope, self.documentation);
        let mut line = |name: &str, value: &str| {
            let _ = writeln!(out, "  {name:9}{value}");
        };
        let default = match (&self.default_from[..], self.default) {
            ([], None) => "none".to_owned(),
            ([], Some("")) => "empty".to_owned(),
            ([], Some(default)) => default.to_owned(),
            (keys, _) => format!("the broker's {}", keys.join(", ")),
        };
        line("allowed", &self.allowed);
        if !self.bounded_by.is_empty() {
            line("within", &format!("the broker's {}", self.bounded_by.join(" and ")));
        }
        line("default", &default);
        if !self.overridden_by.is_empty() {
            line("topics", &format!("override it with {}", self.overridden_by.join(", ")));
        }
        line("changes", self.update_mode);
        if let Some(reason) = &self.ignored {
            line("ignored", reason);
        } else if !self.has_effect {
            line("rejected", "the broker fails to start if this is set to an unsupported value");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_key_suggests_similar_keys() {
        assert!(unknown_key_message("retention.mss").contains("did you mean retention.ms?"));
        assert!(unknown_key_message("retenton").contains("did you mean retention?"));
        let zstd = search("zstd").text();
        assert!(zstd.starts_with("KEY") && zstd.contains("compression.zstd.level"), "{zstd}");
        assert!(unknown_key_message("nothing-of-the-kind").contains("no config matches"));
    }

    #[test]
    fn group_key_lists_its_bounds() {
        let bounded_by = |name| explain(Scope::Group, find(Scope::Group, name).unwrap()).bounded_by;
        let bounds =
            ["group.share.min.delivery.count.limit", "group.share.max.delivery.count.limit"];
        assert_eq!(bounded_by("share.delivery.count.limit"), bounds);
        assert_eq!(
            bounded_by("streams.num.standby.replicas"),
            ["group.streams.max.standby.replicas"]
        );
        assert!(bounded_by("share.isolation.level").is_empty());
    }

    #[test]
    fn the_default_of_listeners_is_what_a_node_binds() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "node.id=1").unwrap();
        let sources =
            broker_config::Sources { file: Some(file.path().into()), ..Default::default() };
        let config = broker_config::BrokerConfig::load(&sources).unwrap().config;
        let shown = explain(Scope::Broker, find(Scope::Broker, "listeners").unwrap()).default;
        assert_eq!(shown, Some(&*config.listeners.bound[0].to_string()));
    }

    #[test]
    fn an_ignored_key_shows_the_reason() {
        let key = find(Scope::Broker, "num.io.threads").unwrap();
        let text = vec![explain(Scope::Broker, key)].text();
        assert!(
            text.contains("ignored  not applicable: Barnabas runs one worker thread"),
            "{text}"
        );
    }
}
