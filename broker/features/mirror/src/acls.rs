//! The sync of ACLs, and the SCRAM users that the operator must create.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_client::access;
use broker_client::cluster::{Cluster, ClusterError};
use broker_client::json_api::mirror::groups::AclsStatus;
use controller::MetadataImage;
use controller::acl::{ALLOW, AclBinding};
use controller::command::MirrorChange;
use controller::features::mirror::image::Mirror;
use controller::image::security::AccessControlEntry;
use protocol_codec::ErrorCode;

use crate::context::Context;

const ACLS_PER_COMMAND: usize = 1_000;

/// Creates the source's ACLs that this cluster lacks, and removes the copies of revoked permissions.
pub(crate) async fn sync(context: &Context, mirror: &Mirror, source: &Cluster) -> AclsStatus {
    let mut status = AclsStatus::default();
    let copied = copy(context, mirror, source, &mut status).await;
    status.error = copied.err();
    match missing_users(&context.node.image(), source).await {
        Ok(users) => status.missing_users = users,
        Err(error) => _ = status.error.get_or_insert(read_error("SCRAM users", &error)),
    }
    status
}

async fn copy(
    context: &Context,
    mirror: &Mirror,
    source: &Cluster,
    status: &mut AclsStatus,
) -> Result<(), String> {
    let is_open = context.node.config().authorizer.as_ref().map(|it| it.everyone_if_no_acl_found);
    let is_open = is_open.ok_or("this cluster does not enforce ACLs; set authorizer.class.name")?;
    // The image is older than the response, so an ACL that a concurrent sync copies does not appear to be revoked.
    let image = context.node.image();
    let acls = access::acls(source, &access::any_acl()).await;
    let acls = acls.map_err(|error| read_error("ACLs", &error))?;
    let mut missing: BTreeSet<AclBinding> = acls.into_iter().collect();
    let local: Vec<&AccessControlEntry> = image.acls.iter().map(Arc::as_ref).collect();
    let stale = revoked(mirror, &local, &missing, is_open);
    for entry in local {
        if missing.remove(&entry.binding) {
            status.copied += 1;
        } else {
            status.local_only += 1;
        }
    }
    // Without all deny entries, an allow entry could grant more than it does on the source.
    let (allows, denies): (Vec<_>, Vec<_>) =
        missing.into_iter().partition(|acl| acl.permission_type == ALLOW);
    let mut created = create(context, mirror, denies, status).await;
    if created.is_ok() {
        created = create(context, mirror, allows, status).await;
    }
    // Operators revoke permissions on the source to lock out the clients that move to this cluster.
    if context.node.image().mirrors.has_begun_cutover(&mirror.name) {
        return created;
    }
    for chunk in stale.chunks(ACLS_PER_COMMAND) {
        let mut ids = Vec::new();
        for entry in chunk {
            tracing::info!(acl = ?entry.binding, "Removing an ACL that the source of a mirror no longer has");
            ids.push(entry.id);
        }
        let change = MirrorChange::RemoveAcls { mirror: mirror.name.clone(), ids };
        let result = context.submit_all(vec![change]).await;
        result.map_err(|error| format!("cannot remove ACLs: {error}"))?;
        status.local_only -= chunk.len();
    }
    created
}

/// Returns the mirror's ACLs that the source no longer has and whose removal cannot widen access. `is_open` is the value
/// of `allow.everyone.if.no.acl.found`.
fn revoked<'a>(
    mirror: &Mirror,
    local: &[&'a AccessControlEntry],
    source: &BTreeSet<AclBinding>,
    is_open: bool,
) -> Vec<&'a AccessControlEntry> {
    // A source without any ACL may have lost them.
    if source.is_empty() {
        return Vec::new();
    }
    let (mut stale, kept): (Vec<&AccessControlEntry>, Vec<_>) =
        local.iter().copied().partition(|it| {
            it.binding.permission_type == ALLOW
                && mirror.owns_acl(it)
                && !source.contains(&it.binding)
        });
    if is_open {
        let pattern =
            |acl: &AclBinding| (acl.resource_type, acl.pattern_type, acl.resource_name.clone());
        let protected: BTreeSet<_> = kept.iter().map(|it| pattern(&it.binding)).collect();
        stale.retain(|it| protected.contains(&pattern(&it.binding)));
    }
    stale
}

