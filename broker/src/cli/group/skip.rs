//! `barnabas group skip`: moves a stopped group past the record on which it is stuck.

use broker_admin::groups::Skip;
use broker_client::cluster::Cluster;
use broker_client::list_offsets::Isolation;
use broker_records::browse::{self, Record, RecordField};
use broker_records::formats::RecordFormats;
use broker_schema::source::Source;
use broker_schema::{COMMAND_VALUE_BYTES_MAX, Codec, Decoded};
use clap::Args;
use node_common::{shell, terminal};
use serde::Serialize;

use super::require_inactive;
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::escaped;
use crate::cli::partition_selector::{self, PartitionSelector};
use crate::cli::schema;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{counted, print_done};
use crate::cli::zone::ZoneArgs;
use broker_records::print::selector;

/// Longer keys, values and headers are truncated.
const SHOWN_BYTES_MAX: usize = 1024;

#[derive(Debug, Args)]
pub(in crate::cli) struct SkipArgs {
    /// The group, whose consumers must be stopped.
    group: String,
    /// The partition in which the group is stuck.
    #[arg(long, value_name = "TOPIC:N")]
    topic: PartitionSelector,
    /// The offset of the record. Required with --yes, so that a repeated command skips nothing [default: the next record
    /// of the group].
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    /// Also skip the records between the committed offset and --offset.
    #[arg(long, requires = "offset")]
    and_earlier: bool,
    /// Decode the record with the schema registry at this URL [default: the built-in registry].
    #[arg(long, value_name = "URL")]
    registry: Option<String>,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Serialize)]
struct Preview {
    #[serde(flatten)]
    skip: Skip,
    /// The labels and the texts of the record's parts. It is empty if the record is already skipped.
    #[serde(skip)]
    record: Vec<(&'static str, String)>,
}

impl SkipArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        if self.consent.is_confirmed() && self.offset.is_none() {
            return Err(Failure::usage(
                "--yes requires --offset, so that a repeated command cannot skip another record; \
                 use --dry-run to see the offset",
            ));
        }
        self.cluster.run_threaded(async |cluster| {
            let group = require_inactive(&cluster, &self.group).await?;
            let selectors = std::slice::from_ref(&self.topic);
            let partitions = partition_selector::partitions(&cluster, selectors).await?;
            let [partition] = &partitions[..] else {
                return Err(Failure::usage("select one partition, as in --topic orders:0"));
            };
            let skip = Skip::plan(&cluster, &group, partition, self.offset, None).await?;
            let Skip { offset, resume_offset, .. } = skip;
            if skip.already_skipped {
                self.output.show(&Preview { skip, record: Vec::new() })?;
                return Ok(());
            }
            if skip.earlier_records > 0 && !self.and_earlier {
                return Err(Failure::new(format!(
                    "the group resumes at offset {resume_offset}, so this would also skip {} before offset {offset}; \
                     let a consumer commit up to there first, for example with max.poll.records=1, or pass --and-earlier",
                    counted(skip.earlier_records, "record")
                )));
            }
            let formats = RecordFormats::default();
            let isolation = Isolation::ReadUncommitted;
            let record =
                browse::read_record_as(&cluster, partition, offset, formats, isolation, None).await?;
            let preview = self.preview(&cluster, skip, record);
            let prompt = format!("Skip {}?", counted(preview.skip.earlier_records + 1, "record"));
            if self.consent.confirm(&preview, &self.output, &prompt)? {
                preview.skip.apply(&cluster, &group).await?;
                let topic = &partition.topic;
                let number = partition.partition;
                let undo = format!("--topic {topic}:{number} --to {resume_offset}");
                print_done(&format!(
                    "Skipped offset {offset} of {partition}. To undo this, run barnabas group seek {}",
                    shell::operand_with(&self.group, &undo)
                ));
            }
            Ok(())
        })
    }

    fn preview(&self, cluster: &Cluster, skip: Skip, record: Option<Record>) -> Preview {
        let source = schema::source(cluster, self.registry.as_deref());
        let record = record.map(|record| describe(&record, &skip.topic, &*source));
        Preview { skip, record: record.unwrap_or_default() }
    }
}

fn describe(record: &Record, topic: &str, source: &dyn Source) -> Vec<(&'static str, String)> {
    let raw = |field: Option<&RecordField>| {
        field.map_or_else(|| "null".to_owned(), |field| shorten(&field.prefix))
    };
    let mut rows = vec![("Timestamp", ZoneArgs::default().show(record.timestamp))];
    let codec = Codec::new(COMMAND_VALUE_BYTES_MAX);
    let parts = [("Key", &record.key), ("Value", &record.value)];
    for ((label, field), data) in parts.into_iter().zip(record.decodable()) {
        match codec.decode(source, &data) {
            Decoded::Json(json, schema) => {
                rows.push((label, shorten(json.as_bytes())));
                rows.push(("Schema", selector::describe(source, &schema, topic)));
            }
            Decoded::Unreadable { reason, .. } if label == "Value" && !source.is_disabled() => {
                rows.extend([(label, raw(field.as_ref())), ("Error", reason)]);
            }
            _ => rows.push((label, raw(field.as_ref()))),
        }
    }
    for (name, value) in &record.headers {
        rows.push(("Header", format!("{}={}", shorten(name.as_bytes()), raw(value.as_ref()))));
    }
    rows
}

fn shorten(bytes: &[u8]) -> String {
    match bytes.get(..SHOWN_BYTES_MAX).filter(|start| start.len() < bytes.len()) {
        Some(start) => format!("{}... ({} bytes)", escaped(start), bytes.len()),
        None => escaped(bytes),
    }
}

impl Printable for Preview {
    fn text(&self) -> String {
        let Skip { topic, partition, offset, resume_offset: from, .. } = &self.skip;
        if self.skip.already_skipped {
            return format!(
                "The group resumes at offset {from} of {topic}-{partition}, which is past offset {offset}. \
                 Nothing was changed.\n"
            );
        }
        let mut lines = vec![format!("Offset {offset} of {topic}-{partition}:")];
        for (label, text) in &self.record {
            lines.push(format!("  {label:<10} {}", terminal::escape(text)));
        }
        lines.push(format!("The group will resume at offset {} instead of {from}.", offset + 1));
        if self.skip.earlier_records > 0 {
            lines.push(format!(
                "It also skips {} from offset {from} to {}, which it may not have processed.",
                counted(self.skip.earlier_records, "record"),
                offset - 1
            ));
        }
        if self.skip.uncommitted_records > 0 {
            lines.push(format!(
                "It also skips {} of aborted transactions. A consumer with isolation.level=read_uncommitted \
                 may be stuck on one of them; name it with --offset.",
                counted(self.skip.uncommitted_records, "record")
            ));
        }
        lines.join("\n") + "\n"
    }
}
