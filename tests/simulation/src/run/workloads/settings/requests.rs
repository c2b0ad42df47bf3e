//! Reads and writes each kind of metadata as an optional number.

use protocol_codec::messages::{
    alter_client_quotas as quotas, alter_user_scram_credentials as scram, api_versions,
    create_acls, delete_acls, describe_acls, describe_client_quotas, describe_configs,
    describe_user_scram_credentials, incremental_alter_configs as configs, update_features,
};

use crate::kernel::MachineId;
use crate::run::client::{CLIENT_ID, Client, succeeded};
use crate::run::random::pick;

/// `None` means that the setting does not exist.
pub(super) type Value = Option<i16>;

/// A value that each setting must reject.
pub(super) const INVALID: Value = Some(-1);

/// The codes in the fields of an ACL.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const READ: i8 = 3;
const LITERAL_OR_PREFIXED: [i8; 2] = [3, 4];
const DENY_OR_ALLOW: [i8; 2] = [2, 3];

/// The numbers select a user or a group that no client uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setting {
    /// The operation in the ACLs of a user.
    Acl(u8),
    Quota(u8),
    /// The iterations of a credential.
    ScramUser(u8),
    GroupConfig(u8),
    /// A config of one broker, or the default of all.
    BrokerConfig(Option<MachineId>),
    /// A feature and its highest level.
    FeatureLevel(&'static str, i16),
}

impl Setting {
    pub(super) fn any_value(self) -> i16 {
        match self {
            Self::Acl(_) => READ.into(),
            Self::FeatureLevel(_, highest) => highest,
            _ => fastrand::i16(8_000..16_000),
        }
    }

    /// Returns the broker that must receive the requests, if it matters.
    pub(super) fn only_broker(self) -> Option<MachineId> {
        if let Self::BrokerConfig(broker) = self { broker } else { None }
    }

    fn name(self) -> String {
        match self {
            // The principal is no SCRAM user, whose deletion would delete the ACL too.
            Self::Acl(n) => format!("User:absent-{n}"),
            Self::Quota(n) | Self::ScramUser(n) | Self::GroupConfig(n) => format!("unused-{n}"),
            Self::BrokerConfig(broker) => broker.map(|id| id.to_string()).unwrap_or_default(),
            Self::FeatureLevel(name, _) => name.to_owned(),
        }
    }

    /// Returns the resource type, the key and the source of a config.
    fn config(self) -> (i8, &'static str, i8) {
        match self {
            Self::BrokerConfig(Some(_)) => (4, "max.connections.per.ip", 2),
            Self::BrokerConfig(None) => (4, "max.connections.per.ip", 3),
            _ => (32, "consumer.session.timeout.ms", 8),
        }
    }

    pub(super) async fn write(
        self,
        client: &mut Client,
        broker: MachineId,
        value: Value,
    ) -> Result<(), String> {
        let code = match (self, value) {
            (Self::Acl(_), Some(operation)) => {
                client.call(broker, 3, &self.create_acl(operation)).await?.results[0].error_code
            }
            (Self::Acl(_), None) => {
                client.call(broker, 3, &self.delete_acls()).await?.filter_results[0].error_code
            }
            (Self::Quota(_), _) => {
                client.call(broker, 1, &self.alter_quota(value)).await?.entries[0].error_code
            }
            (Self::ScramUser(number), _) => {
                let request = self.alter_credential(1 + number as i8 % 2, value);
                client.call(broker, 0, &request).await?.results[0].error_code
            }
            (Self::GroupConfig(_) | Self::BrokerConfig(_), _) => {
                client.call(broker, 1, &self.alter_config(value)).await?.responses[0].error_code
            }
            (Self::FeatureLevel(..), _) => {
                client.call(broker, 2, &self.update_feature(value)).await?.error_code
            }
        };
        succeeded(&format!("a change of {self:?}"), code)
    }

    fn create_acl(self, operation: i16) -> create_acls::Request {
        let creation = create_acls::AclCreation {
            resource_type: TOPIC,
            resource_name: pick(&["unused", "plain"]).into(),
            resource_pattern_type: pick(&LITERAL_OR_PREFIXED),
            principal: self.name().into(),
            host: pick(&["*", "10.0.0.99"]).into(),
            operation: (operation as i8).max(ANY),
            permission_type: pick(&DENY_OR_ALLOW),
        };
        create_acls::Request { creations: vec![creation] }
    }

    fn delete_acls(self) -> delete_acls::Request {
        let filter = delete_acls::DeleteAclsFilter {
            resource_type_filter: pick(&[ANY, TOPIC]),
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: Some(self.name().into()),
            host_filter: None,
            operation: pick(&[ANY, READ]),
            permission_type: ANY,
        };
        delete_acls::Request { filters: vec![filter] }
    }

