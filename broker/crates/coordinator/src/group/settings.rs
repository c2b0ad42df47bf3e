//! The effective configs of a group: its own (config resource `GROUP`), or else the broker's.

pub(super) mod streams;

use std::sync::Arc;

use broker_config::groups::AssignmentInterval;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use protocol_codec::StrBytes;

use super::context::Context;
use super::modern::protocol::Protocol;

const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

/// Returns the minimum time between two assignments of this group.
pub(super) fn assignment_interval_ms<P: Protocol>(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
    let AssignmentInterval { ms, ms_min, ms_max } = P::assignment_interval(ctx.config);
    let name = format!("{}.assignment.interval.ms", P::NAME);
    if let Some(value) = group_config(ctx, group_id, &name) {
        return value.min(ms_max).max(ms_min);
    }
    let cluster_default =
        ctx.image.configs.value(&ConfigResource::default_broker(), &format!("group.{name}"));
    cluster_default.and_then(|ms| ms.parse().ok()).unwrap_or(ms)
}

/// Returns the numeric value of a config that is set on this group.
fn group_config(ctx: &Context<'_>, group_id: &StrBytes, name: &str) -> Option<i32> {
    group_config_text(ctx, group_id, name)?.parse().ok()
}

/// Returns the unparsed value of a config that is set on this group.
fn group_config_text(ctx: &Context<'_>, group_id: &StrBytes, name: &str) -> Option<Arc<str>> {
    let resource = ConfigResource::new(ConfigResourceType::Group, &**group_id);
    ctx.image.configs.value(&resource, name).cloned()
}

pub(super) fn session_timeout_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
    let config = &ctx.config.consumer;
    let value = group_config(ctx, group_id, SESSION_TIMEOUT);
    // The broker's bounds may have changed since the group config was set.
    value.map_or(config.session_timeout_ms, |ms| {
        ms.min(config.session_timeout_ms_max).max(config.session_timeout_ms_min)
    })
}

/// Returns the configured heartbeat interval of a consumer group.
///
/// A shorter interval would speed up rebalances, but librdkafka also uses it as the timeout of its heartbeat requests.
pub(super) fn heartbeat_interval_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
    let config = &ctx.config.consumer;
    let value = group_config(ctx, group_id, HEARTBEAT_INTERVAL);
    value.map_or(config.heartbeat_ms, |ms| {
        ms.min(config.heartbeat_ms_max).max(config.heartbeat_ms_min)
    })
}

/// Returns the session timeout of a share group.
pub(super) fn share_session_timeout_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
    let config = &ctx.config.share;
    let value = group_config(ctx, group_id, "share.session.timeout.ms");
    value.map_or(config.session_timeout_ms, |ms| {
        ms.min(config.session_timeout_ms_max).max(config.session_timeout_ms_min)
    })
}

pub(super) fn share_heartbeat_interval_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
    let config = &ctx.config.share;
    let value = group_config(ctx, group_id, "share.heartbeat.interval.ms");
    value.map_or(config.heartbeat_ms, |ms| {
        ms.min(config.heartbeat_ms_max).max(config.heartbeat_ms_min)
    })
}
