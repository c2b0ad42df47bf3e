//! Serves pages of records, and downloads of a single key or value.
//!
//! The first page is selected with `from`. Later pages pass a cursor from the previous response in `forward`,
//! `backward` or `newest`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequest as _, Path, Query, Request, State};
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use broker_admin::topics;
use broker_client::cluster::Cluster;
use broker_client::list_offsets::Isolation;
use broker_records::browse;
use broker_records::browse::{
    Cursor, FieldDecoder, OpenTransaction, PageQuery, Record, RecordField,
};
use broker_records::filter::{ConditionReport, FilterError, RecordFilter};
use broker_records::formats::{CoordinatorTopic, DataFormat, RecordFormats};
use broker_records::offsets;
use broker_records::offsets::OffsetSpec;
use broker_schema::SchemaRef;
use node_common::sort::CollectBTree as _;
use protocol_codec::TopicPartition;
use serde::{Deserialize, Serialize};

use super::{ApiError, number};
use crate::record_memory::RecordMemory;
use crate::schemas::{DecodeResult, SchemaCache, Schemas};
use crate::user::ConsoleUser;
use crate::{HttpState, limits};

/// Longer keys and values are truncated in a page and can be downloaded separately.
const FIELD_BYTES: usize = 1024;

/// Larger schema-encoded keys and values are shown undecoded.
const SCHEMA_BYTES: usize = 256 << 10;

/// A cursor of 10,000 partitions fits with any offsets.
const CURSOR_BYTES_MAX: usize = 256 << 10;

/// Each header or field filter is compared with each header or member of a record.
const CONDITIONS_MAX: usize = 16;

