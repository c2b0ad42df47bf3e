//! Restores configs, quotas, users and ACLs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::{AuthorizerConfig, BrokerConfig};
use broker_security::standard::{AclIndex, Requester, matching_rule};
use broker_security::{CLUSTER_NAME, Decision, Operation, ResourceType};
use controller::acl::{AclBinding, RESOURCE_TYPES, code_name};
use controller::command::{
    AlterClientQuotas, AlterConfigs, AlterUserScramCredentials, ConfigChange, ConfigOperation,
    ConfigOperations, QuotaAlteration, Restore, RestoreStep,
};
use controller::features::tier::image::BucketOwner;
use controller::image::configs::ConfigResourceType;
use controller::image::security::{AccessControlEntry, AclsImage, ScramCredential};
use controller::{ControllerHandle, MetadataImage};

use crate::error::RestoreError;
use crate::plan::list_warning;

/// The number of elements per command. It keeps a command below the controller's limit of 10,000 records.
const ELEMENTS_PER_COMMAND: usize = 250;

/// Returns the ACLs of the cluster resource, or all others.
pub(crate) fn acls(image: &MetadataImage, of_cluster: bool) -> Vec<AccessControlEntry> {
    let is_cluster = |acl: &AclBinding| code_name(RESOURCE_TYPES, acl.resource_type) == "CLUSTER";
    let entries = image.acls.iter().filter(|entry| is_cluster(&entry.binding) == of_cluster);
    entries.map(|entry| (**entry).clone()).collect()
}

