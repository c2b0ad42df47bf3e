//! SCRAM credential lookup, with decoy credentials for unknown users.
//!
//! An unknown user gets a stable salt and iteration count that look like a real user's. Neither is derived from a
//! password, which would allow offline guessing.

use std::fmt;
use std::num::NonZeroU32;
use std::sync::{Arc, LazyLock};

use aws_lc_rs::hmac;
use broker_config::SaslIdentity;
use controller::MetadataImage;
use controller::image::security::ScramShape;
use node_common::principal::{Groups, Principal};
use node_common::salt;
use node_common::scram::{ScramKeys, ScramMechanism};
use parking_lot::Mutex;

use super::Authenticator;
use crate::delegation_tokens;
use crate::delegation_tokens::TokenSecret;
use crate::sasl::mechanism::{Credential, Login};
use crate::sasl::scram::ScramUsers;

/// The default iteration count of Kafka's tools.
pub(super) const ITERATIONS: NonZeroU32 = NonZeroU32::new(ScramMechanism::ITERATIONS_MIN).unwrap();

/// The shape of a credential that Kafka's tools create by default.
const DEFAULT_SHAPE: ScramShape =
    ScramShape { iterations: ITERATIONS.get().cast_signed(), salt_bytes: None };

/// The maximum number of credential shapes to imitate. Each costs one HMAC per authentication.
const SHAPES_MAX: usize = 100;

/// The SCRAM users of one listener: those in the metadata, plus this node's configured user if the metadata has never
/// contained it.
///
/// Without the configured user, nodes that use SCRAM could not form the quorum that creates the first users.
#[derive(Debug)]
pub(super) struct ListenerUsers {
    pub(super) authenticator: Arc<Authenticator>,
    pub(super) listener: Arc<str>,
    pub(super) node_identity: Option<SaslIdentity>,
}

impl ScramUsers for ListenerUsers {
    fn user(&self, mechanism: ScramMechanism, name: &str) -> Option<(ScramKeys, Login)> {
        let login = |credential| Login {
            principal: Principal::user(name),
            groups: Groups::default(),
            expires_at_ms: None,
            credential,
        };
        let image = self.authenticator.image.load();
        if let Some(stored) = image.scram.get(name, mechanism.code()) {
            let keys = ScramKeys {
                salt: stored.salt.clone(),
                iterations: u32::try_from(stored.iterations).unwrap_or(0),
                stored_key: stored.stored_key.clone(),
                server_key: stored.server_key.clone(),
            };
            let credential = Credential::Scram { user: name.into(), mechanism: mechanism.code() };
            return Some((keys, login(credential)));
        }
        let is_own = |own: &&SaslIdentity| {
            own.user == name && !image.scram.is_removed(name, mechanism.code())
        };
        let own = self.node_identity.as_ref().filter(is_own)?;
        let parameters = self.authenticator.decoys.for_user(&image, mechanism, name);
        let keys = self.authenticator.own_keys.get(mechanism, own, parameters);
        let listener = (&*self.listener).into();
        Some((keys, login(Credential::Configured { listener, user: name.into() })))
    }

    fn token(&self, mechanism: ScramMechanism, id: &str) -> Option<(ScramKeys, Login)> {
        let config = self.authenticator.config.load();
        let secret = TokenSecret::from_sasl(&config)?;
        let image = self.authenticator.image.load();
        let token = image.delegation_tokens.get(id)?;
        if delegation_tokens::is_orphaned(token, &image, &config) {
            return None;
        }
        Some((secret.scram_keys(id, mechanism), delegation_tokens::login(token, &image, &config)))
    }

    fn decoy(&self, mechanism: ScramMechanism, name: &str, is_token: bool) -> ScramKeys {
        let image = self.authenticator.image.load();
        let decoys = &self.authenticator.decoys;
        let SaltParameters { salt, iterations } = if is_token {
            decoys.for_token(&image, name)
        } else {
            decoys.for_user(&image, mechanism, name)
        };
        ScramKeys::from_salted_password(mechanism, &salt, salt.clone(), iterations.get())
    }
}

/// The salt and iteration count that a SCRAM challenge sends to the client (RFC 5802).
pub(super) struct SaltParameters {
    salt: Vec<u8>,
    iterations: NonZeroU32,
}

