//! Produces one record from the web console, in the format of `barnabas consume --json`.

use std::time::Duration;

use axum::Json;
use axum::extract::{FromRequest as _, Path, Request, State};
use axum::http::StatusCode;
use broker_client::access::allows;
use broker_client::cluster::{Cluster, check};
use broker_records::json::{JsonBytes, JsonHeader, JsonRecord, without_header_id};
use broker_records::producer::{Acks, ProduceError, Producer, ProducerConfig, ProducerRecord};
use broker_schema::wire::{KEY_HEADER, VALUE_HEADER};
use broker_security::Operation;
use node_common::clock::Clock;
use protocol_codec::records::Compression;
use serde::{Deserialize as _, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::ApiError;
use crate::HttpState;
use crate::limits;
use crate::limits::{BODY_BYTES_MAX, RECORD_BODY_BYTES_MAX};
use crate::schemas::Schemas;
use crate::user::{ConsoleUser, Editor};

/// The total time for producing the record, including retries.
pub(super) const PRODUCE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Serialize)]
pub(super) struct ProducedRecord {
    partition: i32,
    offset: Option<i64>,
}

/// Encodes the key and the value with the schemas that the record names. If `uses_latest`, the other ones are encoded with
/// the latest schemas of `TOPIC-key`, if it exists, and `TOPIC-value`.
async fn encode(
    schemas: &Schemas,
    topic: &str,
    record: &mut JsonRecord<'_>,
    uses_latest: bool,
) -> Result<(), ApiError> {
    for (part, header, field, schema) in [
        ("key", KEY_HEADER, &mut record.key, record.key_schema.take()),
        ("value", VALUE_HEADER, &mut record.value, record.value_schema.take()),
    ] {
        let is_named = schema.is_some();
        let Some(JsonBytes(data)) = field.as_mut().filter(|_| is_named || uses_latest) else {
            continue;
        };
        let subject = format!("{topic}-{part}");
        if let Some(encoded) = schemas.encode(subject, schema, data.to_vec()).await? {
            if !is_named {
                // The header of a copied record would override the new schema ID.
                record.headers.retain(|other| *other.key.0 != *header.as_bytes());
            }
            let headers: Vec<_> = record.headers.iter().map(JsonHeader::as_header).collect();
            let conflict = || {
                let message = format!("the header {header} identifies another schema; remove it");
                ApiError::bad_request(message)
            };
            *data = without_header_id(encoded, &headers, header).ok_or_else(conflict)?.into();
        } else if part == "value" {
            let message = format!(
                "no schema is registered for subject {topic}-value; run barnabas schema register"
            );
            return Err(ApiError::bad_request(message));
        }
    }
    Ok(())
}

/// Fails unless the topic exists and the user has the Write permission on it.
async fn authorize_large_body(cluster: &Cluster, topic: &str) -> Result<(), ApiError> {
    let described = cluster.topics_with_operations(Some(&[topic])).await?.pop().unwrap_or_default();
    check(described.error_code, None)
        .map_err(|error| error.with_context(&format!("topic {topic}")))?;
    if allows(described.topic_authorized_operations, Operation::Write) != Some(true) {
        let message = format!("the user does not have the Write permission on topic {topic}");
        return Err(ApiError::new(StatusCode::FORBIDDEN, message));
    }
    Ok(())
}

pub(super) async fn write(
    State(state): State<HttpState>,
    Editor(cluster): Editor,
    user: ConsoleUser,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Json<ProducedRecord>, ApiError> {
    let bytes = limits::body_bytes(&request, RECORD_BODY_BYTES_MAX)?;
    let _permit = if bytes > BODY_BYTES_MAX {
        authorize_large_body(&cluster, &topic).await?;
        Some(state.limits.charge_body(user.user.as_deref().unwrap_or_default(), bytes)?)
    } else {
        None
    };
    let request = limits::read_body(request, bytes).await?;
    let Json(text) = Json::<Box<RawValue>>::from_request(request, &())
        .await
        .map_err(|rejection| ApiError::new(rejection.status(), rejection.body_text()))?;
    let mut json: Value = node_common::json::from_slice(text.get().as_bytes())
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    drop(text);
    let encodes = match json.as_object_mut().and_then(|fields| fields.remove("encode")) {
        None => false,
        Some(Value::Bool(encodes)) => encodes,
        Some(_) => return Err(ApiError::bad_request("encode must be true or false")),
    };
    let mut parsed =
        JsonRecord::deserialize(&json).map_err(|error| ApiError::bad_request(error.to_string()))?;
    encode(&state.schemas.for_user(&user), &topic, &mut parsed, encodes).await?;
    let record = ProducerRecord {
        partition: parsed.partition,
        timestamp_ms: parsed.timestamp.unwrap_or_else(|| Clock::new().wall_ms()),
        key: parsed.key.as_ref().map(|key| &*key.0),
        value: parsed.value.as_ref().map(|value| &*value.0),
        headers: &parsed.headers(),
    };
    let config = ProducerConfig {
        acks: Acks::All,
        compression: Compression::None,
        compression_level: None,
        delivery_timeout: PRODUCE_TIMEOUT,
    };
    let rejected = |error: ProduceError| match error {
        ProduceError::Cluster(error) | ProduceError::Partition { error, .. } => error.into(),
        ProduceError::Build(error) | ProduceError::Batch { error, .. } => {
            ApiError::bad_request(error.to_string())
        }
    };
    let mut producer = Producer::open(&cluster, &topic, config).await?;
    producer.send(&record).await.map_err(rejected)?;
    let written = producer.finish().await.map_err(rejected)?;
    let first = written.first().ok_or_else(|| ApiError::bad_request("no record was written"))?;
    Ok(Json(ProducedRecord { partition: first.partition, offset: first.last_batch }))
}
