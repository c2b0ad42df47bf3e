//! Tests of the log of administrative changes.

use controller::ApiError;
use controller::command::{
    AlterConfigsResult, QuotaAlteration, QuotaAlterationResult, ScramDeletion,
};
use controller::image::security::ScramCredential;
use protocol_codec::ErrorCode;

use super::*;

fn failed() -> Result<(), ApiError> {
    Err(ApiError::bare(ErrorCode::InvalidRequest))
}

fn configs_of(kind: ConfigResourceType, name: &str, set: &[(&str, &str)]) -> ConfigChange {
    let set =
        set.iter().map(|(key, value)| ((*key).into(), ConfigOperation::Set(Some((*value).into()))));
    let operations = ConfigOperations::Incremental(set.collect());
    ConfigChange { resource: ConfigResource { kind, name: name.into() }, operations }
}

#[test]
fn redacts_possibly_sensitive_values() {
    let broker = configs_of(
        ConfigResourceType::Broker,
        "1",
        &[
            ("listener.name.clients.ssl.keystore.password", "hush"),
            ("of.a.plugin", "hush"),
            ("log.cleaner.threads", "2"),
        ],
    );
    let topic = configs_of(ConfigResourceType::Topic, "letters", &[("retention.ms", "1")]);
    let rejected = configs_of(ConfigResourceType::Topic, "others", &[("retention.ms", "x")]);
    let result = |change: &ConfigChange, result| AlterConfigsResult {
        resource: change.resource.clone(),
        result,
    };
    let results =
        vec![result(&broker, Ok(())), result(&topic, Ok(())), result(&rejected, failed())];
    let alter = AlterConfigs { changes: vec![broker, topic, rejected], validate_only: false };
    let lines = alter.changes(&results);
    assert_eq!(
        lines,
        [
            "changed configs of broker 1: listener.name.clients.ssl.keystore.password=[hidden] \
             of.a.plugin=[hidden] log.cleaner.threads=2",
            "changed configs of topic letters: retention.ms=1",
        ]
    );
    let validate_only = AlterConfigs { validate_only: true, ..alter };
    assert!(validate_only.changes(&results).is_empty());
}

#[test]
fn logs_only_successful_user_and_quota_changes() {
    let credential = |user: &str| ScramCredential {
        user: user.into(),
        mechanism: 2,
        salt: b"hush".to_vec(),
        stored_key: b"hush".to_vec(),
        server_key: b"hush".to_vec(),
        iterations: 4096,
    };
    let alter = AlterUserScramCredentials {
        deletions: vec![ScramDeletion { user: "bob".into(), mechanism: 1 }],
        upsertions: vec![credential("alice"), credential("carol")],
    };
    let user = |user: &str, result| ScramUserResult { user: user.into(), result };
    let results = vec![user("alice", Ok(())), user("bob", Ok(())), user("carol", failed())];
    let outcome = results;
    assert_eq!(
        alter.changes(&outcome),
        [
            "set the password of user alice for SCRAM-SHA-512",
            "removed the password of user bob for SCRAM-SHA-256",
        ]
    );
    let entity = vec![("client-id".into(), None), ("user".into(), Some("alice".into()))];
    let ops =
        vec![("producer_byte_rate".into(), Some(1024.0)), ("request_percentage".into(), None)];
    let alterations = vec![QuotaAlteration { entity: entity.clone(), ops }];
    let alter = AlterClientQuotas { alterations, validate_only: false };
    let outcome = vec![QuotaAlterationResult { entity, result: Ok(()) }];
    assert_eq!(
        alter.changes(&outcome),
        ["set the quotas of default client-id, user alice: producer_byte_rate=1024, \
             request_percentage deleted"]
    );
}
