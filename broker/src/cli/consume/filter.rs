//! The options that decode and select records like the formats, the search and the filters of the web console.

use broker_client::cluster::Cluster;
use broker_records::filter::{FieldCondition, HeaderCondition, RecordFilter, TextSearch};
use broker_records::formats::{DataFormat, RecordFormats};
use broker_records::print::selector::Selector;
use clap::Args;

use crate::cli::output::print_stderr;
use crate::cli::schema;
use crate::cli::zone::ZoneArgs;

#[derive(Debug, Args)]
pub(in crate::cli) struct FilterArgs {
    /// Only select records that contain this text in the key, the value or a header, ignoring case.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    search: Option<TextSearch>,
    /// Only select records with exactly this key.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// Only select records with this header. May be repeated.
    #[arg(long, value_name = "NAME[=VALUE]", allow_hyphen_values = true)]
    header: Vec<HeaderCondition>,
    /// Only select records whose decoded value satisfies this condition, such as customer.country=DE,
    /// 'items.0.price>=10' or 'created>2026-12-17'. A path alone requires that the field exists, and $timestamp is the
    /// record's timestamp. May be repeated.
    #[arg(long = "where", value_name = "CONDITION", allow_hyphen_values = true)]
    fields: Vec<FieldCondition>,
    /// Only select records that cannot be decoded, and print the reason. Unless a format is chosen, data needs a schema
    /// if the topic has a subject for it, and any other value needs a schema or must be JSON.
    #[arg(long)]
    undecodable: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct DecodeArgs {
    /// How to read keys for text output and for filters: auto, text, json, hex, int, uint, uuid, msgpack or schema.
    /// Integers are big-endian and have 1, 2, 4 or 8 bytes.
    #[arg(long, value_name = "FORMAT", default_value = "auto")]
    key_format: DataFormat,
    /// Like --key-format, for values.
    #[arg(long, value_name = "FORMAT", default_value = "auto")]
    value_format: DataFormat,
    /// Like --key-format, for header values that are not printable text. Schemas do not apply to headers.
    #[arg(long, value_name = "FORMAT", default_value = "auto")]
    header_format: DataFormat,
    /// Decode Avro, Protobuf and JSON Schema data with the built-in schema registry. This is the default for text output
    /// and for filters.
    #[arg(long)]
    schema: bool,
    /// Like --schema, but with the registry at this URL, such as http://user:password@host.
    #[arg(long, value_name = "URL")]
    registry: Option<String>,
}

impl FilterArgs {
    pub(in crate::cli) fn selector(&self, decode: &DecodeArgs, zone: &ZoneArgs) -> Selector {
        let filter = RecordFilter {
            search: self.search.clone(),
            key: self.key.clone(),
            headers: self.header.clone(),
            fields: self.fields.clone(),
            undecodable: self.undecodable,
            zone: Some(zone.time_zone()),
        };
        Selector::new(filter, decode.formats(), print_stderr)
    }
}

impl DecodeArgs {
    /// Lets `selector` decode records with the schemas of the chosen registry.
    pub(in crate::cli) fn use_registry(&self, selector: &mut Selector, cluster: &Cluster) {
        selector.use_registry(
            schema::source(cluster, self.registry.as_deref()),
            self.requests_schemas(),
        );
    }

    fn formats(&self) -> RecordFormats {
        RecordFormats {
            key: self.key_format,
            value: self.value_format,
            header: self.header_format,
            ..RecordFormats::default()
        }
    }

    /// Returns whether an option requests decoding with schemas.
    pub(super) fn requests_schemas(&self) -> bool {
        self.schema
            || self.registry.is_some()
            || [self.key_format, self.value_format].contains(&DataFormat::Schema)
    }
}
