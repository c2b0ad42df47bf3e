//! Applies the authorizer of the active controller to the requests that Kafka forwards to it.
//!
//! All nodes have the same ACLs, so a broker needs only the controller's static authorizer configs. It receives them
//! with the response to its registration, before it serves clients, and again with every heartbeat.

use std::sync::Arc;

use broker_config::{AuthorizerConfig, BrokerConfig};
use broker_security::{Authorizer as _, Operation, StandardAuthorizer};
use controller::ControllerHandle;
use controller::config_rules::AclExceptions;
use node_common::principal::Principal;
use parking_lot::Mutex;
use protocol_codec::ApiKey;

/// A local copy of the active controller's authorizer. It is built only if it differs from this node's.
#[derive(Debug)]
pub(crate) struct ControllerAuthorizer {
    /// The configs of this node's authorizer, if it has one.
    pub(crate) local: Option<Arc<AclExceptions>>,
    is_controller: bool,
    cached: Mutex<Option<CachedAuthorizer>>,
}

#[derive(Debug)]
struct CachedAuthorizer {
    exceptions: Arc<AclExceptions>,
    authorizer: Arc<StandardAuthorizer>,
    /// The metadata log index of the ACLs that `authorizer` has loaded.
    applied: Option<u64>,
}

impl ControllerAuthorizer {
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        let local = config.authorizer.as_ref().map(|authorizer| {
            Arc::new(AclExceptions {
                super_users: authorizer.super_users.iter().map(ToString::to_string).collect(),
                everyone_if_no_acl_found: authorizer.everyone_if_no_acl_found,
            })
        });
        Self { local, is_controller: config.roles.is_controller(), cached: Mutex::default() }
    }

    /// Returns the authorizer with the current ACLs, or `None` if this node's own check is sufficient.
    pub(crate) fn get(&self, controller: &ControllerHandle) -> Option<Arc<StandardAuthorizer>> {
        let exceptions = controller.leader_acl_exceptions()?;
        if self.is_controller || self.local.as_ref() == Some(&exceptions) {
            return None;
        }
        let mut slot = self.cached.lock();
        let reusable = slot.take().filter(|cached| cached.exceptions == exceptions);
        let cached = slot.insert(reusable.unwrap_or_else(|| CachedAuthorizer::new(exceptions)));
        let image = controller.image();
        if cached.applied != Some(image.last_applied.index) {
            cached.authorizer.on_metadata_update(&image);
            cached.applied = Some(image.last_applied.index);
        }
        Some(cached.authorizer.clone())
    }
}

impl CachedAuthorizer {
    fn new(exceptions: Arc<AclExceptions>) -> Self {
        let names = exceptions.super_users.iter().map(String::as_str);
        let config = AuthorizerConfig {
            super_users: names.filter_map(Principal::parse).collect(),
            everyone_if_no_acl_found: exceptions.everyone_if_no_acl_found,
        };
        Self { exceptions, authorizer: Arc::new(StandardAuthorizer::new(config)), applied: None }
    }
}

/// Returns whether the controller's authorizer must also allow `operation` in a request of this API.
pub(crate) fn applies_to(api: ApiKey, operation: Operation) -> bool {
    // `Create` covers the automatic creation of topics.
    operation == Operation::Create
        || (operation == Operation::Alter
            && matches!(api, ApiKey::Balancer | ApiKey::Mirror | ApiKey::Tier))
        || matches!(
            api,
            ApiKey::CreateTopics
                | ApiKey::DeleteTopics
                | ApiKey::CreatePartitions
                | ApiKey::CreateAcls
                | ApiKey::DeleteAcls
                | ApiKey::AlterConfigs
                | ApiKey::IncrementalAlterConfigs
                | ApiKey::CreateDelegationToken
                | ApiKey::ExpireDelegationToken
                | ApiKey::ElectLeaders
                | ApiKey::AlterPartitionReassignments
                | ApiKey::ListPartitionReassignments
                | ApiKey::AlterClientQuotas
                | ApiKey::AlterUserScramCredentials
                | ApiKey::DescribeQuorum
                | ApiKey::UpdateFeatures
                | ApiKey::UnregisterBroker
                | ApiKey::UnregisterController
                | ApiKey::AddRaftVoter
                | ApiKey::RemoveRaftVoter
        )
}
