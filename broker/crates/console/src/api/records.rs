//! Serves pages of records, and downloads of a single key or value.
//!
//! The first page is selected with `from`. Later pages pass a cursor from the previous response in `on`, `back` or
//! `newest`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use broker_client::admin::look;
use broker_client::admin::look::{Part, Record, Wanted, Way};
use broker_client::admin::offsets;
use broker_client::admin::offsets::At;
use broker_client::admin::topics;
use broker_client::cluster::Cluster;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use storage::TopicPartition;

use super::{ApiError, number};
use crate::record_memory::RecordMemory;
use crate::schemas::{Read, Schemas};
use crate::visitor::Visitor;

/// Longer keys and values are truncated in a page and can be downloaded separately.
const PART_BYTES: usize = 1024;

/// Larger schema-encoded keys and values are shown undecoded.
const SCHEMA_BYTES: usize = 256 << 10;

/// The longest search text in bytes. The time of a search grows with the product of this and the searched bytes.
const SEARCH_BYTES_MAX: usize = 1024;

const RECORDS_MAX: usize = 500;
const RECORDS_DEFAULT: usize = 50;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Question {
    /// `start`, `end`, an offset, or `@` followed by milliseconds since the Unix epoch.
    from: String,
    /// Defaults to all partitions.
    partition: Option<i32>,
    /// A cursor from a previous response, such as `0:12,1:4`.
    on: Option<String>,
    back: Option<String>,
    newest: Option<String>,
    search: String,
    limit: Option<usize>,
}

#[derive(Debug, Serialize)]
pub(super) struct Answer {
    /// Oldest first.
    records: Vec<Shown>,
    before: String,
    after: String,
    looked_at: usize,
    skipped: i64,
    /// Partitions without a leader. Their records are missing, and their offsets in the cursors are unchanged.
    unserved: Vec<i32>,
    /// There are currently no more records in this direction.
    last: bool,
}

#[derive(Debug, Serialize)]
struct Shown {
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<Text>,
    value: Option<Text>,
    headers: Vec<(String, Option<Text>)>,
    /// Describes the data that a limit omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

/// A possibly truncated key or value, as text if it is UTF-8 and otherwise as base64.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Text {
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
    /// The size in bytes before truncation.
    size: usize,
    cut: bool,
    /// The JSON form, if the data is schema-encoded and the schema is available.
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded: Option<Box<Text>>,
    /// The reason why decoding failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    unreadable: Option<String>,
}

pub(super) async fn page(
    visitor: Visitor,
    State(schemas): State<Arc<Schemas>>,
    State(memory): State<Arc<RecordMemory>>,
    Path(topic): Path<String>,
    Query(question): Query<Question>,
) -> Result<impl IntoResponse, ApiError> {
    if question.search.len() > SEARCH_BYTES_MAX {
        return Err(ApiError::bad(format!("the search text exceeds {SEARCH_BYTES_MAX} bytes")));
    }
    let _permit = memory.admit().await;
    let page = read_page(&visitor.cluster, &schemas, topic, question).await?;
    let json = serde_json::to_vec(&page)
        .map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    Ok(([(header::CONTENT_TYPE, "application/json")], memory.charge(visitor.user, json.into())?))
}

async fn read_page(
    cluster: &Cluster,
    schemas: &Schemas,
    topic: String,
    question: Question,
) -> Result<Answer, ApiError> {
    let way = match &question {
        Question { on: Some(places), .. } => Way::On(read_places(places)?),
        Question { back: Some(places), .. } => Way::Back(read_places(places)?),
        Question { newest: Some(places), partition, .. } => {
            let mut places = read_places(places)?;
            if partition.is_none() {
                // Partitions may have been added since the previous page.
                for one in topics::partitions(cluster, &[&topic]).await? {
                    places.entry(one.partition).or_insert(0);
                }
            }
            Way::Newest(places)
        }
        _ => {
            let mut partitions = topics::partitions(cluster, &[&topic]).await?;
            if let Some(only) = question.partition {
                let known = partitions.len();
                partitions.retain(|one| one.partition == only);
                if partitions.is_empty() {
                    let why = format!(
                        "{topic} has no partition {only}; its partitions are 0 to {}",
                        known - 1
                    );
                    return Err(ApiError::missing(why));
                }
            }
            let everywhere =
                |offset| partitions.iter().map(|one| (one.partition, offset)).collect();
            match question.from.as_str() {
                "" | "end" => Way::Back(everywhere(i64::MAX)),
                "start" => Way::On(everywhere(0)),
                from => match from.strip_prefix('@') {
                    None => Way::On(everywhere(number(from)?)),
                    Some(time) => {
                        let at = At::Time(number(time)?);
                        let found = offsets::find(cluster, &partitions, at).await?;
                        Way::On(found.into_iter().map(|(one, at)| (one.partition, at)).collect())
                    }
                },
            }
        }
    };
    let wanted = Wanted {
        records: question.limit.unwrap_or(RECORDS_DEFAULT).clamp(1, RECORDS_MAX),
        text: question.search,
        part_bytes: PART_BYTES,
        schema_bytes: if schemas.are_known() { SCHEMA_BYTES } else { 0 },
    };
    let page = look::page(cluster, &topic, &way, &wanted).await?;
    let parts = page.records.iter().flat_map(|one| [&one.key, &one.value]);
    let parts = parts.map(|part| whole_of(part.as_ref())).collect();
    let mut read = schemas.read(parts, PART_BYTES).await.into_iter();
    let mut text = |part: Option<Part>| {
        let read = read.next().unwrap_or(Read::Plain);
        part.map(|part| Text::read(part, read))
    };
    Ok(Answer {
        records: page.records.into_iter().map(|one| Shown::new(one, &mut text)).collect(),
        before: write_places(&page.before),
        after: write_places(&page.after),
        looked_at: page.looked_at,
        skipped: page.skipped,
        unserved: page.unserved,
        last: page.is_last,
    })
}

