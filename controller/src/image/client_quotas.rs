//! Quotas of clients: by user, client id, address, or a combination of them.

use std::sync::Arc;

use imbl::OrdMap;

/// The types of which an entity is made.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// What a quota is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum QuotaKey {
    /// Bytes a second that a client produces.
    ProducerByteRate,
    /// Bytes a second that it fetches.
    ConsumerByteRate,
    /// Processor time of its requests, in percent of one processor.
    RequestPercentage,
    /// Partitions a second that it creates and deletes.
    ControllerMutationRate,
    /// Connections a second from one address.
    ConnectionCreationRate,
}

/// Whom a quota is for: pairs of a type (`user`, `client-id`, `ip`) and a name, sorted by type. A
/// pair without a name stands for all that have no quota of their own.
pub type QuotaEntity = Vec<(Arc<str>, Option<Arc<str>>)>;

/// The quotas of one entity, by key, such as `producer_byte_rate`.
pub type Quotas = OrdMap<Arc<str>, f64>;

/// The quota of one client, and who else uses it up.
#[derive(Clone, Debug, PartialEq)]
pub struct Limit {
    pub share: Share,
    pub amount: f64,
}

/// Clients that are measured together: all of a user, all with a client id, or all of a user with a
/// client id. The part that does not matter is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Share {
    pub user: Arc<str>,
    pub client_id: Arc<str>,
}

/// All quotas. An entity without any is not in it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientQuotasImage {
    by_entity: OrdMap<QuotaEntity, Quotas>,
}

impl QuotaKey {
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }

    /// Whether it is for addresses. The others are for users and client ids.
    pub fn is_of_ip(self) -> bool {
        self == Self::ConnectionCreationRate
    }

    /// For a quota that must be a whole number: its type, as Kafka names it, and the largest value.
    pub fn integer(self) -> Option<(&'static str, f64)> {
        match self {
            Self::ProducerByteRate | Self::ConsumerByteRate => Some(("a LONG", i64::MAX as f64)),
            Self::ConnectionCreationRate => Some(("an INT", f64::from(i32::MAX))),
            Self::RequestPercentage | Self::ControllerMutationRate => None,
        }
    }
}

impl ClientQuotasImage {
    /// What is set for exactly this entity.
    pub fn of(&self, entity: &QuotaEntity) -> Option<&Quotas> {
        self.by_entity.get(entity)
    }

    /// All entities that have quotas, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &Quotas)> {
        self.by_entity.iter()
    }

    /// Whether any entity has a quota of this key.
    pub fn has(&self, key: QuotaKey) -> bool {
        self.by_entity.values().any(|quotas| quotas.contains_key(key.name()))
    }

    /// What a client may use: of the quotas that match it the most specific one counts, in Kafka's order.
    /// As in Kafka, only quotas of users apply to a client with an empty client ID.
    pub fn limit(&self, key: QuotaKey, user: &str, client_id: &str) -> Option<Limit> {
        let has_client_id = !client_id.is_empty();
        let applies =
            |entity: &QuotaEntity| has_client_id || entity.iter().all(|(kind, _)| **kind == *USER);
        let (user, client_id) = (Arc::<str>::from(user), Arc::<str>::from(client_id));
        let of_user = |name: Option<&Arc<str>>| (Arc::from(USER), name.cloned());
        let of_client = |name: Option<&Arc<str>>| (Arc::from(CLIENT_ID), name.cloned());
        let both = || Share { user: user.clone(), client_id: client_id.clone() };
        let all_of_user = || Share { user: user.clone(), ..Share::default() };
        let all_of_client = || Share { client_id: client_id.clone(), ..Share::default() };
        let (user, client_id) = (Some(&user), Some(&client_id));
        let by_precedence: [(QuotaEntity, &dyn Fn() -> Share); 8] = [
            (vec![of_client(client_id), of_user(user)], &both),
            (vec![of_client(None), of_user(user)], &both),
            (vec![of_user(user)], &all_of_user),
            (vec![of_client(client_id), of_user(None)], &both),
            (vec![of_client(None), of_user(None)], &both),
            (vec![of_user(None)], &all_of_user),
            (vec![of_client(client_id)], &all_of_client),
            (vec![of_client(None)], &all_of_client),
        ];
        by_precedence.into_iter().filter(|(entity, _)| applies(entity)).find_map(
            |(entity, share)| {
                let amount = *self.of(&entity)?.get(key.name())?;
                Some(Limit { share: share(), amount })
            },
        )
    }

    /// Removing what is not there changes nothing, as in Kafka.
    pub(super) fn set(&mut self, entity: &QuotaEntity, key: &Arc<str>, value: Option<f64>) {
        let mut quotas = self.by_entity.get(entity).cloned().unwrap_or_default();
        match value {
            Some(value) => quotas.insert(key.clone(), value),
            None => quotas.remove(key),
        };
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
    fn the_most_specific_quota_counts_and_says_who_shares_it() {
        let key = QuotaKey::ProducerByteRate;
        let mut quotas = ClientQuotasImage::default();
        let part = |kind: &str, name: &str| (kind.into(), (!name.is_empty()).then(|| name.into()));
        // From the least specific one up, each counts more than all before it.
        for (amount, client_id, user, share) in [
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
            let share = Share { user: share.0.into(), client_id: share.1.into() };
            assert_eq!(quotas.limit(key, "u", "c"), Some(Limit { share, amount }), "{entity:?}");
        }
        assert_eq!(quotas.limit(key, "v", "d").map(|limit| limit.amount), Some(4.0));
        assert_eq!(quotas.limit(QuotaKey::ConsumerByteRate, "u", "c"), None);
        assert!(quotas.has(key) && !quotas.has(QuotaKey::ConsumerByteRate));
    }
}
