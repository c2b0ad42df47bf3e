//! Adds, lists and removes the fault rules of `barnabas dev`.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use broker_config::hint::nearest;
use broker_data_plane::broker::Broker;
use broker_data_plane::fault_rules::{AddedRule, FaultAction, FaultRule, FaultRules};
use protocol_codec::{ApiKey, ErrorCode};
use serde::Deserialize;
use serde_json::{Value, json};

use super::ApiError;
use crate::user::Editor;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRule {
    api: String,
    action: String,
    topic: Option<String>,
    client_id: Option<String>,
    #[serde(default = "once")]
    count: Option<u64>,
    delay_ms: Option<u32>,
    error: Option<String>,
}

fn once() -> Option<u64> {
    Some(1)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RuleId {
    id: u64,
}

pub(super) async fn add(
    State(broker): State<Arc<Broker>>,
    _: Editor,
    Json(new): Json<NewRule>,
) -> Result<Json<Value>, ApiError> {
    let rules = rules(&broker)?;
    let action = match (new.action.as_str(), new.delay_ms, new.error.as_deref()) {
        ("delay", Some(ms), None) => FaultAction::Delay(Duration::from_millis(ms.into())),
        ("disconnect", None, None) => FaultAction::Disconnect,
        ("drop_response", None, None) => FaultAction::DropResponse,
        ("error", None, Some(name)) if name != "NONE" => {
            FaultAction::Error(by_name("error", name, ErrorCode::ALL, ErrorCode::name)?)
        }
        _ => {
            return Err(ApiError::bad_request(
                "the action must be disconnect, drop_response, delay with the field delay_ms, or error with \
                 the name of an error code in the field error",
            ));
        }
    };
    let api = by_name("API", &new.api, ApiKey::ALL, ApiKey::name)?;
    let rule =
        FaultRule { api, topic: new.topic, client_id: new.client_id, action, count: new.count };
    let id = rules.add(rule).map_err(|error| ApiError::bad_request(error.to_string()))?;
    Ok(Json(json!({ "id": id })))
}

pub(super) async fn list(State(broker): State<Arc<Broker>>) -> Result<Json<Value>, ApiError> {
    let faults: Vec<Value> = rules(&broker)?.list().iter().map(describe).collect();
    Ok(Json(json!({ "faults": faults })))
}

pub(super) async fn delete(
    State(broker): State<Arc<Broker>>,
    _: Editor,
    Json(RuleId { id }): Json<RuleId>,
) -> Result<Json<Value>, ApiError> {
    let removed = rules(&broker)?.remove(id);
    let removed =
        removed.ok_or_else(|| ApiError::not_found(format!("there is no fault rule {id}")))?;
    Ok(Json(describe(&removed)))
}

fn rules(broker: &Broker) -> Result<&FaultRules, ApiError> {
    broker
        .net()
        .fault_rules
        .get()
        .ok_or_else(|| ApiError::not_found("fault rules exist only in barnabas dev"))
}

fn describe(added: &AddedRule) -> Value {
    json!({ "id": added.id, "api": added.rule.api.name(), "count": added.rule.count, "matches": added.matches })
}

fn by_name<T: Copy>(
    kind: &str,
    name: &str,
    all: &[T],
    name_of: fn(T) -> &'static str,
) -> Result<T, ApiError> {
    all.iter().copied().find(|item| name_of(*item) == name).ok_or_else(|| {
        let hint = match nearest(name, all.iter().copied().map(name_of)) {
            Some(similar) => format!("did you mean {similar}?"),
            None => "use a name from the Kafka protocol".to_owned(),
        };
        ApiError::bad_request(format!("the {kind} {name} is unknown; {hint}"))
    })
}
