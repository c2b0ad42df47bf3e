//! The effective configs of streams groups.

use std::collections::BTreeMap;

use broker_config::value::split_list;
use protocol_codec::StrBytes;

use super::{group_config, group_config_text};
use crate::group::context::Context;

const ACCEPTABLE_RECOVERY_LAG: &str = "streams.acceptable.recovery.lag";
const INITIAL_REBALANCE_DELAY: &str = "streams.initial.rebalance.delay.ms";
const RACK_AWARE_TAGS: &str = "streams.rack.aware.assignment.tags";
const STANDBY_REPLICAS: &str = "streams.num.standby.replicas";
const TASK_OFFSET_INTERVAL: &str = "streams.task.offset.interval.ms";

/// The keys that Kafka uses for the configs of the last assignment.
const ASSIGNED_STANDBY_REPLICAS: &str = "num.standby.replicas";
const ASSIGNED_RACK_AWARE_TAGS: &str = "rack.aware.assignment.tags";

pub(in crate::group) fn standby_replicas(ctx: &Context<'_>, group_id: &StrBytes) -> usize {
    let config = &ctx.config.streams;
    let value = group_config(ctx, group_id, STANDBY_REPLICAS);
    let replicas =
        value.map_or(config.standby_replicas, |value| value.min(config.standby_replicas_max));
    usize::try_from(replicas).unwrap_or(0)
}

/// Returns the changelog lag, in offsets, up to which a task counts as caught up.
pub(in crate::group) fn acceptable_recovery_lag(ctx: &Context<'_>, group_id: &StrBytes) -> i64 {
    group_config_text(ctx, group_id, ACCEPTABLE_RECOVERY_LAG)
        .and_then(|lag| lag.parse().ok())
        .unwrap_or(ctx.config.streams.acceptable_recovery_lag)
}

/// Returns how often members report the offsets of their tasks.
pub(in crate::group) fn task_offset_interval_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
    let config = &ctx.config.streams;
    let value = group_config(ctx, group_id, TASK_OFFSET_INTERVAL);
    value.unwrap_or(config.task_offset_interval_ms).max(config.task_offset_interval_ms_min)
}

/// Returns how long the first assignment of an empty group is delayed.
pub(in crate::group) fn initial_rebalance_delay_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
    group_config(ctx, group_id, INITIAL_REBALANCE_DELAY)
        .unwrap_or(ctx.config.streams.initial_rebalance_delay_ms)
}

/// Returns the keys of the client tags that every member of the group is expected to send.
pub(in crate::group) fn rack_aware_tags(ctx: &Context<'_>, group_id: &StrBytes) -> Vec<String> {
    group_config_text(ctx, group_id, RACK_AWARE_TAGS)
        .map_or_else(|| ctx.config.streams.rack_aware_tags.clone(), |tags| split_list(&tags))
}

/// Returns the configs that the group's assignment depends on.
pub(in crate::group) fn for_assignor(
    ctx: &Context<'_>,
    group_id: &StrBytes,
) -> BTreeMap<StrBytes, StrBytes> {
    let replicas = standby_replicas(ctx, group_id).to_string();
    let mut configs = BTreeMap::from([(ASSIGNED_STANDBY_REPLICAS.into(), replicas.into())]);
    let tags = rack_aware_tags(ctx, group_id);
    if !tags.is_empty() {
        configs.insert(ASSIGNED_RACK_AWARE_TAGS.into(), tags.join(",").into());
    }
    configs
}
