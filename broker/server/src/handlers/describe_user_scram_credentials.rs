//! DescribeUserScramCredentials: returns each user's SCRAM mechanisms and iteration counts (KIP-554). Nothing derived
//! from the password is returned.

use std::collections::BTreeMap;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::image::security::ScramImage;
use protocol_codec::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsResult, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let users = request.users.unwrap_or_default();
    if !broker.allows(context, Operation::Describe, Resource::Cluster) {
        let error_code = Resource::Cluster.denied().into();
        // As in Kafka, these results do not include the user names.
        let denied = DescribeUserScramCredentialsResult { error_code, ..Default::default() };
        let results = vec![denied; users.len()];
        return Response { error_code, results, ..Response::default() };
    }
    let image = broker.image();
    let results = if users.is_empty() {
        describe_all_users(&image.scram)
    } else {
        let mut times = BTreeMap::<StrBytes, usize>::new();
        for user in users {
            *times.entry(user.name).or_default() += 1;
        }
        times.into_iter().map(|(user, times)| describe_user(&image.scram, user, times)).collect()
    };
    Response { results, ..Response::default() }
}

fn describe_all_users(scram: &ScramImage) -> Vec<DescribeUserScramCredentialsResult> {
    let mut results: Vec<DescribeUserScramCredentialsResult> = Vec::new();
    for credential in scram.iter() {
        let info =
            CredentialInfo { mechanism: credential.mechanism, iterations: credential.iterations };
        match results.last_mut().filter(|result| *result.user == *credential.user) {
            Some(result) => result.credential_infos.push(info),
            None => results.push(DescribeUserScramCredentialsResult {
                user: StrBytes::from(&*credential.user),
                credential_infos: vec![info],
                ..Default::default()
            }),
        }
    }
    results
}

/// Describes a user that the request lists `times` times.
fn describe_user(
    scram: &ScramImage,
    user: StrBytes,
    times: usize,
) -> DescribeUserScramCredentialsResult {
    let rejected = |code: ErrorCode, reason: &str| DescribeUserScramCredentialsResult {
        error_code: code.into(),
        error_message: Some(StrBytes::from(format!("{reason}{}", &*user))),
        user: user.clone(),
        ..Default::default()
    };
    if times > 1 {
        return rejected(
            ErrorCode::DuplicateResource,
            "Cannot describe SCRAM credentials for the same user twice in a single request: ",
        );
    }
    let credential_infos: Vec<CredentialInfo> = scram
        .for_user(&user)
        .map(|credential| CredentialInfo {
            mechanism: credential.mechanism,
            iterations: credential.iterations,
        })
        .collect();
    if credential_infos.is_empty() {
        return rejected(
            ErrorCode::ResourceNotFound,
            "Attempt to describe a user credential that does not exist: ",
        );
    }
    DescribeUserScramCredentialsResult { user, credential_infos, ..Default::default() }
}
