//! Emulates `kafka-console-consumer`. Without `--group` it uses no group, so Read on the topic is sufficient.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use broker_client::admin::configs;
use broker_client::admin::configs::Resource;
use broker_client::cluster::Cluster;
use broker_client::consumer::offsets::Place;
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use clap::{Parser, ValueEnum};

use super::Options;
use super::nodes::{Bootstrap, PATIENCE, Properties};
use crate::cli::consume::delivery::Delivery;
use crate::cli::consume::end::{Silence, Stop};
use crate::cli::consume::kafka_form::{Deserializer, KafkaForm};
use crate::cli::consume::printer::Printer;
use crate::cli::consume::reading::Until;
use crate::cli::consume::{Range, Reader};
use crate::cli::failure::Failure;

/// Consume records from a topic (compatible with kafka-console-consumer.sh).
#[derive(Debug, Parser)]
pub(super) struct ConsoleConsumer {
    #[command(flatten)]
    bootstrap: Bootstrap,
    #[arg(long)]
    topic: String,
    #[arg(long, conflicts_with = "group")]
    partition: Option<i32>,
    /// earliest, latest or a number.
    #[arg(long, requires = "partition", value_parser = place)]
    offset: Option<Place>,
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Exit after this many records; -1 means no limit.
    #[arg(long, allow_negative_numbers = true, value_name = "N")]
    max_messages: Option<i64>,
    /// Exit if no record arrives for this long; -1 means no timeout.
    #[arg(long, allow_negative_numbers = true, value_name = "MS")]
    timeout_ms: Option<i64>,
    #[arg(long)]
    group: Option<String>,
    /// A formatter property, such as print.key, print.headers or key.separator.
    #[arg(long, alias = "formatter-property", value_name = "KEY=VALUE")]
    property: Vec<String>,
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Client properties file.
    #[arg(long = "consumer.config", alias = "command-config", value_name = "FILE")]
    consumer_config: Option<PathBuf>,
    #[arg(long, alias = "command-property", value_name = "KEY=VALUE")]
    consumer_property: Vec<String>,
    #[arg(long, value_enum)]
    isolation_level: Option<IsolationLevel>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationLevel {
    ReadCommitted,
    ReadUncommitted,
}

fn place(text: &str) -> Result<Place, String> {
    match text {
        "earliest" => Ok(Place::Start),
        "latest" => Ok(Place::End),
        _ => match text.parse() {
            Ok(offset) if offset >= 0 => Ok(Place::Offset(offset)),
            _ => Err("Valid values are 'earliest', 'latest', or a non-negative long.".to_owned()),
        },
    }
}

impl Options for ConsoleConsumer {
    fn run(self) -> Result<(), Failure> {
        let properties =
            Properties::read(self.consumer_config.as_deref(), &self.consumer_property)?;
        let formatter = Properties::read(self.formatter_config.as_deref(), &self.property)?;
        let form = self.form(&formatter)?;
        let group = self.group.as_deref().or(properties.get("group.id"));
        let limit = self.timeout_ms.and_then(|ms| u64::try_from(ms).ok());
        let silence = limit.map(|ms| Silence::new(Duration::from_millis(ms)));
        let count = self.max_messages.and_then(|count| u64::try_from(count).ok());
        let mut printer = Printer::as_kafka(&self.topic, form, count, silence.clone());
        let range = self.range(&properties)?;
        if count == Some(0) {
            return tell_count(0);
        }
        self.bootstrap.run(&properties, async |cluster| {
            // Like Kafka's consumer, create the topic if the cluster allows auto-creation.
            Topic::find_or_create(&cluster, &self.topic).await?;
            if formatter.is_true("print.timestamp") {
                printer.name_times(time_type(&cluster, &self.topic).await);
            }
            let stop = Stop::new(true)?;
            let stop = match silence {
                Some(silence) => stop.or_silence(silence),
                None => stop,
            };
            let partitions = self.partition.as_slice();
            let reader = Reader { topic: &self.topic, partitions, group, range };
            let delivery = Delivery::patient();
            let read = reader.read(&cluster, (&mut printer, &delivery), stop).await;
            tell_count(printer.printed())?;
            read
        })
    }
}

/// Prints Kafka's final line, which scripts depend on.
fn tell_count(count: u64) -> Result<(), Failure> {
    Ok(writeln!(io::stderr(), "Processed a total of {count} messages")?)
}

impl ConsoleConsumer {
    fn range(&self, properties: &Properties) -> Result<Range, Failure> {
        let from = match (self.offset, properties.get("auto.offset.reset")) {
            (Some(place), _) => place,
            _ if self.from_beginning => Place::Start,
            (None, Some("earliest")) => Place::Start,
            (None, None | Some("latest")) => Place::End,
            (None, Some(other)) => {
                return Err(Failure::new(format!(
                    "auto.offset.reset={other} is not supported; use earliest or latest"
                )));
            }
        };
        let level = match self.isolation_level {
            Some(level) => level,
            None if properties.get("isolation.level") == Some("read_committed") => {
                IsolationLevel::ReadCommitted
            }
            None => IsolationLevel::ReadUncommitted,
        };
        let isolation = match level {
            IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
            IsolationLevel::ReadUncommitted => Isolation::ReadUncommitted,
        };
        Ok(Range { from, until: Until::Never, isolation, patience: PATIENCE })
    }

    fn form(&self, properties: &Properties) -> Result<KafkaForm, Failure> {
        let text =
            |key, missing: &str| properties.exact(key).unwrap_or(missing).as_bytes().to_vec();
        let deserializer = |class: &Option<String>, key: &str| {
            let Some(name) = properties.get(key).or(class.as_deref()) else {
                return Ok(Deserializer::Text);
            };
            Deserializer::from_name(name)
                .ok_or_else(|| Failure::new(format!("{key}={name} is not supported")))
        };
        let key = deserializer(&self.key_deserializer, "key.deserializer")?;
        let value = deserializer(&self.value_deserializer, "value.deserializer")?;
        let has_value =
            properties.get("print.value").is_none() || properties.is_true("print.value");
        Ok(KafkaForm {
            timestamp: None,
            has_partition: properties.is_true("print.partition"),
            has_offset: properties.is_true("print.offset"),
            has_headers: properties.is_true("print.headers"),
            key: properties.is_true("print.key").then_some(key),
            value: has_value.then_some(value),
            separator: text("key.separator", "\t"),
            end: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null: text("null.literal", "null"),
        })
    }
}

/// Returns the topic's timestamp type, which defaults to `CreateTime`.
async fn time_type(cluster: &Cluster, topic: &str) -> &'static str {
    let configs = configs::describe(cluster, &Resource::Topic(topic.to_owned())).await;
    let is_the_brokers = configs.into_iter().flatten().any(|config| {
        config.name == "message.timestamp.type" && config.value.as_deref() == Some("LogAppendTime")
    });
    if is_the_brokers { "LogAppendTime" } else { "CreateTime" }
}