/// Generates salts and iteration counts for unknown users.
#[derive(Debug)]
pub(super) struct Decoys {
    /// A random key, used until the metadata contains a broker. It is generated on first use, because AWS-LC seeds its
    /// random number generator from CPU jitter, which would be the slowest step of startup.
    local_key: LazyLock<hmac::Key>,
}

impl Default for Decoys {
    fn default() -> Self {
        Self { local_key: LazyLock::new(|| key(salt::random().as_bytes())) }
    }
}

impl Decoys {
    fn key(&self, image: &MetadataImage) -> hmac::Key {
        // All nodes must generate the same decoys, or comparing two nodes would reveal which users exist. A log
        // directory ID is random, known to all nodes, and visible only with Describe on the cluster, which also allows
        // listing the users.
        let shared = image.brokers.iter().find_map(|broker| broker.log_dirs.iter().min());
        shared.map_or_else(|| self.local_key.clone(), |id| key(id.as_bytes()))
    }

    /// Imitates a delegation token, which has the same salt for both mechanisms.
    fn for_token(&self, image: &MetadataImage, id: &str) -> SaltParameters {
        let digest = hmac::sign(&self.key(image), format!("token {id}").as_bytes());
        let salt = digest.as_ref().iter().copied().take(delegation_tokens::SALT_BYTES).collect();
        SaltParameters { salt, iterations: ITERATIONS }
    }

    fn for_user(
        &self,
        image: &MetadataImage,
        mechanism: ScramMechanism,
        name: &str,
    ) -> SaltParameters {
        let key = self.key(image);
        let secret = |label: &str, shape: &ScramShape| {
            let ScramShape { iterations, salt_bytes } = shape;
            let shape_label = format!("{iterations} {}", salt_bytes.unwrap_or(0));
            hmac::sign(&key, format!("{shape_label} {label} {name}").as_bytes())
        };
        // A decoy must have the shape of a real credential, or the shape would reveal which users exist. Rendezvous
        // hashing picks the shape, so adding or removing one changes few decoys, and those change completely, as after
        // a password change. The choice ignores the mechanism, because a real user's two credentials usually have the
        // same shape.
        let rank = |shape: &ScramShape| secret("likes", shape).as_ref().to_vec();
        let shapes = image.scram.shapes(mechanism.code()).take(SHAPES_MAX);
        let shape = shapes.max_by_key(rank).unwrap_or(DEFAULT_SHAPE);
        let part = |part: usize| {
            secret(&format!("salt {} {part}", mechanism.name()), &shape).as_ref().to_vec()
        };
        let salt = match shape.salt_bytes {
            None => salt::from_digest(&part(0)).into_bytes(),
            Some(bytes) => (0..).flat_map(part).take(bytes).collect(),
        };
        let iterations = u32::try_from(shape.iterations).ok().and_then(NonZeroU32::new);
        SaltParameters { salt, iterations: iterations.unwrap_or(ITERATIONS).max(ITERATIONS) }
    }
}

fn key(secret: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret)
}

/// Caches the SCRAM keys of this node's own passwords, which take a millisecond to derive.
#[derive(Default)]
pub(super) struct NodeKeyCache(Mutex<Vec<(SaslIdentity, ScramKeys)>>);

/// Enough for the broker and controller credentials, before and after a change.
const OWN_KEYS_MAX: usize = 4;

impl NodeKeyCache {
    fn get(
        &self,
        mechanism: ScramMechanism,
        identity: &SaslIdentity,
        parameters: SaltParameters,
    ) -> ScramKeys {
        let SaltParameters { salt, iterations } = parameters;
        let mut cache = self.0.lock();
        let is_same = |(of, keys): &&(SaslIdentity, ScramKeys)| {
            of == identity && keys.salt == salt && keys.iterations == iterations.get()
        };
        if let Some((_, keys)) = cache.iter().find(is_same) {
            return keys.clone();
        }
        let keys = ScramKeys::from_password(mechanism, &identity.password, salt, iterations);
        if cache.len() >= OWN_KEYS_MAX {
            cache.clear();
        }
        cache.push((identity.clone(), keys.clone()));
        keys
    }
}

impl fmt::Debug for NodeKeyCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeKeyCache")
    }
}
