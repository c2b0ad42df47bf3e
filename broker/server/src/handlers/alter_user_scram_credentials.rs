//! AlterUserScramCredentials: creates, updates and deletes SCRAM credentials.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_config::SaslIdentity;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource, changes};
use controller::ApiError;
use controller::command::{AlterUserScramCredentials, ScramDeletion, ScramUserResult};
use controller::image::security::ScramCredential;
use node_common::scram::{ScramKeys, ScramMechanism};
use protocol_codec::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, Request, Response, ScramCredentialUpsertion,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::submit::{code_and_message, submit};
use broker_data_plane::broker::Broker;

const INTER_NODE_USER_MESSAGE: &str = "The nodes authenticate to each other as this user. Change its password instead, or configure \
     the nodes with another user before deleting it";

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    mut request: Request,
) -> Response {
    let deletions = request.deletions.iter().map(|deletion| &deletion.name);
    let users: BTreeSet<StrBytes> =
        deletions.chain(request.upsertions.iter().map(|entry| &entry.name)).cloned().collect();
    let mut protected = BTreeSet::new();
    let changed = if broker.allows(context, Operation::Alter, Resource::Cluster) {
        protected = protect_node_users(broker, &mut request);
        change(broker, context, request).await
    } else {
        Err(ApiError::bare(Resource::Cluster.denied()))
    };
    let protected = protected.into_iter().map(|user| {
        result(user, Err(ApiError::new(ErrorCode::UnacceptableCredential, INTER_NODE_USER_MESSAGE)))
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

/// Removes from the request, and returns, the users whose deletion would remove the credentials that nodes use between
/// each other. That would disconnect the cluster irrecoverably.
fn protect_node_users(broker: &Broker, request: &mut Request) -> BTreeSet<StrBytes> {
    let config = broker.config();
    let image = broker.image();
    let id = broker.node_id();
    let is_alone = image.brokers.iter().all(|other| other.id == id)
        && image.voters.voters.iter().all(|other| other.node_id == id);
    if is_alone {
        return BTreeSet::new();
    }
    let is_node_credential = |name: &str, mechanism| {
        if image.scram.get(name, mechanism).is_none() {
            return false;
        }
        let of_user = |node: &SaslIdentity| {
            let used = ScramMechanism::from_sasl(node.mechanism).map(ScramMechanism::code);
            node.user == name && used == Some(mechanism)
        };
        config.sasl.to_brokers.iter().chain(&config.sasl.to_controllers).any(of_user)
    };
    let deletions = request.deletions.iter();
    let protected =
        deletions.filter(|deletion| is_node_credential(&deletion.name, deletion.mechanism));
    let protected: BTreeSet<StrBytes> = protected.map(|deletion| deletion.name.clone()).collect();
    request.deletions.retain(|deletion| !protected.contains(&deletion.name));
    request.upsertions.retain(|upsertion| !protected.contains(&upsertion.name));
    protected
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
    changes::log_revoked_tokens(context, &results, &before, &broker.image());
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
