//! Checks the state on which the source's clients depend: groups, users, ACLs, quotas and broker configs.

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_client::json_api::mirror::check::FindingKind::{Config, Feature, Permission, User};
use broker_config::BrokerConfig;
use broker_config::describe::ConfigSource;
use broker_config::settings::broker_key;
use broker_config::table::Support;
use controller::MetadataImage;
use controller::image::configs::ConfigResourceType;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    describe_client_quotas, describe_configs, describe_groups, list_groups,
};

use super::findings::Findings;
use crate::acls;
use crate::selection::Matcher;

/// Limits the size of a DescribeGroups response, which lists all members.
const GROUPS_PER_REQUEST: usize = 200;

/// Returns the number of groups whose offsets the mirror would copy.
pub(super) async fn check_groups(
    source: &Cluster,
    matcher: &Matcher,
    findings: &mut Findings,
) -> usize {
    let mut count = 0;
    for broker in source.brokers() {
        let result = check_groups_of(source, broker, matcher, findings).await;
        count += findings.or_incomplete::<usize>("the groups", result);
    }
    count
}

async fn check_groups_of(
    source: &Cluster,
    broker: i32,
    matcher: &Matcher,
    findings: &mut Findings,
) -> Result<usize, ClusterError> {
    let mut listed = source.send(SendTo::Broker(broker), &list_groups::Request::default()).await?;
    check(listed.error_code, None)?;
    listed.groups.retain(|group| matcher.matches(&group.group_id));
    let mut groups = Vec::new();
    for group in listed.groups {
        if &*group.protocol_type == "share" {
            let advice = "the state of share groups is not copied; \
                          set the start offsets of these groups after the cutover";
            findings.warning(Feature, advice, &group.group_id);
        } else {
            groups.push(group.group_id);
        }
    }
    for chunk in groups.chunks(GROUPS_PER_REQUEST) {
        let request = describe_groups::Request { groups: chunk.to_vec(), ..Default::default() };
        for group in source.send(SendTo::Broker(broker), &request).await?.groups {
            if group.error_code == ErrorCode::GroupAuthorizationFailed.code() {
                let advice = "the mirror's user lacks a permission; grant Describe on these groups";
                findings.blocker(Permission, advice, &group.group_id);
            }
        }
    }
    Ok(groups.len())
}

/// Reports the users, ACLs, quotas and broker configs that this cluster would lack.
pub(super) async fn check_access(
    source: &Cluster,
    image: &MetadataImage,
    config: &BrokerConfig,
    syncs_acls: bool,
    findings: &mut Findings,
) {
    let users = acls::missing_users(image, source).await;
    for user in findings.or_incomplete("the SCRAM users", users) {
        findings.warning(
            User,
            "passwords cannot be copied; create these users with barnabas user add",
            &user,
        );
    }
    if syncs_acls && config.authorizer.is_none() {
        findings.blocker(
            Feature,
            "this cluster does not enforce ACLs; set authorizer.class.name",
            "",
        );
    }
    check_acls(source, syncs_acls, findings).await;
    let result = check_quotas(source, findings).await;
    findings.or_incomplete("the quotas", result);
    let result = check_broker_configs(source, findings).await;
    findings.or_incomplete("the broker configs", result);
}

async fn check_acls(source: &Cluster, syncs_acls: bool, findings: &mut Findings) {
    let result = acls::source_acls(source).await;
    match (result.as_ref().err().and_then(ClusterError::code), syncs_acls) {
        (Some(ErrorCode::SecurityDisabled), false) => {}
        (Some(ErrorCode::SecurityDisabled), true) => {
            findings.blocker(Feature, "the source has no authorizer; omit --acls", "");
        }
        (Some(ErrorCode::ClusterAuthorizationFailed), true) => {
            findings.blocker(
                Permission,
                "the mirror's user cannot read the ACLs; grant Describe on the cluster",
                "",
            );
        }
        (Some(ErrorCode::ClusterAuthorizationFailed), false) => {
            // Without this permission, ListGroups silently omits the groups that the user may not describe.
            let advice = "the mirror's user sees no ACLs and may not see all groups; grant Describe on the cluster";
            findings.warning(Permission, advice, "");
        }
        _ => {
            if !findings.or_incomplete("the ACLs", result).is_empty() && !syncs_acls {
                findings.warning(
                    Feature,
                    "the source's ACLs are not copied; add --acls to copy them",
                    "",
                );
            }
        }
    }
}

async fn check_quotas(source: &Cluster, findings: &mut Findings) -> Result<(), ClusterError> {
    let response = source.send(SendTo::Any, &describe_client_quotas::Request::default()).await?;
    check(response.error_code, response.error_message.as_deref())?;
    if response.entries.is_some_and(|entries| !entries.is_empty()) {
        findings.warning(
            Feature,
            "the source's client quotas are not copied; set them with barnabas quota set",
            "",
        );
    }
    Ok(())
}

/// Reports the explicit configs of one broker that have no effect in Barnabas. It never reports a value.
async fn check_broker_configs(
    source: &Cluster,
    findings: &mut Findings,
) -> Result<(), ClusterError> {
    let Some(broker) = source.brokers().pop() else { return Ok(()) };
    let resources = vec![describe_configs::DescribeConfigsResource {
        resource_type: ConfigResourceType::Broker.code(),
        resource_name: broker.to_string().as_str().into(),
        configuration_keys: None,
    }];
    let request = describe_configs::Request { resources, ..Default::default() };
    for mut result in source.send(SendTo::Broker(broker), &request).await?.results {
        check(result.error_code, result.error_message.as_deref())?;
        result.configs.retain(|config| config.config_source != ConfigSource::Default.wire_id());
        for config in result.configs {
            match broker_key(&config.name).map(|key| key.support) {
                Some(Support::Implemented) => {}
                Some(Support::Rejected) => {
                    let advice = "Barnabas cannot load Java plugins; \
                                  run barnabas config check on a file with these broker configs";
                    findings.warning(Config, advice, &config.name);
                }
                Some(Support::NotApplicable) | None => {
                    findings.note(
                        Config,
                        "these broker configs have no effect in Barnabas",
                        &config.name,
                    );
                }
            }
        }
    }
    Ok(())
}