/// Returns the bytes of a field, or empty bytes if it is null or truncated.
fn whole_of(part: Option<&Part>) -> Bytes {
    let whole = part.filter(|part| part.beginning.len() == part.size);
    whole.map(|part| part.beginning.clone()).unwrap_or_default()
}

/// Serves a complete key or value, either raw or decoded with its schema (`key.json`, `value.json`). It is sent as an
/// attachment so that browsers never execute it.
pub(super) async fn part(
    visitor: Visitor,
    State(schemas): State<Arc<Schemas>>,
    State(memory): State<Arc<RecordMemory>>,
    Path((topic, partition, offset, part)): Path<(String, i32, i64, String)>,
) -> Result<impl IntoResponse, ApiError> {
    let place = TopicPartition::new(&*topic, partition);
    let _permit = memory.admit().await;
    let record = look::whole(&visitor.cluster, &place, offset).await?;
    let missing = || ApiError::missing(format!("{place} has no record at offset {offset}"));
    let record = record.ok_or_else(missing)?;
    if let (None, None, Some(note)) = (&record.key, &record.value, &record.note) {
        return Err(ApiError::bad(note));
    }
    let (name, is_json) = part.strip_suffix(".json").map_or((&*part, false), |name| (name, true));
    let found = match name {
        "key" => record.key,
        "value" => record.value,
        _ => return Err(ApiError::missing("unknown record field; expected key or value")),
    };
    let mut bytes = found.map(|part| part.beginning).unwrap_or_default();
    if is_json {
        bytes = match schemas.read(vec![bytes], usize::MAX).await.pop() {
            Some(Read::Json(json)) => json.beginning,
            Some(Read::Unreadable(why)) => return Err(ApiError::bad(why)),
            Some(Read::Plain) | None => return Err(ApiError::missing("the data has no schema")),
        };
    }
    let name = format!("attachment; filename=\"{topic}-{partition}-{offset}.{part}\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, name),
    ];
    Ok((headers, memory.charge(visitor.user, bytes)?))
}

fn read_places(text: &str) -> Result<BTreeMap<i32, i64>, ApiError> {
    let place = |pair: &str| {
        let (partition, offset) = pair.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    let places = text.split(',').filter(|pair| !pair.is_empty()).map(place).collect();
    Option::ok_or_else(places, || {
        ApiError::bad(format!("invalid cursor {text:?}; expected PARTITION:OFFSET,..."))
    })
}

fn write_places(places: &BTreeMap<i32, i64>) -> String {
    let pairs: Vec<String> =
        places.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
    pairs.join(",")
}

impl Shown {
    /// Calls `text` for the key and then for the value.
    fn new(record: Record, mut text: impl FnMut(Option<Part>) -> Option<Text>) -> Self {
        Self {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: text(record.key),
            value: text(record.value),
            headers: record
                .headers
                .into_iter()
                .map(|(name, value)| (name, value.map(Text::from)))
                .collect(),
            note: record.note,
        }
    }
}

impl Text {
    fn read(part: Part, read: Read) -> Self {
        let text = Self::from(part);
        match read {
            Read::Plain => text,
            Read::Unreadable(why) => Self { unreadable: Some(why), ..text },
            Read::Json(json) => Self { decoded: Some(Box::new(Self::from(json))), ..text },
        }
    }
}

impl From<Part> for Text {
    fn from(part: Part) -> Self {
        let Part { beginning, size } = part;
        let beginning = beginning.slice(..beginning.len().min(PART_BYTES));
        let cut = beginning.len() < size;
        let text = match std::str::from_utf8(&beginning) {
            Ok(text) => Some(text),
            // The truncation split a character.
            Err(error) if cut && error.error_len().is_none() => {
                beginning.get(..error.valid_up_to()).and_then(|text| std::str::from_utf8(text).ok())
            }
            Err(_) => None,
        };
        let base64 = text.is_none().then(|| BASE64_STANDARD.encode(&beginning));
        let text = text.map(str::to_owned);
        Self { text, base64, size, cut, decoded: None, unreadable: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_cut_between_characters_and_bytes_stay_bytes() {
        let shown = |bytes: &[u8], size| {
            let text = Text::from(Part { beginning: Bytes::copy_from_slice(bytes), size });
            (text.text, text.base64, text.cut)
        };
        assert_eq!(shown("aü".as_bytes(), 3), (Some("aü".into()), None, false));
        assert_eq!(shown(b"a\xc3", 3), (Some("a".into()), None, true));
        assert_eq!(shown(b"a\xc3", 2), (None, Some("YcM=".into()), false));
    }

    #[test]
    fn places_come_back_as_they_were_said() {
        let places = BTreeMap::from([(0, 12), (7, i64::MAX)]);
        assert_eq!(read_places(&write_places(&places)).unwrap(), places);
        assert!(read_places("").unwrap().is_empty());
        for wrong in ["0", "0:x", "0:1;1:2"] {
            assert!(read_places(wrong).is_err(), "{wrong}");
        }
    }
}
