//! Creates the printer of `barnabas consume` and of `kafka-console-consumer`.

use std::io::{self, IsTerminal as _};

use broker_records::filter::RecordFilter;
use broker_records::formats::{CoordinatorTopic, RecordFormats};
use broker_records::print::format::{ByteEncoding, RecordFormat};
use broker_records::print::kafka_format::KafkaFormat;
use broker_records::print::selector::Selector;
use broker_records::print::{PrintOptions, Printer};
use jiff::tz::TimeZone;

use super::ConsumeArgs;
use super::fetch_loop::Until;
use crate::cli::output::print_stderr;

impl ConsumeArgs {
    pub(super) fn printer(&self, until: Until) -> Printer {
        let decodes_internal_topics = !self.raw
            && !self.hex
            && self.topics.iter().any(|topic| CoordinatorTopic::from_name(topic).is_some());
        let format = match &self.format {
            Some(format) => format.clone(),
            None if self.json => RecordFormat::Json,
            // The key of a coordinator record names the group or transaction that the value describes.
            None if decodes_internal_topics => RecordFormat::keyed_lines(),
            None => RecordFormat::lines(),
        };
        let bytes = match self.hex {
            true => ByteEncoding::Hex,
            false if io::stdout().is_terminal() => ByteEncoding::Escaped,
            false => ByteEncoding::Raw,
        };
        let options = PrintOptions {
            format,
            bytes,
            zone: self.zone.time_zone(),
            // By default, JSON and hex output keep the exact bytes.
            prints_decoded: self.decode.requests_schemas()
                || !(self.json || self.hex || self.raw || decodes_internal_topics),
            is_following: until.is_following(),
            decodes_internal_topics,
            hides_progress_records: !self.raw,
        };
        Printer::new(options, self.filter.selector(&self.decode, &self.zone), self.count)
    }
}

/// Creates a printer that prints at most `count` records like `kafka-console-consumer`.
pub(in crate::cli) fn kafka_printer(format: KafkaFormat, count: Option<u64>) -> Printer {
    let options = PrintOptions {
        format: RecordFormat::Kafka(format),
        bytes: if io::stdout().is_terminal() { ByteEncoding::Escaped } else { ByteEncoding::Raw },
        zone: TimeZone::UTC,
        prints_decoded: false,
        is_following: false,
        decodes_internal_topics: false,
        hides_progress_records: false,
    };
    Printer::new(
        options,
        Selector::new(RecordFilter::default(), RecordFormats::default(), print_stderr),
        count,
    )
}
