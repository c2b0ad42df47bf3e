//! Delegation tokens (KIP-48). A token's HMAC is derived from its ID and the cluster's secret key and is never stored.
//! A client that has it authenticates with SCRAM as the token's owner.

use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use aws_lc_rs::{digest, hmac};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_config::{BrokerConfig, SaslConfig};
use controller::MetadataImage;
use controller::image::security::{DelegationToken, DelegationTokensImage};
use node_common::principal::{Groups, Principal};
use node_common::scram::{ScramKeys, ScramMechanism};
use parking_lot::Mutex;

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

/// Finds tokens by their HMAC, which is all that a request to renew or expire one contains.
///
/// A lookup first applies the changes since the previous one, so the index costs nothing until it is used.
#[derive(Default)]
pub struct TokenIndex(Mutex<IndexedTokens>);

#[derive(Default)]
struct IndexedTokens {
    /// Identifies the secret key for which `ids` is valid.
    fingerprint: HmacDigest,
    tokens: DelegationTokensImage,
    ids: HashMap<HmacDigest, Arc<str>>,
}

/// The SHA-256 digest of an HMAC. Unlike with the HMAC itself, the time of a comparison reveals nothing about a secret.
type HmacDigest = [u8; digest::SHA256_OUTPUT_LEN];

fn digest_of(hmac: &[u8]) -> HmacDigest {
    let mut bytes = HmacDigest::default();
    bytes.copy_from_slice(digest::digest(&digest::SHA256, hmac).as_ref());
    bytes
}

impl TokenIndex {
    /// Returns the token in `tokens` whose HMAC is `presented`.
    pub fn find<'a>(
        &self,
        secret: &TokenSecret,
        tokens: &'a DelegationTokensImage,
        presented: &[u8],
    ) -> Option<&'a Arc<DelegationToken>> {
        let key = |token_id: &str| digest_of(&secret.hmac(token_id));
        let fingerprint = key("");
        let index = &mut *self.0.lock();
        if index.fingerprint != fingerprint {
            *index = IndexedTokens { fingerprint, ..IndexedTokens::default() };
        }
        for token in index.tokens.missing_in(tokens) {
            index.ids.remove(&key(&token.token_id));
        }
        for token in tokens.missing_in(&index.tokens) {
            index.ids.insert(key(&token.token_id), token.token_id.clone());
        }
        index.tokens = tokens.clone();
        tokens.get(index.ids.get(&digest_of(presented))?)
    }
}

impl fmt::Debug for TokenIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenIndex")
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

#[cfg(test)]
mod tests {
    use controller::{LogPosition, MetadataRecord, apply};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const TOKENS: u8 = 6;

    /// Creates or renews a token, or removes it if it has no expiry time.
    fn record(&(number, expiry_ms): &(u8, Option<i64>)) -> MetadataRecord {
        let token_id = number.to_string().into();
        let Some(expiration_timestamp_ms) = expiry_ms else {
            return MetadataRecord::RemoveDelegationToken { token_id };
        };
        MetadataRecord::DelegationToken(DelegationToken {
            token_id,
            owner: "User:alice".into(),
            requester: "User:alice".into(),
            renewers: Vec::new(),
            issue_timestamp_ms: 0,
            max_timestamp_ms: 0,
            expiration_timestamp_ms,
            is_from_jaas_user: false,
        })
    }

    proptest! {
        /// Concurrent requests can pass their images in any order.
        #[test]
        fn index_finds_exactly_the_tokens_of_the_image_and_the_key(
            changes in vec((0..TOKENS, any::<Option<i64>>()), 20),
            lookups in vec((0..20_usize, prop::bool::weighted(0.2)), 1..12),
        ) {
            let mut images = vec![MetadataImage::default()];
            for change in &changes {
                let next = apply(images.last().unwrap(), LogPosition::default(), &[record(change)]);
                images.push(next.unwrap());
            }
            let index = TokenIndex::default();
            for (at, is_swapped) in lookups {
                let keys = if is_swapped { ["b", "a"] } else { ["a", "b"] };
                let [secret, other] = keys.map(TokenSecret::new);
                let tokens = &images[at].delegation_tokens;
                for id in (0..TOKENS).map(|number| number.to_string()) {
                    let hmac = secret.hmac(&id);
                    prop_assert_eq!(index.find(&secret, tokens, &hmac), tokens.get(&id));
                    for wrong in [&other.hmac(&id)[..], &hmac[..32], &[]] {
                        prop_assert_eq!(index.find(&secret, tokens, wrong), None);
                    }
                }
                prop_assert_eq!(index.0.lock().ids.len(), tokens.iter().count());
            }
        }
    }
}
