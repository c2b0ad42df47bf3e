//! Delegation tokens (KIP-48): a secret that follows from the token's id and the cluster's key. Nothing of it is
//! stored; whoever has it logs in by SCRAM as the token's owner.

use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_common::principal::Principal;
use broker_common::scram::{ScramKeys, ScramMechanism};
use broker_config::{BrokerConfig, SaslConfig};
use controller::MetadataImage;
use controller::image::security::{DelegationToken, DelegationTokensImage};

use super::sasl::{Credential, Login};

pub(super) const SALT_BYTES: usize = 16;

/// `delegation.token.secret.key`, the same on all nodes.
pub struct TokenSecret(hmac::Key);

impl TokenSecret {
    /// That of these settings, if there are tokens.
    pub fn of(config: &BrokerConfig) -> Option<Self> {
        Self::of_sasl(&config.sasl)
    }

    pub(super) fn of_sasl(config: &SaslConfig) -> Option<Self> {
        config.delegation_tokens.secret_key.as_ref().map(|key| Self::new(key.reveal()))
    }

    fn new(key: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, key.as_bytes()))
    }

    /// What the owner of a token gets.
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// The token that somebody shows the secret of. Each comparison takes the same time.
    pub fn find<'a>(
        &self,
        tokens: &'a DelegationTokensImage,
        shown: &[u8],
    ) -> Option<&'a Arc<DelegationToken>> {
        let is_it = |token: &&Arc<DelegationToken>| {
            hmac::verify(&self.0, token.token_id.as_bytes(), shown).is_ok()
        };
        tokens.iter().find(is_it)
    }

    /// What a client proves to know who logs in with a token: its password is the secret in base64.
    pub fn scram_keys(&self, token_id: &str, mechanism: ScramMechanism) -> ScramKeys {
        let password = BASE64_STANDARD.encode(self.hmac(token_id));
        // It must not change between the steps of an exchange, and nobody may guess it.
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
    if !token.is_from_jaas_user() {
        return false;
    }
    let user = Principal::parse_or_user(&token.requester).name;
    !config.has_jaas_user(&user) && image.scram.of_user(&user).next().is_none()
}

/// Who logs in with a token: its owner, as long as it is valid.
pub(super) fn login(token: &DelegationToken) -> Login {
    Login {
        principal: Principal::parse_or_user(&token.owner),
        expires_at_ms: Some(token.expiration_timestamp_ms),
        credential: Credential::DelegationToken { id: (&*token.token_id).into() },
    }
}

/// Keys stay out of logs.
impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSecret")
    }
}
