//! The table of served APIs, as far as Kafka has it too: what is asked before a request is answered.

use broker_security::ResourceType;
use broker_server::api::check::Question;
use broker_server::api::{APIS, Api, Serves};
use protocol_codec::ApiKey;
use std::ops::RangeInclusive;

/// One served API.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) versions: RangeInclusive<i16>,
    pub(super) questions: Vec<Question>,
}

/// Kafka has these only where a plugin takes what clients push.
const BY_PLUGIN: [ApiKey; 2] = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];

/// All rows but those for other nodes, which Kafka does not have.
pub(super) fn read() -> Vec<Row> {
    let is_kafkas = |api: &&Api| api.serves != Serves::Quorum && !BY_PLUGIN.contains(&api.key);
    APIS.iter().filter(is_kafkas).map(row).collect()
}

fn row(api: &'static Api) -> Row {
    let mut questions = api.check.questions().to_vec();
    // Nobody here has logged in, so these are refused before. `security/delegation_tokens.rs` asks them.
    questions
        .retain(|(_, kind)| ![ResourceType::DelegationToken, ResourceType::User].contains(kind));
    if api.key == ApiKey::ExpireDelegationToken {
        questions.clear();
    }
    Row { name: api.key.name(), versions: api.versions.clone(), questions }
}
