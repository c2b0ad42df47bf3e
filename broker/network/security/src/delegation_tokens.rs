//! Delegation tokens (KIP-48). A token's HMAC is derived from its ID and the cluster's secret key and is never stored.
//! A client that has it authenticates with SCRAM as the token's owner.

use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_config::{BrokerConfig, SaslConfig};
use controller::MetadataImage;
use controller::image::security::{DelegationToken, DelegationTokensImage};
use node_common::principal::{Groups, Principal};
use node_common::scram::{ScramKeys, ScramMechanism};

use super::sasl::{Credential, Login};

pub(super) const SALT_BYTES: usize = 16;

/// `delegation.token.secret.key`, which must be equal on all nodes.
pub struct TokenSecret(hmac::Key);

impl TokenSecret {
    /// Returns the configured key, or `None` if delegation tokens are disabled.
    pub fn from_config(config: &BrokerConfig) -> Option<Self> {
        Self::from_sasl(&config.sasl)
    }

    pub(super) fn from_sasl(config: &SaslConfig) -> Option<Self> {
        config.delegation_tokens.secret_key.as_ref().map(|key| Self::new(key.reveal()))
    }

    fn new(key: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, key.as_bytes()))
    }

    /// Returns the HMAC of a token, which is its secret.
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// Finds the token with the given HMAC. Each comparison takes constant time.
    pub fn find<'a>(
        &self,
        tokens: &'a DelegationTokensImage,
        presented: &[u8],
    ) -> Option<&'a Arc<DelegationToken>> {
        let matches = |token: &&Arc<DelegationToken>| {
            hmac::verify(&self.0, token.token_id.as_bytes(), presented).is_ok()
        };
        tokens.iter().find(matches)
    }

    /// Returns the SCRAM keys of a token. The password is the base64-encoded HMAC.
    pub fn scram_keys(&self, token_id: &str, mechanism: ScramMechanism) -> ScramKeys {
        let password = BASE64_STANDARD.encode(self.hmac(token_id));
        // The salt must be unpredictable, and stable across the steps of an exchange.
        let mut salt = self.hmac(&format!("salt of {token_id}"));
        salt.truncate(SALT_BYTES);
        let iterations = NonZeroU32::new(ScramMechanism::ITERATIONS_MIN).unwrap_or(NonZeroU32::MIN);
        ScramKeys::from_password(mechanism, &password, salt, iterations)
    }
}

/// Returns whether a user in the JAAS configuration requested `token`, and that user no longer exists on this node.
///
/// The controller removes the tokens of deleted SCRAM users, but it does not see the JAAS configuration. A user that has
/// moved from PLAIN to SCRAM keeps its tokens.
pub(super) fn is_orphaned(
    token: &DelegationToken,
    image: &MetadataImage,
    config: &SaslConfig,
) -> bool {
    if !token.is_from_jaas_user {
        return false;
    }
    let user = Principal::parse_or_user(&token.requester).name;
    !config.has_jaas_user(&user) && image.scram.for_user(&user).next().is_none()
}

/// Returns the login for a token: the owner's principal, valid until the token expires.
///
/// A token does not record its owner's groups, and must not bypass their deny ACLs. An owner with a password can
/// already authenticate without groups.
pub(super) fn login(token: &DelegationToken, image: &MetadataImage, config: &SaslConfig) -> Login {
    let principal = Principal::parse_or_user(&token.owner);
    let may_have_groups = config.oauth().any(|oauth| oauth.groups().is_some())
        && !config.has_jaas_user(&principal.name)
        && image.scram.for_user(&principal.name).next().is_none();
    Login {
        principal,
        groups: if may_have_groups { Groups::unknown() } else { Groups::default() },
        expires_at_ms: Some(token.expiration_timestamp_ms),
        credential: Credential::DelegationToken { id: (&*token.token_id).into() },
    }
}

/// Omits the key, to keep it out of logs.
impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSecret")
    }
}
