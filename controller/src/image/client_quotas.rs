//! Client quotas by user, client ID, IP address, or user and client ID together.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

/// The entity type of user quotas.
pub const USER: &str = "user";
/// The entity type of client ID quotas.
pub const CLIENT_ID: &str = "client-id";
/// The entity type of IP address quotas.
pub const IP: &str = "ip";

/// The resource that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum QuotaKey {
    /// Bytes produced per second.
    ProducerByteRate,
    /// Bytes fetched per second.
    ConsumerByteRate,
    /// Request processing time, in percent of one CPU.
    RequestPercentage,
    /// Partitions created and deleted per second.
    ControllerMutationRate,
    /// New connections per second from one IP address.
    ConnectionCreationRate,
}

/// The subject of a quota: pairs of an entity type (`user`, `client-id`, `ip`) and a name, sorted by type. A pair
/// without a name is the default for that type.
pub type QuotaEntity = Vec<(Arc<str>, Option<Arc<str>>)>;

/// The quotas of one entity, by key, such as `producer_byte_rate`.
pub type Quotas = OrdMap<Arc<str>, f64>;

/// The quota that applies to a client, and the group of clients that share it.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaLimit {
    pub scope: QuotaScope,
    pub amount: f64,
}

/// The clients whose usage counts against the same quota: those with the same user, the same client ID, or both. An
/// unused part is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaScope {
    pub user: Arc<str>,
    pub client_id: Arc<str>,
}

/// All client quotas. Entities without quotas have no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientQuotasImage {
    by_entity: OrdMap<QuotaEntity, Quotas>,
    /// The number of entities that have each [`QuotaKey`].
    counts: [usize; QuotaKey::ALL.len()],
}

impl QuotaKey {
    /// All quota keys.
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// Returns Kafka's name for the key.
    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// Parses Kafka's name for a key.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }

    /// Returns whether the key applies to IP addresses. The other keys apply to users and client IDs.
    pub fn is_ip_quota(self) -> bool {
        self == Self::ConnectionCreationRate
    }

    /// Returns the type name in Kafka's error messages and the maximum value, if the quota must be an integer.
    pub fn integer(self) -> Option<(&'static str, f64)> {
        match self {
            Self::ProducerByteRate | Self::ConsumerByteRate => Some(("a LONG", i64::MAX as f64)),
            Self::ConnectionCreationRate => Some(("an INT", f64::from(i32::MAX))),
            Self::RequestPercentage | Self::ControllerMutationRate => None,
        }
    }
}

impl ClientQuotasImage {
    /// Returns the quotas that are set for exactly this entity.
    pub fn get(&self, entity: &QuotaEntity) -> Option<&Quotas> {
        self.by_entity.get(entity)
    }

    /// Returns all entities that have quotas, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &Quotas)> {
        self.by_entity.iter()
    }

    /// Returns whether any entity has a quota with this key.
    pub fn has(&self, key: QuotaKey) -> bool {
        self.counts[key as usize] > 0
    }

    /// Returns the entities whose quotas were set, changed or removed since `previous`.
    pub fn changed_since<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = &'a QuotaEntity> {
        previous.by_entity.diff(&self.by_entity).map(|item| match item {
            DiffItem::Add(entity, _)
            | DiffItem::Update { new: (entity, _), .. }
            | DiffItem::Remove(entity, _) => entity,
        })
    }

    /// Returns the most specific quota that matches a client, in Kafka's order of precedence. As in Kafka, only user
    /// quotas apply to a client with an empty client ID.
    pub fn limit(&self, key: QuotaKey, user: &str, client_id: &str) -> Option<QuotaLimit> {
        let has_client_id = !client_id.is_empty();
        let applies =
            |entity: &QuotaEntity| has_client_id || entity.iter().all(|(kind, _)| **kind == *USER);
        let user = Arc::<str>::from(user);
        let client_id = Arc::<str>::from(client_id);
        let user_part = |name: Option<&Arc<str>>| (Arc::from(USER), name.cloned());
        let client_part = |name: Option<&Arc<str>>| (Arc::from(CLIENT_ID), name.cloned());
        let both = || QuotaScope { user: user.clone(), client_id: client_id.clone() };
        let user_scope = || QuotaScope { user: user.clone(), ..QuotaScope::default() };
        let client_scope = || QuotaScope { client_id: client_id.clone(), ..QuotaScope::default() };
        let user = Some(&user);
        let client_id = Some(&client_id);
        let by_precedence: [(QuotaEntity, &dyn Fn() -> QuotaScope); 8] = [
            (vec![client_part(client_id), user_part(user)], &both),
            (vec![client_part(None), user_part(user)], &both),
            (vec![user_part(user)], &user_scope),
            (vec![client_part(client_id), user_part(None)], &both),
            (vec![client_part(None), user_part(None)], &both),
            (vec![user_part(None)], &user_scope),
            (vec![client_part(client_id)], &client_scope),
            (vec![client_part(None)], &client_scope),
        ];
        by_precedence.into_iter().filter(|(entity, _)| applies(entity)).find_map(
            |(entity, scope)| {
                let amount = *self.get(&entity)?.get(key.name())?;
                Some(QuotaLimit { scope: scope(), amount })
            },
        )
    }

    /// Sets or removes a quota. As in Kafka, removing a missing quota has no effect.
    pub(super) fn set(&mut self, entity: &QuotaEntity, key: &Arc<str>, value: Option<f64>) {
        let mut quotas = self.by_entity.get(entity).cloned().unwrap_or_default();
        let before = match value {
            Some(value) => quotas.insert(key.clone(), value),
            None => quotas.remove(key),
        };
        if let Some(key) = QuotaKey::from_name(key) {
            self.counts[key as usize] += usize::from(value.is_some());
            self.counts[key as usize] -= usize::from(before.is_some());
        }
        if quotas.is_empty() {
            self.by_entity.remove(entity);
        } else {
            self.by_entity.insert(entity.clone(), quotas);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_specific_quota_applies_and_sets_the_scope() {
        let key = QuotaKey::ProducerByteRate;
        let mut quotas = ClientQuotasImage::default();
        let part = |kind: &str, name: &str| (kind.into(), (!name.is_empty()).then(|| name.into()));
        // In order of increasing precedence, so each quota overrides all previous ones.
        for (amount, client_id, user, scope) in [
            (1.0, Some(""), None, ("", "c")),
            (2.0, Some("c"), None, ("", "c")),
            (3.0, None, Some(""), ("u", "")),
            (4.0, Some(""), Some(""), ("u", "c")),
            (5.0, Some("c"), Some(""), ("u", "c")),
            (6.0, None, Some("u"), ("u", "")),
            (7.0, Some(""), Some("u"), ("u", "c")),
            (8.0, Some("c"), Some("u"), ("u", "c")),
        ] {
            let client_id = client_id.map(|name| part(CLIENT_ID, name));
            let user = user.map(|name| part(USER, name));
            let entity = client_id.into_iter().chain(user).collect();
            quotas.set(&entity, &key.name().into(), Some(amount));
            let scope = QuotaScope { user: scope.0.into(), client_id: scope.1.into() };
            assert_eq!(
                quotas.limit(key, "u", "c"),
                Some(QuotaLimit { scope, amount }),
                "{entity:?}"
            );
        }
        assert_eq!(quotas.limit(key, "v", "d").map(|limit| limit.amount), Some(4.0));
        assert_eq!(quotas.limit(QuotaKey::ConsumerByteRate, "u", "c"), None);
        assert!(quotas.has(key) && !quotas.has(QuotaKey::ConsumerByteRate));
    }
}
