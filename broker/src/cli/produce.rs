//! `barnabas produce`: writes its input to a topic. It succeeds only if every record was acknowledged.

pub(super) mod batches;
mod target;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use broker_admin::schedule;
use broker_client::cluster::Cluster;
use broker_records::lines::input::{Destination, Framing, Input};
use broker_records::lines::{InputFormat, LineParser, LineSender, SendOptions};
use broker_records::producer::pace::Pace;
use broker_records::producer::{Acks, ProducerConfig};
use broker_schedule::format::{DELAY_MS, SCHEDULE_AT};
use clap::Args;
use protocol_codec::records::Header;

use self::batches::BatchArgs;
use self::target::TargetTopic;
use super::failure::{Failure, FailureKind};
use super::output::print_stderr;
use super::schema;
use super::session::ClusterArgs;
use super::zone::{ZoneArgs, now_ms, parse_duration_ms};

const EXAMPLES: &str = "Examples:\n  echo 'Dear Mr. Land Surveyor' | barnabas produce letters\n      Produce one \
     record per line.\n  barnabas produce letters --key-separator : letters.txt\n      Split \
     lines such as Klamm:Dear Mr. Land Surveyor into a key and a value.\n  barnabas produce \
     pictures --whole castle.png village.png\n      Produce one record per file.\n  echo \
     reminder | barnabas produce letters-later --schedule 10m\n      Deliver the record to the target \
     of this schedule topic in ten minutes.\n  barnabas \
     consume letters --json | barnabas produce copies --from-json\n      Copy records with their \
     keys, headers and timestamps, byte for byte.\n  echo '{\"to\":\"K.\"}' | barnabas produce \
     letters --schema\n      Encode with the topic's latest registered \
     schema. With --from-json, a line can select another schema by ID,\n      in the format that \
     consume prints: {\"value\":{\"to\":\"K.\"},\"value_schema\":7}";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ProduceArgs {
    /// The topic to produce to.
    topic: String,
    /// Files to read [default: stdin].
    files: Vec<PathBuf>,
    /// Produce each file, or all of stdin, as a single record.
    #[arg(long)]
    whole: bool,
    /// Parse lines as JSON in the format of consume --json: a value, and optionally key, headers and timestamp.
    #[arg(long, conflicts_with_all = ["whole", "key", "key_separator", "header", "empty_as_null"])]
    from_json: bool,
    /// The key for all records.
    #[arg(short, long, conflicts_with = "key_separator")]
    key: Option<String>,
    /// Split each line into key and value at this separator. A line without it is an error.
    #[arg(short = 'K', long, value_name = "TEXT", conflicts_with = "whole")]
    key_separator: Option<String>,
    /// A header for all records. May be repeated.
    #[arg(short = 'H', long, value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Send empty keys and values as null, so that the line KEY: produces a tombstone for KEY.
    #[arg(short = 'Z', long)]
    empty_as_null: bool,
    /// Use the built-in schema registry. Lines are JSON and are encoded (Avro, JSON Schema or Protobuf) with the latest schema of
    /// the subject TOPIC-value, and keys with that of TOPIC-key if it exists.
    #[arg(long)]
    schema: bool,
    /// Like --schema, but with the registry at this URL, such as http://user:password@host.
    #[arg(long, value_name = "URL")]
    registry: Option<String>,
    /// Write to this partition [default: chosen by key, like Kafka's Java client].
    #[arg(short, long, value_name = "N")]
    partition: Option<i32>,
    /// Write each record to the partition given in its JSON.
    #[arg(long, requires = "from_json", conflicts_with = "partition")]
    same_partitions: bool,
    /// Deliver each record after a delay, such as 30s or 7d, or at a time, such as 2026-12-17T10:00. The topic must be a
    /// schedule topic.
    #[arg(long, value_name = "WHEN")]
    schedule: Option<String>,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    batches: BatchArgs,
    /// Maximum records per second.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ProduceArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let parser = self.parser().map_err(Failure::usage)?;
        let time = self.time_header().map_err(Failure::usage)?;
        let time = time.as_ref().map(|(key, value)| Header { key, value: Some(value.as_bytes()) });
        self.cluster.run_threaded(async |cluster| {
            if time.is_some() {
                // Any other topic would ignore the header, and its consumers would get the records at once.
                schedule::require_schedule_topic(&cluster, &self.topic).await?;
            }
            let config = self.batches.config(self.cluster.timeout());
            self.produce(&cluster, config, &parser, time).await
        })
    }

    fn parser(&self) -> Result<LineParser, String> {
        let format = match &self.key_separator {
            Some(separator) if separator.is_empty() => {
                return Err("--key-separator must not be empty".to_owned());
            }
            Some(separator) => InputFormat::Keyed { separator: separator.clone() },
            None if self.from_json => InputFormat::Json,
            None => InputFormat::Value { key: self.key.clone() },
        };
        Ok(LineParser {
            format,
            headers: self.header.clone(),
            empty_as_null: self.empty_as_null,
            same_partitions: self.same_partitions,
            has_schemas: self.schema || self.registry.is_some(),
        })
    }

    /// Returns the name and value of the header for `--schedule`.
    fn time_header(&self) -> Result<Option<(&'static [u8], String)>, String> {
        let Some(when) = &self.schedule else { return Ok(None) };
        if let Ok(ms) = parse_duration_ms(when) {
            return Ok(Some((DELAY_MS.as_bytes(), ms.to_string())));
        }
        // The general message suggests a relative time, which is in the past.
        let at_ms = self.zone.read(when, now_ms()).map_err(|_| {
            format!("invalid schedule {when}; expected a delay such as 10m, or a time such as 2026-12-17T10:00 or @MILLISECONDS")
        })?;
        Ok(Some((SCHEDULE_AT.as_bytes(), at_ms.to_string())))
    }

    async fn produce(
        &self,
        cluster: &Cluster,
        config: ProducerConfig,
        parser: &LineParser,
        time: Option<Header<'_>>,
    ) -> Result<(), Failure> {
        let mut target = TargetTopic::find(cluster, &self.topic, config).await?;
        let is_interactive = self.files.is_empty() && io::stdin().is_terminal();
        let is_terminal = io::stderr().is_terminal();
        if is_interactive {
            let record = if self.whole {
                "the whole input becomes one record"
            } else {
                "each line becomes a record"
            };
            print_stderr(&format!("{record}; press Ctrl-D to finish"));
        }
        let framing = match (self.whole, parser.has_schemas) {
            (false, _) => Framing::Lines,
            (true, true) => Framing::WholeText,
            (true, false) => Framing::WholeBytes,
        };
        let destination = Destination {
            cluster: cluster.clone(),
            topic: self.topic.clone(),
            compression: config.compression,
        };
        let mut input =
            Input::open(self.files.clone(), framing, destination, parser.expansion_max());
        let sent = self.send_all(cluster, &mut target, &mut input, parser, time).await;
        // Flush even after an error, so that the earlier records are written.
        let (count, finished) = target.finish().await;
        let done = if config.acks == Acks::Zero { "sent" } else { "written" };
        let done =
            if count == 1 { format!("1 record {done}") } else { format!("{count} records {done}") };
        // The failure of a queued record comes first, because a user would resume at the line of a later error.
        match finished.and(sent) {
            Ok(()) => {
                if is_terminal {
                    print_stderr(&format!("{done} to {}", self.topic));
                }
                Ok(())
            }
            Err(failure) if failure.kind == FailureKind::Failed => {
                let message = format!("{} ({done})", failure.message);
                Err(Failure { message, ..failure })
            }
            Err(other) => Err(other),
        }
    }

    async fn send_all(
        &self,
        cluster: &Cluster,
        target: &mut TargetTopic<'_>,
        input: &mut Input,
        parser: &LineParser,
        time: Option<Header<'_>>,
    ) -> Result<(), Failure> {
        let options = SendOptions {
            partition: self.partition,
            time,
            pace: self.rate.map(Pace::new),
            warn_of_tombstone: target.has_several_partitions.then_some(print_stderr),
        };
        let registry = schema::source(cluster, self.registry.as_deref());
        let mut sender = LineSender::new(parser, registry, &self.topic, options);
        loop {
            let block = tokio::select! {
                block = input.next() => block,
                error = target.failure() => return Err(error.into()),
            };
            let Some(block) = block.transpose()? else { return Ok(()) };
            if !target.exists() {
                // Invalid input must not create the topic.
                sender.check_first(&block)?;
            }
            sender.send(&block, target.producer().await?).await?;
        }
    }
}

/// Parses `NAME=VALUE` or the curl-style `NAME: VALUE`. The first `=` or `:` is the separator.
fn header(text: &str) -> Result<(String, String), String> {
    let curl_style =
        |(name, value): (&str, &str)| (name.trim_end().to_owned(), value.trim().to_owned());
    let plain = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let header = match text.find(['=', ':']) {
        Some(index) if text.get(index..).is_some_and(|rest| rest.starts_with(':')) => {
            text.split_once(':').map(curl_style)
        }
        _ => text.split_once('=').map(plain),
    };
    header.filter(|(name, _)| !name.is_empty()).ok_or_else(|| {
        format!("invalid header {text}; expected NAME=VALUE (use --from-json for a header without a value)")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_both_header_styles() {
        let read = |text| header(text).map(|(name, value)| format!("{name}|{value}"));
        for (text, expected) in [
            ("from=me", "from|me"),
            ("from: me: you", "from|me: you"),
            ("at=10:00", "at|10:00"),
            ("a= b ", "a| b "),
            ("empty=", "empty|"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected));
        }
        assert!(read("from").unwrap_err().contains("NAME=VALUE") && read("=x").is_err());
    }
}
