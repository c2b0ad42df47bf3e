//! `barnabas config diff`: compares the configs of brokers, topics and files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use broker_admin::configs::{ConfigTarget, ConfigValueSource};
use broker_admin::{brokers, configs};
use broker_config::describe::{self, ConfigEntry, ConfigSource};
use broker_config::{BrokerConfig, Sources};
use clap::Args;
use node_common::sort::CollectBTree as _;
use serde::Serialize;

use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::table::table;

#[derive(Debug, Args)]
pub(in crate::cli) struct DiffArgs {
    /// A broker to compare. May be repeated [default: all].
    #[arg(long, value_name = "ID", conflicts_with = "topic")]
    broker: Vec<i32>,
    /// A topic to compare. May be repeated.
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,
    /// A server.properties file to compare with the brokers.
    #[arg(long, conflicts_with = "topic")]
    file: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

type Values = BTreeMap<String, Option<String>>;

/// The keys whose values differ, with the value for each compared resource.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
struct Differences(BTreeMap<String, BTreeMap<String, Option<String>>>);

impl DiffArgs {
    pub(super) fn run(&self, environment: Vec<(String, String)>) -> Result<(), Failure> {
        let (mut compared, defaults) = self.cluster.run(async |cluster| {
            let topics = self.topic.iter().cloned().map(ConfigTarget::Topic);
            let mut resources: Vec<ConfigTarget> = topics.collect();
            if resources.is_empty() {
                let ids =
                    if self.broker.is_empty() { cluster.brokers() } else { self.broker.clone() };
                if self.broker.is_empty() {
                    for id in brokers::fenced(&cluster).await?.iter().map(|entry| entry.broker_id) {
                        print_stderr(&format!("skipping broker {id}, which is offline"));
                    }
                }
                resources.extend(ids.into_iter().map(ConfigTarget::Broker));
            }
            let mut compared = BTreeMap::new();
            let mut defaults = Values::new();
            for resource in resources {
                let configs = configs::describe(&cluster, &resource).await?;
                for entry in configs.iter().filter(|it| it.source == ConfigValueSource::Default) {
                    defaults.insert(entry.name.clone(), entry.value.clone());
                }
                let values: Values =
                    configs.into_iter().map(|entry| (entry.name, entry.value)).collect();
                compared.insert(resource.to_string(), values);
            }
            Ok((compared, defaults))
        })?;
        if let Some(file) = &self.file {
            let sources = Sources { file: Some(file.clone()), environment, ..Sources::default() };
            let loaded = BrokerConfig::load(&sources).map_err(|error| {
                Failure::new(format!("{error}; run barnabas config check to see all errors"))
                    .keep_lines()
            })?;
            compared.insert(file.display().to_string(), file_values(&loaded.config, &defaults));
        }
        if compared.len() < 2 {
            return Err(Failure::usage(
                "nothing to compare with; add another --broker or --topic, or a --file",
            ));
        }
        self.output.show(&differences(&compared))
    }
}

/// Returns the values of a file. A default that depends on the memory comes from the brokers' `defaults`, because this
/// machine may have another size.
fn file_values(config: &BrokerConfig, defaults: &Values) -> Values {
    let value = |entry: ConfigEntry| {
        let is_derived =
            entry.source == ConfigSource::Default && config.memory_default(&entry.name).is_some();
        let value =
            if is_derived { defaults.get(&entry.name).cloned().flatten() } else { entry.value };
        (entry.name, value)
    };
    describe::broker(config).into_iter().map(value).collect()
}

fn differences(compared: &BTreeMap<String, Values>) -> Differences {
    let keys: BTreeSet<&String> = compared.values().flat_map(BTreeMap::keys).collect_btree();
    let difference = |key: &String| {
        let value = |values: &Values| values.get(key).cloned().flatten();
        let all: BTreeMap<String, Option<String>> =
            compared.iter().map(|(name, values)| (name.clone(), value(values))).collect_btree();
        let distinct: BTreeSet<&Option<String>> = all.values().collect_btree();
        (distinct.len() > 1).then_some((key.clone(), all))
    };
    Differences(keys.into_iter().filter_map(difference).collect())
}

impl Printable for Differences {
    fn text(&self) -> String {
        let Some(first) = self.0.values().next() else { return "No differences.\n".to_owned() };
        // Do not uppercase the headings, because one may be a file name.
        let headings = first.keys().cloned();
        let mut rows = vec![["KEY".to_owned()].into_iter().chain(headings).collect::<Vec<_>>()];
        rows.extend(self.0.iter().map(|(key, values)| {
            let values =
                values.values().map(|entry| entry.clone().unwrap_or_else(|| "-".to_owned()));
            [key.clone()].into_iter().chain(values).collect()
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_only_differing_keys() {
        let values = |pairs: &[(&str, &str)]| -> Values {
            pairs
                .iter()
                .map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())))
                .collect()
        };
        let compared = BTreeMap::from([
            ("broker 1".to_owned(), values(&[("same", "1"), ("other", "1"), ("only", "x")])),
            ("broker 2".to_owned(), values(&[("same", "1"), ("other", "2")])),
        ]);
        let text = differences(&compared).text();
        assert_eq!(text, "KEY    broker 1  broker 2\nonly   x         -\nother  1         2\n");
    }
}
