//! The effective configs of a group: its own (config resource `GROUP`), or else the broker's.

pub(super) mod streams;

use std::sync::Arc;

use controller::image::configs::{ConfigResource, ConfigResourceType};
use protocol_codec::StrBytes;

use super::context::Context;

/// Returns the numeric value of a config that is set on this group.
pub(super) fn group_config(ctx: &Context<'_>, group_id: &StrBytes, name: &str) -> Option<i32> {
    group_config_text(ctx, group_id, name)?.parse().ok()
}

/// Returns the unparsed value of a config that is set on this group.
fn group_config_text(ctx: &Context<'_>, group_id: &StrBytes, name: &str) -> Option<Arc<str>> {
    let resource = ConfigResource::new(ConfigResourceType::Group, &**group_id);
    ctx.image.configs.value(&resource, name).cloned()
}