const RECORDS_MAX: usize = 500;
const RECORDS_DEFAULT: usize = 50;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RecordsQuery {
    /// `start`, `end`, an offset, or `@` followed by milliseconds since the Unix epoch.
    from: String,
    /// Defaults to all partitions.
    partition: Option<i32>,
    /// A cursor from a previous response, such as `0:12,1:4`.
    forward: Option<String>,
    backward: Option<String>,
    newest: Option<String>,
    /// The filters, in the syntax of the options of `barnabas consume` with the same names.
    search: Option<String>,
    key: Option<String>,
    /// The parameters `header` and `where`, which may be repeated.
    #[serde(skip)]
    conditions: Vec<(String, String)>,
    key_format: DataFormat,
    value_format: DataFormat,
    header_format: DataFormat,
    undecodable: bool,
    uncommitted: bool,
    limit: Option<usize>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CursorBody {
    forward: Option<String>,
    backward: Option<String>,
    newest: Option<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct RecordsResponse {
    /// Oldest first.
    records: Vec<RecordView>,
    before: String,
    after: String,
    scanned: usize,
    skipped: i64,
    /// Partitions without a leader. Their records are missing, and their offsets in the cursors are unchanged.
    leaderless: Vec<i32>,
    /// There are currently no more records in this direction.
    last: bool,
    /// The number of offsets that are left in this direction.
    remaining: i64,
    open_transactions: Vec<OpenTransaction>,
    /// The reason why the filters saw the raw bytes of schema-encoded data, so that matches may be missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    filter_warning: Option<String>,
    /// One report for each `where` parameter.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    conditions: Vec<ConditionReport>,
}

#[derive(Debug, Serialize)]
struct RecordView {
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<FieldText>,
    value: Option<FieldText>,
    headers: Vec<(String, Option<FieldText>)>,
    /// Describes the data that a limit omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

/// A possibly truncated key or value, as text if it is UTF-8 and otherwise as base64.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct FieldText {
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
    /// The size in bytes before truncation.
    size: usize,
    truncated: bool,
    /// The text in the chosen format, or the JSON form of schema-encoded data or of a coordinator record.
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded: Option<Box<FieldText>>,
    /// The reason why decoding failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    decode_error: Option<String>,
    /// The schema that the data identifies.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<SchemaRef>,
}

pub(super) async fn page(
    user: ConsoleUser,
    State(state): State<HttpState>,
    Path(topic): Path<String>,
    uri: Uri,
) -> Result<Response, ApiError> {
    respond(user, &state, topic, RecordsQuery::parse(&uri)?).await
}

/// Like [`page`], with the cursor in the body. The cursor of a few hundred partitions exceeds the URL limit of proxies.
pub(super) async fn page_at_cursor(
    user: ConsoleUser,
    State(state): State<HttpState>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let query = RecordsQuery::parse(request.uri())?;
    let request = limits::read_body(request, CURSOR_BYTES_MAX).await?;
    let Json(CursorBody { forward, backward, newest }) =
        Json::<CursorBody>::from_request(request, &())
            .await
            .map_err(|rejection| ApiError::new(rejection.status(), rejection.body_text()))?;
    respond(user, &state, topic, RecordsQuery { forward, backward, newest, ..query }).await
}

async fn respond(
    user: ConsoleUser,
    state: &HttpState,
    topic: String,
    query: RecordsQuery,
) -> Result<Response, ApiError> {
    let _permit = state.record_memory.admit(user.user.clone()).await;
    let page = read_page(&user, &state.schemas.for_user(&user), topic, query).await?;
    Ok(Json(page).into_response())
}

impl RecordsQuery {
    fn parse(uri: &Uri) -> Result<Self, ApiError> {
        let invalid = |rejection: QueryRejection| ApiError::bad_request(rejection.body_text());
        let Query(query) = Query::<Self>::try_from_uri(uri).map_err(invalid)?;
        let Query(mut conditions) =
            Query::<Vec<(String, String)>>::try_from_uri(uri).map_err(invalid)?;
        conditions
            .retain(|(name, text)| matches!(name.as_str(), "header" | "where") && !text.is_empty());
        if conditions.len() > CONDITIONS_MAX {
            return Err(ApiError::bad_request(format!(
                "the query has {} header and field filters, and the limit is {CONDITIONS_MAX}",
                conditions.len()
            )));
        }
        Ok(Self { conditions, ..query })
    }

    fn filter(&self) -> Result<RecordFilter, FilterError> {
        let non_empty = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        let mut filter = RecordFilter {
            search: non_empty(&self.search).map(|text| text.parse()).transpose()?,
            key: non_empty(&self.key),
            undecodable: self.undecodable,
            ..RecordFilter::default()
        };
        for (name, text) in &self.conditions {
            if name == "header" {
                filter.headers.push(text.parse()?);
            } else {
                filter.fields.push(text.parse()?);
            }
        }
        Ok(filter)
    }

    fn formats(&self, topic: &str) -> RecordFormats {
        RecordFormats {
            key: self.key_format,
            value: self.value_format,
            header: self.header_format,
            coordinator: CoordinatorTopic::from_name(topic),
            expects_json: false,
        }
    }

    fn isolation(&self) -> Isolation {
        if self.uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
    }
}

async fn resolve_cursor(
    cluster: &Cluster,
    topic: &str,
    query: &RecordsQuery,
) -> Result<Cursor, ApiError> {
    Ok(match query {
        RecordsQuery { forward: Some(positions), .. } => Cursor::Forward(parse_cursor(positions)?),
        RecordsQuery { backward: Some(positions), .. } => {
            Cursor::Backward(parse_cursor(positions)?)
        }
        RecordsQuery { newest: Some(positions), partition, .. } => {
            let mut positions = parse_cursor(positions)?;
            if partition.is_none() {
                // Partitions may have been added since the previous page.
                for entry in topics::partitions(cluster, &[topic]).await? {
                    positions.entry(entry.partition).or_insert(0);
                }
            }
            Cursor::Newest(positions)
        }
        _ => {
            let mut partitions = topics::partitions(cluster, &[topic]).await?;
            if let Some(only) = query.partition {
                let known = partitions.len();
                partitions.retain(|entry| entry.partition == only);
                if partitions.is_empty() {
                    let reason = format!(
                        "{topic} has no partition {only}; its partitions are 0 to {}",
                        known - 1
                    );
                    return Err(ApiError::not_found(reason));
                }
            }
            let everywhere =
                |offset| partitions.iter().map(|entry| (entry.partition, offset)).collect_btree();
            match query.from.as_str() {
                "" | "end" => Cursor::Backward(everywhere(i64::MAX)),
                "start" => Cursor::Forward(everywhere(0)),
                from => match from.strip_prefix('@') {
                    None => Cursor::Forward(everywhere(number(from)?)),
                    Some(time) => {
                        let spec = OffsetSpec::Time(number(time)?);
                        let found = offsets::find(cluster, &partitions, spec).await?;
                        let found = found.into_iter();
                        Cursor::Forward(
                            found.map(|(at, offset)| (at.partition, offset)).collect_btree(),
                        )
                    }
                },
            }
        }
    })
}

async fn read_page(
    ConsoleUser { cluster, user, .. }: &ConsoleUser,
    schemas: &Schemas,
    topic: String,
    query: RecordsQuery,
) -> Result<RecordsResponse, ApiError> {
    let new_filter =
        || query.filter().map(Arc::new).map_err(|error| ApiError::bad_request(error.to_string()));
    let filter = new_filter()?;
    if !schemas.has_registry()
        && [query.key_format, query.value_format].contains(&DataFormat::Schema)
    {
        return Err(ApiError::bad_request(
            "the format schema needs a schema registry; set barnabas.registry.listeners or \
             barnabas.http.registry.url",
        ));
    }
    let cursor = resolve_cursor(cluster, &topic, &query).await?;
    let decoder = schemas.search_decoder();
    let mut formats = query.formats(&topic);
    if query.undecodable {
        formats = formats.strict(schemas.has_subjects(topic.clone()).await?);
    }
    let mut page_query = PageQuery {
        records: query.limit.unwrap_or(RECORDS_DEFAULT).clamp(1, RECORDS_MAX),
        filter,
        formats,
        isolation: query.isolation(),
        decoder: decoder.clone().map(|decoder| -> Arc<dyn FieldDecoder> { decoder }),
        field_bytes: FIELD_BYTES,
        schema_bytes: if schemas.has_registry() { SCHEMA_BYTES } else { 0 },
        user: user.clone(),
    };
    let mut page = browse::page(cluster, &topic, &cursor, &page_query).await?;
    if let Some(decoder) = &decoder
        && schemas.fetch_missing(decoder).await
    {
        drop(page);
        // The conditions have seen undecoded data, which their reports must not describe.
        page_query.filter = new_filter()?;
        page = browse::page(cluster, &topic, &cursor, &page_query).await?;
    }
    let parts = page.records.iter().flat_map(Record::decodable).collect();
    let mut read = schemas.decode(parts, FIELD_BYTES).await.into_iter();
    let mut text = |part: Option<RecordField>| {
        let read = read.next().unwrap_or(DecodeResult::Plain);
        part.map(|part| FieldText::read(part, read))
    };
    Ok(RecordsResponse {
        records: page.records.into_iter().map(|entry| RecordView::new(entry, &mut text)).collect(),
        before: format_cursor(&page.before),
        after: format_cursor(&page.after),
        scanned: page.scanned,
        skipped: page.skipped,
        leaderless: page.leaderless,
        last: page.is_last,
        remaining: page.remaining,
        open_transactions: page.open_transactions,
        filter_warning: decoder.and_then(|decoder| decoder.failure(query.undecodable)),
        conditions: page_query.filter.reports(),
    })
}

/// Serves a complete key or value, either raw or decoded (`key.json`, `value.json`). It is sent as an
/// attachment so that browsers never execute it.
pub(super) async fn download_field(
    user: ConsoleUser,
    State(schemas): State<Arc<SchemaCache>>,
    State(memory): State<Arc<RecordMemory>>,
    Path((topic, partition, offset, part)): Path<(String, i32, i64, String)>,
    Query(query): Query<RecordsQuery>,
) -> Result<impl IntoResponse, ApiError> {
    // This rejects an unknown or unauthorized topic at once. Reading would treat it as leaderless and retry.
    topics::partitions(&user.cluster, &[&topic]).await?;
    let topic_partition = TopicPartition::new(&*topic, partition);
    let _permit = memory.admit(user.user.clone()).await;
    let record = browse::read_record_as(
        &user.cluster,
        &topic_partition,
        offset,
        query.formats(&topic),
        query.isolation(),
        user.user.as_deref(),
    )
    .await?;
    let missing =
        || ApiError::not_found(format!("{topic_partition} has no record at offset {offset}"));
    let record = record.ok_or_else(missing)?;
    if let (None, None, Some(note)) = (&record.key, &record.value, &record.note) {
        return Err(ApiError::bad_request(note));
    }
    let (name, is_json) = part.strip_suffix(".json").map_or((&*part, false), |name| (name, true));
    let [key, value] = if is_json { record.decodable() } else { Default::default() };
    let (field, encoded) = match name {
        "key" => (record.key, key),
        "value" => (record.value, value),
        _ => return Err(ApiError::not_found("unknown record field; expected key or value")),
    };
    let undecodable = |reason: String| {
        ApiError::bad_request(format!("partition {partition} at offset {offset}: {reason}"))
    };
    let bytes = if !is_json {
        field.map(|field| field.prefix).unwrap_or_default()
    } else if let Some(formatted) = field.and_then(|field| field.formatted) {
        (*formatted).map_err(|error| undecodable(error.to_string()))?.prefix
    } else {
        match schemas.for_user(&user).decode(vec![encoded], usize::MAX).await.pop() {
            Some(DecodeResult::Json(json, _)) => json.prefix,
            Some(DecodeResult::Unreadable(reason, _)) => return Err(undecodable(reason)),
            Some(DecodeResult::Plain) | None => {
                return Err(ApiError::not_found("the data has no schema"));
            }
        }
    };
    let name = format!("attachment; filename=\"{topic}-{partition}-{offset}.{part}\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, name),
    ];
    Ok((headers, bytes))
}

fn parse_cursor(text: &str) -> Result<BTreeMap<i32, i64>, ApiError> {
    let parse_pair = |pair: &str| {
        let (partition, offset) = pair.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    let positions = text.split(',').filter(|pair| !pair.is_empty()).map(parse_pair).collect();
    Option::ok_or_else(positions, || {
        ApiError::bad_request(format!("invalid cursor {text:?}; expected PARTITION:OFFSET,..."))
    })
}

fn format_cursor(positions: &BTreeMap<i32, i64>) -> String {
    let pairs: Vec<String> =
        positions.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
    pairs.join(",")
}

impl RecordView {
    /// Calls `text` for the key and then for the value.
    fn new(record: Record, mut text: impl FnMut(Option<RecordField>) -> Option<FieldText>) -> Self {
        Self {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: text(record.key),
            value: text(record.value),
            headers: record
                .headers
                .into_iter()
                .map(|(name, value)| (name, value.map(FieldText::from)))
                .collect(),
            note: record.note,
        }
    }
}

impl FieldText {
    fn read(part: RecordField, read: DecodeResult) -> Self {
        let text = Self::from(part);
        match read {
            DecodeResult::Plain => text,
            DecodeResult::Unreadable(reason, schema) => {
                Self { decode_error: Some(reason), schema, ..text }
            }
            DecodeResult::Json(json, schema) => {
                Self { decoded: Some(Box::new(Self::from(json))), schema: Some(schema), ..text }
            }
        }
    }
}

impl From<RecordField> for FieldText {
    fn from(part: RecordField) -> Self {
        let RecordField { prefix, size, formatted } = part;
        let prefix = prefix.slice(..prefix.len().min(FIELD_BYTES));
        let is_truncated = prefix.len() < size;
        let text = match std::str::from_utf8(&prefix) {
            Ok(text) => Some(text),
            // The truncation split a character.
            Err(error) if is_truncated && error.error_len().is_none() => {
                prefix.get(..error.valid_up_to()).and_then(|text| std::str::from_utf8(text).ok())
            }
            Err(_) => None,
        };
        let base64 = text.is_none().then(|| BASE64_STANDARD.encode(&prefix));
        let text = text.map(str::to_owned);
        let (decoded, decode_error) = match formatted.map(|formatted| *formatted) {
            Some(Ok(text)) => (Some(Box::new(Self::from(text))), None),
            Some(Err(error)) => (None, Some(error.to_string())),
            None => (None, None),
        };
        Self { text, base64, size, truncated: is_truncated, decoded, decode_error, schema: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncates_text_at_character_boundary_and_encodes_binary() {
        let shown = |bytes: &[u8], size| {
            let text = FieldText::from(RecordField { size, ..RecordField::new(bytes, usize::MAX) });
            (text.text, text.base64, text.truncated)
        };
        assert_eq!(shown("aü".as_bytes(), 3), (Some("aü".into()), None, false));
        assert_eq!(shown(b"a\xc3", 3), (Some("a".into()), None, true));
        assert_eq!(shown(b"a\xc3", 2), (None, Some("YcM=".into()), false));
    }

    #[test]
    fn cursor_round_trips() {
        let positions = BTreeMap::from([(0, 12), (7, i64::MAX)]);
        assert_eq!(parse_cursor(&format_cursor(&positions)).unwrap(), positions);
        assert!(parse_cursor("").unwrap().is_empty());
        for wrong in ["0", "0:x", "0:1;1:2"] {
            assert!(parse_cursor(wrong).is_err(), "{wrong}");
        }
    }
}