/// Returns a warning if the restored ACLs have no effect, or deny `operator` the administration of the cluster.
pub(crate) fn acl_warning(
    backup: &MetadataImage,
    current: &MetadataImage,
    authorizer: Option<&AuthorizerConfig>,
    operator: Requester<'_>,
) -> Option<String> {
    backup.acls.iter().next()?;
    let Some(authorizer) = authorizer else {
        return Some(
            "The backup has ACLs, but this cluster has no authorizer, so every client can read and change all topics. \
             Set authorizer.class.name on all nodes."
                .to_owned(),
        );
    };
    let merged: AclsImage = acls(backup, true)
        .into_iter()
        .chain(acls(current, true))
        .map(|entry| entry.binding)
        .collect();
    let index = AclIndex::default().updated(&AclsImage::default(), &merged);
    let found = index.find(operator, Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
    let is_allowed = authorizer.super_users.contains(operator.principal)
        || matching_rule(authorizer, found).decision() == Decision::Allowed;
    (!is_allowed).then(|| {
        format!(
            "The restored ACLs do not allow {} to administer the cluster. Use an administrator of the lost cluster, or \
             add this principal to super.users.",
            operator.principal
        )
    })
}

/// Restores the cluster-wide broker defaults, the configs of groups and the client metrics subscriptions. Returns a
/// warning for each resource that this cluster rejects, for example because of a conflict with its static configs.
pub(crate) async fn restore_configs(
    controller: &ControllerHandle,
    backup: &MetadataImage,
) -> Result<Vec<String>, RestoreError> {
    let mut changes = Vec::new();
    for (resource, configs) in backup.configs.iter() {
        let is_one_broker =
            resource.kind == ConfigResourceType::Broker && !resource.name.is_empty();
        if resource.kind != ConfigResourceType::Topic && !is_one_broker {
            let set =
                configs.iter().map(|(k, v)| (k.clone(), ConfigOperation::Set(Some(v.clone()))));
            let operations = ConfigOperations::Incremental(set.collect());
            changes.push(ConfigChange { resource: resource.clone(), operations });
        }
    }
    let mut warnings = Vec::new();
    for chunk in changes.chunks(ELEMENTS_PER_COMMAND) {
        let request = AlterConfigs { changes: chunk.to_vec(), validate_only: false };
        let results = controller.submit(request).await?;
        for altered in results {
            if let Err(error) = altered.result {
                let kind = altered.resource.kind;
                let name = altered.resource.name;
                let name = if name.is_empty() { "<default>" } else { &*name };
                warnings.push(format!("The configs of {kind:?} {name} were not restored. {error}"));
            }
        }
    }
    Ok(warnings)
}

/// Restores the client quotas.
pub(crate) async fn restore_quotas(
    controller: &ControllerHandle,
    backup: &MetadataImage,
) -> Result<(), RestoreError> {
    let mut alterations = Vec::new();
    for (entity, quotas) in backup.client_quotas.iter() {
        let ops = quotas.iter().map(|(key, value)| (key.clone(), Some(*value))).collect();
        alterations.push(QuotaAlteration { entity: entity.clone(), ops });
    }
    for chunk in alterations.chunks(ELEMENTS_PER_COMMAND) {
        let request = AlterClientQuotas { alterations: chunk.to_vec(), validate_only: false };
        let results = controller.submit(request).await?;
        results.into_iter().try_for_each(|altered| altered.result)?;
    }
    Ok(())
}

/// Creates ACLs in the restore with this `owner`.
pub(crate) async fn restore_acls(
    controller: &ControllerHandle,
    owner: Option<BucketOwner>,
    acls: &[AccessControlEntry],
) -> Result<(), RestoreError> {
    for chunk in acls.chunks(ELEMENTS_PER_COMMAND) {
        controller.submit(Restore { owner, step: RestoreStep::Acls(chunk.to_vec()) }).await??;
    }
    Ok(())
}

/// Restores the SCRAM credentials that this cluster lacks. The operator and the brokers may be using the existing ones.
pub(crate) async fn restore_users(
    controller: &ControllerHandle,
    backup: &MetadataImage,
) -> Result<(), RestoreError> {
    let current = controller.image();
    // A command can change only one mechanism of a user.
    let mut by_mechanism: BTreeMap<i8, Vec<ScramCredential>> = BTreeMap::new();
    for credential in backup.scram.iter() {
        if current.scram.get(&credential.user, credential.mechanism).is_none() {
            by_mechanism.entry(credential.mechanism).or_default().push((**credential).clone());
        }
    }
    for credentials in by_mechanism.into_values() {
        for chunk in credentials.chunks(ELEMENTS_PER_COMMAND) {
            let request =
                AlterUserScramCredentials { deletions: vec![], upsertions: chunk.to_vec() };
            let results = controller.submit(request).await?;
            results.into_iter().try_for_each(|user| user.result)?;
        }
    }
    Ok(())
}

/// Returns the users and mechanisms that the lost cluster had deleted, and that the static configs must not revive.
/// The users of the operator and the nodes are only added to `warnings`, because the restore needs them.
pub(crate) fn deleted_users(
    backup: &MetadataImage,
    current: &MetadataImage,
    config: &BrokerConfig,
    operator: Requester<'_>,
    warnings: &mut Vec<String>,
) -> Vec<(Arc<str>, i8)> {
    let mut deleted = Vec::new();
    let mut kept = BTreeSet::new();
    let mut revived = BTreeSet::new();
    for (user, mechanism) in backup.scram.removed() {
        let mut nodes = config.sasl.to_brokers.iter().chain(&config.sasl.to_controllers);
        if operator.principal.name == *user || nodes.any(|node| *node.user == **user) {
            kept.insert(user.to_string());
        } else {
            revived.extend(current.scram.get(user, *mechanism).map(|_| user.to_string()));
            deleted.push((user.clone(), *mechanism));
        }
    }
    warnings.extend(list_warning(
        "The lost cluster had deleted SCRAM credentials of these users, so the restore deletes them here too",
        revived.into_iter().collect(),
    ));
    warnings.extend(list_warning(
        "The lost cluster had deleted SCRAM credentials of these users, but this command or the nodes authenticate \
         as them. Change their passwords or delete them",
        kept.into_iter().collect(),
    ));
    deleted
}