/// Creates the valid ACLs, and returns an error if any is invalid.
async fn create(
    context: &Context,
    mirror: &Mirror,
    mut acls: Vec<AclBinding>,
    status: &mut AclsStatus,
) -> Result<(), String> {
    let mut outcome = Ok(());
    acls.retain(|acl| {
        let Err(error) = acl.validate(&context.node.image()) else { return true };
        outcome = Err(format!(
            "cannot copy an ACL of {} for {}: {error}; correct or remove it on the source",
            acl.principal, acl.resource_name
        ));
        false
    });
    for chunk in acls.chunks(ACLS_PER_COMMAND) {
        let change = MirrorChange::AddAcls { mirror: mirror.name.clone(), acls: chunk.to_vec() };
        let result = context.submit_all(vec![change]).await;
        result.map_err(|error| format!("cannot create ACLs: {error}"))?;
        for acl in chunk {
            tracing::info!(?acl, "Copied an ACL from the source of a mirror");
        }
        status.copied += chunk.len();
    }
    outcome
}

fn read_error(subject: &str, error: &ClusterError) -> String {
    let fix = match error.code() {
        Some(ErrorCode::ClusterAuthorizationFailed) => {
            "; grant the mirror's user Describe on the cluster"
        }
        Some(ErrorCode::SecurityDisabled) => "; disable the mirror's ACL sync",
        _ => "",
    };
    format!("cannot read the source's {subject}: {error}{fix}")
}

/// Returns the source's SCRAM users that have no credential in `image`, ordered by name. The list is empty for a source
/// that has no API for SCRAM users.
///
/// # Errors
/// The DescribeUserScramCredentials request fails.
pub(crate) async fn missing_users(
    image: &MetadataImage,
    source: &Cluster,
) -> Result<Vec<String>, ClusterError> {
    let found = match access::scram_users(source, None).await {
        Err(ClusterError::Unsupported { .. }) => Vec::new(),
        found => found?,
    };
    let users: BTreeSet<String> = found.iter().map(|entry| entry.user.to_string()).collect();
    Ok(users.into_iter().filter(|user| image.scram.for_user(user).next().is_none()).collect())
}

#[cfg(test)]
mod tests {
    use controller::acl::DENY;
    use protocol_codec::Uuid;

    use super::*;

    #[test]
    fn removes_only_own_acls_and_never_widens_access() {
        let [own, other] =
            ["own", "other"].map(|name| Mirror { name: name.into(), ..Mirror::default() });
        let entry = |owner: &Mirror, user: &str, topic: &str, permission_type| AccessControlEntry {
            id: Uuid::ZERO,
            origin: Some(owner.acl_origin()),
            binding: AclBinding {
                principal: user.into(),
                resource_name: topic.into(),
                permission_type,
                ..AclBinding::default()
            },
        };
        let local = [
            entry(&own, "current", "a", ALLOW),
            entry(&own, "revoked", "a", ALLOW),
            entry(&own, "denied", "a", DENY),
            entry(&other, "foreign", "a", ALLOW),
            entry(&own, "last", "b", ALLOW),
        ];
        let removed = |source: &BTreeSet<AclBinding>, is_open| -> Vec<String> {
            let stale = revoked(&own, &local.each_ref(), source, is_open);
            stale.iter().map(|it| it.binding.principal.to_string()).collect()
        };
        let source = BTreeSet::from([local[0].binding.clone()]);
        assert_eq!(removed(&source, false), ["revoked", "last"]);
        assert_eq!(removed(&source, true), ["revoked"]);
        assert!(removed(&BTreeSet::new(), false).is_empty());
    }
}
