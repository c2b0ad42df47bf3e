//! Creates, lists, renews and expires delegation tokens (KIP-48).

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use bytes::Bytes;
use node_common::principal::Principal;
use node_common::sort::OrderBy as _;
use protocol_codec::StrBytes;
use protocol_codec::messages::create_delegation_token::{self, CreatableRenewers};
use protocol_codec::messages::describe_delegation_token::{self, DescribedDelegationToken};
use protocol_codec::messages::{expire_delegation_token, renew_delegation_token};
use serde::Serialize;

/// The period that selects the broker's default, or immediate expiry in ExpireDelegationToken.
const NO_PERIOD: i64 = -1;

/// A delegation token. Principals have the form `User:alice`, and times are in ms since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Token {
    /// The SCRAM user name.
    pub id: String,
    /// The secret. Its base64 form is the SCRAM password.
    #[serde(skip)]
    pub hmac: Bytes,
    pub owner: String,
    pub renewers: Vec<String>,
    pub issued_ms: i64,
    pub expires_ms: i64,
    /// A renewal cannot extend the token beyond this time.
    pub renewable_until_ms: i64,
}

/// Creates a token for `owner`, or for the authenticated user. `None` selects the broker's maximum lifetime.
///
/// # Errors
/// The CreateDelegationToken request fails. It is not retried, because a retry could create a second token.
pub async fn create(
    cluster: &Cluster,
    owner: Option<&Principal>,
    renewers: &[Principal],
    max_lifetime_ms: Option<i64>,
) -> Result<Token, ClusterError> {
    let renewer = |renewer: &Principal| CreatableRenewers {
        principal_type: StrBytes::from(&*renewer.kind),
        principal_name: StrBytes::from(&*renewer.name),
    };
    let request = create_delegation_token::Request {
        owner_principal_type: owner.map(|owner| StrBytes::from(&*owner.kind)),
        owner_principal_name: owner.map(|owner| StrBytes::from(&*owner.name)),
        renewers: renewers.iter().map(renewer).collect(),
        max_lifetime_ms: max_lifetime_ms.unwrap_or(NO_PERIOD),
    };
    let response = cluster.send(SendTo::Any, &request).await?;
    check(response.error_code, None)?;
    Ok(Token {
        id: response.token_id.to_string(),
        owner: format!("{}:{}", response.principal_type, response.principal_name),
        renewers: renewers.iter().map(Principal::to_string).collect(),
        issued_ms: response.issue_timestamp_ms,
        expires_ms: response.expiry_timestamp_ms,
        renewable_until_ms: response.max_timestamp_ms,
        hmac: response.hmac,
    })
}

/// Returns the tokens that the user may see, sorted by owner and age.
///
/// # Errors
/// The DescribeDelegationToken request fails.
pub async fn list(cluster: &Cluster) -> Result<Vec<Token>, ClusterError> {
    let request = describe_delegation_token::Request { owners: None };
    let response = cluster.retry(|| cluster.send(SendTo::Any, &request)).await?;
    check(response.error_code, None)?;
    let mut tokens: Vec<Token> = response.tokens.into_iter().map(token).collect();
    tokens.order_by(|a, b| (&a.owner, a.issued_ms).cmp(&(&b.owner, b.issued_ms)));
    Ok(tokens)
}

fn token(entry: DescribedDelegationToken) -> Token {
    let renewers = entry.renewers.iter();
    Token {
        id: entry.token_id.to_string(),
        owner: format!("{}:{}", entry.principal_type, entry.principal_name),
        renewers: renewers
            .map(|it| format!("{}:{}", it.principal_type, it.principal_name))
            .collect(),
        issued_ms: entry.issue_timestamp,
        expires_ms: entry.expiry_timestamp,
        renewable_until_ms: entry.max_timestamp,
        hmac: entry.hmac,
    }
}

/// Makes a token valid for `period_ms` from now, or for the broker's default period. Returns the new expiry time.
///
/// # Errors
/// The RenewDelegationToken request fails.
pub async fn renew(
    cluster: &Cluster,
    token: &Token,
    period_ms: Option<i64>,
) -> Result<i64, ClusterError> {
    let request = renew_delegation_token::Request {
        hmac: token.hmac.clone(),
        renew_period_ms: period_ms.unwrap_or(NO_PERIOD),
    };
    let response = cluster.send(SendTo::Any, &request).await?;
    check(response.error_code, None)?;
    Ok(response.expiry_timestamp_ms)
}

/// Revokes a token immediately.
///
/// # Errors
/// The ExpireDelegationToken request fails.
pub async fn expire(cluster: &Cluster, token: &Token) -> Result<(), ClusterError> {
    let hmac = token.hmac.clone();
    let request = expire_delegation_token::Request { hmac, expiry_time_period_ms: NO_PERIOD };
    check(cluster.send(SendTo::Any, &request).await?.error_code, None)
}
