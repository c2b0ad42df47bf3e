//! Emulates `kafka-console-consumer`. Without `--group` it uses no group, so Read on the topic is sufficient.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use broker_admin::configs;
use broker_admin::configs::ConfigTarget;
use broker_client::cluster::Cluster;
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use broker_records::consumer::Subscription;
use broker_records::offsets::Position;
use clap::{Parser, ValueEnum};
use node_common::pattern::Pattern;

use super::nodes::{BootstrapArgs, ClientProperties, DEFAULT_TIMEOUT};
use super::topics::include_list;
use super::{ToolOptions, print};
use crate::cli::consume::fetch_loop::Until;
use crate::cli::consume::printer::kafka_printer;
use crate::cli::consume::stop::StopSignal;
use crate::cli::consume::{ReadRange, TopicReader};
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use broker_records::print::IdleTimer;
use broker_records::print::delivery::StdoutWriter;
use broker_records::print::kafka_format::{Deserializer, KafkaFormat};

/// Consume records from a topic (compatible with kafka-console-consumer.sh).
#[derive(Debug, Parser)]
pub(super) struct ConsoleConsumer {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,
    /// Consume the topics whose whole name matches, including those that are created later. Commas separate alternatives.
    #[arg(
        long,
        alias = "whitelist",
        value_name = "REGEX",
        value_parser = include_list,
        conflicts_with_all = ["topic", "partition"]
    )]
    include: Option<Pattern>,
    #[arg(long, conflicts_with = "group")]
    partition: Option<i32>,
    /// earliest, latest or a number.
    #[arg(long, requires = "partition", value_parser = parse_offset)]
    offset: Option<Position>,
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
    /// Kafka's DefaultMessageFormatter or NoOpMessageFormatter.
    #[arg(long, value_name = "CLASS")]
    formatter: Option<String>,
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
    /// Has no effect, because a record that its deserializer cannot read is always printed unchanged.
    #[arg(long = "skip-message-on-error")]
    _skip_message_on_error: bool,
    /// Print shutdown_complete at the end.
    #[arg(long)]
    enable_systest_events: bool,
}

/// The packages of the formatters, before and since Kafka 3.8.
const FORMATTER_PACKAGES: [&str; 2] = ["kafka.tools.", "org.apache.kafka.tools.consumer."];

/// The alternative to a Java class that formats records.
const DECODING_ADVICE: &str = "use barnabas consume, which has --format and --json, and decodes \
                               records with a schema and those of internal topics";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationLevel {
    ReadCommitted,
    ReadUncommitted,
}

fn parse_offset(text: &str) -> Result<Position, String> {
    match text {
        "earliest" => Ok(Position::Start),
        "latest" => Ok(Position::End),
        _ => match text.parse() {
            Ok(offset) if offset >= 0 => Ok(Position::Offset(offset)),
            _ => Err("Valid values are 'earliest', 'latest', or a non-negative long.".to_owned()),
        },
    }
}

impl ToolOptions for ConsoleConsumer {
    fn run(self) -> Result<(), Failure> {
        let properties =
            ClientProperties::read(self.consumer_config.as_deref(), &self.consumer_property)?;
        let formatter = self.formatter_properties()?;
        let format = self.record_format(&formatter)?;
        let group = self.group.as_deref().or(properties.get("group.id"));
        let limit = self.timeout_ms.and_then(|ms| u64::try_from(ms).ok());
        let idle_timer = limit.map(|ms| IdleTimer::new(Duration::from_millis(ms)));
        let count = self.max_messages.and_then(|count| u64::try_from(count).ok());
        let mut printer = kafka_printer(format, count);
        printer.idle_timer.clone_from(&idle_timer);
        let range = self.range(&properties)?;
        if count == Some(0) {
            return self.finish(0);
        }
        let subscription = match &self.include {
            Some(pattern) => Subscription::Pattern(pattern.clone()),
            None => Subscription::Names(self.topic.iter().cloned().collect()),
        };
        self.bootstrap.run(&properties, async |cluster| {
            // Like Kafka's consumer, create the topic if the cluster allows auto-creation.
            if let Some(topic) = &self.topic {
                Topic::find_or_create(&cluster, topic).await?;
            }
            if formatter.is_true("print.timestamp") {
                printer.set_timestamp_label(timestamp_type(&cluster, &subscription).await);
            }
            let stop = StopSignal::new(true)?;
            let stop = match idle_timer {
                Some(idle_timer) => stop.or_idle(idle_timer),
                None => stop,
            };
            let partitions = self.partition.as_slice();
            let reader = TopicReader { subscription: &subscription, partitions, group, range };
            let delivery = StdoutWriter::non_blocking();
            let read = reader.read(&cluster, (&mut printer, &delivery), stop).await;
            self.finish(printer.printed())?;
            read
        })
    }
}