    fn alter_quota(self, value: Value) -> quotas::Request {
        let user = quotas::EntityData {
            entity_type: "user".into(),
            entity_name: Some(self.name().into()),
        };
        let mut entity = vec![user];
        if self == Self::Quota(0) {
            entity.push(quotas::EntityData { entity_type: "client-id".into(), entity_name: None });
        }
        let remove = value.is_none();
        let value = value.map_or(0.0, f64::from);
        let ops = vec![quotas::OpData { key: "consumer_byte_rate".into(), value, remove }];
        quotas::Request {
            entries: vec![quotas::RequestEntryData { entity, ops }],
            validate_only: false,
        }
    }

    fn alter_credential(self, mechanism: i8, value: Value) -> scram::Request {
        let mut request = scram::Request::default();
        let name = self.name().into();
        match value {
            None => request.deletions.push(scram::ScramCredentialDeletion { name, mechanism }),
            Some(iterations) => request.upsertions.push(scram::ScramCredentialUpsertion {
                name,
                mechanism,
                iterations: iterations.into(),
                salt: vec![1_u8; 16].into(),
                salted_password: vec![2_u8; 32 * mechanism as usize].into(),
            }),
        }
        request
    }

    fn alter_config(self, value: Value) -> configs::Request {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let (resource_type, key, _) = self.config();
        let config = configs::AlterableConfig {
            name: key.into(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.map(|value| value.to_string().into()),
        };
        let resource = configs::AlterConfigsResource {
            resource_type,
            resource_name: self.name().into(),
            configs: vec![config],
        };
        configs::Request { resources: vec![resource], validate_only: false }
    }

    fn update_feature(self, value: Value) -> update_features::Request {
        const UPGRADE: i8 = 1;
        const SAFE_DOWNGRADE: i8 = 2;
        let update = update_features::FeatureUpdateKey {
            feature: self.name().into(),
            max_version_level: value.unwrap_or(0),
            allow_downgrade: false,
            upgrade_type: if value.is_some() { UPGRADE } else { SAFE_DOWNGRADE },
        };
        update_features::Request {
            timeout_ms: 2_000,
            feature_updates: vec![update],
            validate_only: false,
        }
    }

    pub(super) async fn read(
        self,
        client: &mut Client,
        broker: MachineId,
    ) -> Result<Value, String> {
        let name = self.name();
        let (code, value) = match self {
            Self::Acl(_) => {
                let request = describe_acls::Request {
                    resource_type_filter: ANY,
                    resource_name_filter: None,
                    pattern_type_filter: ANY,
                    principal_filter: Some(name.into()),
                    host_filter: None,
                    operation: ANY,
                    permission_type: ANY,
                };
                let response = client.call(broker, 3, &request).await?;
                (
                    response.error_code,
                    response.resources.first().map(|it| i16::from(it.acls[0].operation)),
                )
            }
            Self::Quota(_) => {
                let request = describe_client_quotas::Request::default();
                let response = client.call(broker, 1, &request).await?;
                let found = response.entries.iter().flatten().find(|entry| {
                    entry.entity.iter().any(|it| it.entity_name.as_deref() == Some(name.as_str()))
                });
                (response.error_code, found.map(|entry| entry.values[0].value as i16))
            }
            Self::ScramUser(_) => {
                let request = describe_user_scram_credentials::Request { users: None };
                let response = client.call(broker, 0, &request).await?;
                let found = response.results.iter().find(|it| *it.user == *name);
                (response.error_code, found.map(|it| it.credential_infos[0].iterations as i16))
            }
            Self::GroupConfig(_) | Self::BrokerConfig(_) => {
                let (resource_type, key, source) = self.config();
                let resources = vec![describe_configs::DescribeConfigsResource {
                    resource_type,
                    resource_name: name.into(),
                    configuration_keys: Some(vec![key.into()]),
                }];
                let request = describe_configs::Request { resources, ..Default::default() };
                let result = client.call(broker, 4, &request).await?.results.remove(0);
                let found = result.configs.iter().find(|it| it.config_source == source);
                (result.error_code, found.and_then(|it| it.value.as_deref()?.parse::<i16>().ok()))
            }
            Self::FeatureLevel(..) => {
                let request = api_versions::Request {
                    client_software_name: CLIENT_ID.into(),
                    client_software_version: "1".into(),
                    ..Default::default()
                };
                let response = client.call(broker, 4, &request).await?;
                let found = response.finalized_features.iter().find(|it| *it.name == *name);
                (response.error_code, found.map(|it| it.max_version_level))
            }
        };
        succeeded(&format!("a read of {self:?} from broker {broker}"), code).map(|()| value)
    }
}
