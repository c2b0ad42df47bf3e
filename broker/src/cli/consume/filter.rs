//! The options of `barnabas consume` that select records like the search and filters of the web console.

use broker_admin::filter::{FieldCondition, HeaderCondition, RecordFilter, TextSearch};
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct FilterArgs {
    /// Only print records that contain this text in the key, the value or a header, ignoring case.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    search: Option<TextSearch>,
    /// Only print records with exactly this key.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// Only print records with this header. May be repeated.
    #[arg(long, value_name = "NAME[=VALUE]", allow_hyphen_values = true)]
    header: Vec<HeaderCondition>,
    /// Only print records whose JSON value satisfies this condition, such as customer.country=DE or
    /// 'items.0.price>=10'. A path alone requires that the field exists. May be repeated.
    #[arg(long = "where", value_name = "CONDITION", allow_hyphen_values = true)]
    fields: Vec<FieldCondition>,
}

impl FilterArgs {
    pub(super) fn to_filter(&self) -> RecordFilter {
        RecordFilter {
            search: self.search.clone(),
            key: self.key.clone(),
            headers: self.header.clone(),
            fields: self.fields.clone(),
        }
    }
}