impl ConsoleConsumer {
    /// Prints Kafka's final lines, which scripts depend on.
    fn finish(&self, count: u64) -> Result<(), Failure> {
        writeln!(io::stderr(), "Processed a total of {count} messages")?;
        if self.enable_systest_events { print("shutdown_complete\n") } else { Ok(()) }
    }

    /// Returns the properties with which the default formatter prints what the chosen one would.
    fn formatter_properties(&self) -> Result<ClientProperties, Failure> {
        if let Some(class) = &self.formatter {
            match FORMATTER_PACKAGES.iter().find_map(|package| class.strip_prefix(package)) {
                Some("DefaultMessageFormatter") => {}
                Some("NoOpMessageFormatter") => {
                    return ClientProperties::read(None, &["print.value=false".to_owned()]);
                }
                _ => {
                    return Err(Failure::new(format!(
                        "--formatter {class} is a Java class, which Barnabas cannot load; \
                         {DECODING_ADVICE}"
                    )));
                }
            }
        }
        let properties = ClientProperties::read(self.formatter_config.as_deref(), &self.property)?;
        for key in ["print.epoch", "print.delivery", "headers.deserializer"] {
            if properties.get(key).is_some_and(|value| !value.eq_ignore_ascii_case("false")) {
                print_stderr(&format!("the formatter property {key} has no effect in Barnabas"));
            }
        }
        Ok(properties)
    }

    fn range(&self, properties: &ClientProperties) -> Result<ReadRange, Failure> {
        let from = match (self.offset, properties.get("auto.offset.reset")) {
            (Some(offset), _) => offset,
            _ if self.from_beginning => Position::Start,
            (None, Some("earliest")) => Position::Start,
            (None, None | Some("latest")) => Position::End,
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
        Ok(ReadRange { from, until: Until::Never, isolation, timeout: DEFAULT_TIMEOUT })
    }

    fn record_format(&self, properties: &ClientProperties) -> Result<KafkaFormat, Failure> {
        let text =
            |key, missing: &str| properties.exact(key).unwrap_or(missing).as_bytes().to_vec();
        let deserializer = |class: &Option<String>, key: &str| {
            let Some(name) = properties.get(key).or(class.as_deref()) else {
                return Ok(Deserializer::Text);
            };
            Deserializer::from_name(name).ok_or_else(|| {
                Failure::new(format!(
                    "{key}={name} is a Java class, which Barnabas cannot load; {DECODING_ADVICE}"
                ))
            })
        };
        let key = deserializer(&self.key_deserializer, "key.deserializer")?;
        let value = deserializer(&self.value_deserializer, "value.deserializer")?;
        let has_value =
            properties.get("print.value").is_none() || properties.is_true("print.value");
        Ok(KafkaFormat {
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

/// Returns the timestamp type of the first topic, which defaults to `CreateTime`.
async fn timestamp_type(cluster: &Cluster, subscription: &Subscription) -> &'static str {
    let topics = subscription.resolve(cluster).await.unwrap_or_default();
    let Some(topic) = topics.first() else { return "CreateTime" };
    let configs = configs::describe(cluster, &ConfigTarget::Topic(topic.name.to_string())).await;
    let is_log_append_time = configs.into_iter().flatten().any(|config| {
        config.name == "message.timestamp.type" && config.value.as_deref() == Some("LogAppendTime")
    });
    if is_log_append_time { "LogAppendTime" } else { "CreateTime" }
}
