//! AlterUserScramCredentials: creates, updates and deletes SCRAM credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::SaslIdentity;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource, changes};
use controller::ApiError;
use controller::command::{AlterUserScramCredentials, ScramDeletion, ScramUserResult};
use controller::image::security::ScramCredential;
use node_common::principal::Principal;
use node_common::scram::{ScramKeys, ScramMechanism};
use protocol_codec::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, Request, Response, ScramCredentialUpsertion,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::submit::{code_and_message, submit};
use broker_data_plane::broker::Broker;

const INTER_NODE_USER_MESSAGE: &str = "The nodes authenticate to each other as this user. Change its password instead, or configure \
     the nodes with another user before deleting it";

const LAST_SUPER_USER_MESSAGE: &str = "This is the only super user with a password. Change its password instead, or delete it \
     as another user in super.users";

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    mut request: Request,
) -> Response {
    let deletions = request.deletions.iter().map(|deletion| &deletion.name);
    let users: BTreeSet<StrBytes> =
        deletions.chain(request.upsertions.iter().map(|entry| &entry.name)).cloned().collect();
    let mut protected = BTreeMap::new();
    let changed = if broker.allows(context, Operation::Alter, Resource::Cluster) {
        protected = protect_users(broker, context, &mut request);
        change(broker, context, request).await
    } else {
        Err(ApiError::bare(Resource::Cluster.denied()))
    };
    let protected = protected.into_iter().map(|(user, message)| {
        result(user, Err(ApiError::new(ErrorCode::UnacceptableCredential, message)))
    });
    let results = match changed {
        Ok(results) => results
            .into_iter()
            .map(|entry| result(&*entry.user, entry.result))
            .chain(protected)
            .collect(),
        Err(error) => users.into_iter().map(|user| result(user, Err(error.clone()))).collect(),
    };
    Response { results, ..Response::default() }
}

/// Removes the users from the request whose deletion would lock out the nodes or the operator. Returns them with the reason.
fn protect_users(
    broker: &Broker,
    context: &RequestContext,
    request: &mut Request,
) -> BTreeMap<StrBytes, &'static str> {
    let image = broker.image();
    let mut protected = BTreeMap::new();
    let deleted: BTreeSet<&str> = request.deletions.iter().map(|it| &*it.name).collect();
    for deletion in
        request.deletions.iter().filter(|it| image.scram.get(&it.name, it.mechanism).is_some())
    {
        let name = &deletion.name;
        if is_node_credential(broker, name, deletion.mechanism) {
            protected.insert(name.clone(), INTER_NODE_USER_MESSAGE);
        } else if is_last_super_user(broker, context, name, &deleted) {
            protected.insert(name.clone(), LAST_SUPER_USER_MESSAGE);
        }
    }
    request.deletions.retain(|deletion| !protected.contains_key(&deletion.name));
    request.upsertions.retain(|upsertion| !protected.contains_key(&upsertion.name));
    protected
}

/// Returns whether the nodes use this credential between each other. Its deletion would disconnect them irrecoverably.
fn is_node_credential(broker: &Broker, name: &str, mechanism: i8) -> bool {
    let config = broker.config();
    let image = broker.image();
    let id = broker.node_id();
    let is_alone = image.brokers.iter().all(|other| other.id == id)
        && image.voters.voters.iter().all(|other| other.node_id == id);
    let of_user = |node: &SaslIdentity| {
        let used = ScramMechanism::from_sasl(node.mechanism).map(ScramMechanism::code);
        node.user == name && used == Some(mechanism)
    };
    !is_alone && config.sasl.to_brokers.iter().chain(&config.sasl.to_controllers).any(of_user)
}

/// Returns whether `name` is a super user, and no other one is known to be able to log in without the `deleted` users.
fn is_last_super_user(
    broker: &Broker,
    context: &RequestContext,
    name: &str,
    deleted: &BTreeSet<&str>,
) -> bool {
    let config = broker.config();
    let image = broker.image();
    let Some(authorizer) = &config.authorizer else { return false };
    let nodes = || config.sasl.to_brokers.iter().chain(&config.sasl.to_controllers);
    let is_enabled = |code: i8| {
        let listeners =
            config.listeners.bound.iter().filter_map(|it| config.sasl.listener(&it.name));
        listeners.flat_map(|listener| &listener.mechanisms).any(|it| {
            it.accepts_scram_users
                || ScramMechanism::from_sasl(it.mechanism).is_some_and(|it| it.code() == code)
        })
    };
    let remains = |user: &Principal| {
        let is_deleted = deleted.contains(&*user.name);
        let has_password = config.sasl.has_jaas_user(&user.name)
            || !is_deleted && image.scram.for_user(&user.name).any(|it| is_enabled(it.mechanism));
        has_password && nodes().all(|node| node.user != *user.name)
            || !is_deleted && user == context.connection.principal()
    };
    let is_super = authorizer.super_users.iter().any(|user| *user.name == *name);
    is_super && !authorizer.super_users.iter().any(remains)
}

async fn change(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Result<Vec<ScramUserResult>, ApiError> {
    let deletions = request.deletions.iter().map(|deletion| ScramDeletion {
        user: Arc::from(&*deletion.name),
        mechanism: deletion.mechanism,
    });
    let command = AlterUserScramCredentials {
        deletions: deletions.collect(),
        upsertions: request.upsertions.into_iter().map(credential).collect(),
    };
    let before = broker.image();
    let results = submit(broker, context, command).await?;
    changes::log_revoked_access(context, &results, &before, &broker.image());
    Ok(results)
}

/// Derives the keys from the client's salted password, so that the password is not forwarded. An unknown mechanism gets
/// no keys, and the controller rejects it.
fn credential(upsertion: ScramCredentialUpsertion) -> ScramCredential {
    let ScramCredentialUpsertion { name, mechanism, iterations, salt, salted_password, .. } =
        upsertion;
    let user = Arc::from(&*name);
    let salt = salt.to_vec();
    let supported = ScramMechanism::from_code(mechanism);
    let keys = supported.map(|supported| {
        ScramKeys::from_salted_password(supported, &salted_password, salt.clone(), 0)
    });
    let (stored_key, server_key) =
        keys.map(|keys| (keys.stored_key, keys.server_key)).unwrap_or_default();
    ScramCredential { user, mechanism, salt, stored_key, server_key, iterations }
}

fn result(
    user: impl Into<StrBytes>,
    result: Result<(), ApiError>,
) -> AlterUserScramCredentialsResult {
    let (error_code, error_message) = code_and_message(result);
    AlterUserScramCredentialsResult { user: user.into(), error_code, error_message }
}
