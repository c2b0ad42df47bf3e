//! Creates the tiered storage of a broker. Startup never waits for the bucket.

use std::sync::Arc;

use broker_config::LiveConfig;
use broker_tier::{Tier, TierParts};
use controller::ControllerHandle;
use node_common::clock::Clock;
use storage::LogManager;
use storage::random_id::random_uuid;

use super::{Host, StartError};

/// Returns the tier, or `None` if this node has no bucket or is only a controller.
pub(super) fn create(
    host: &dyn Host,
    config: &Arc<LiveConfig>,
    controller: &ControllerHandle,
    logs: &Arc<LogManager>,
    clock: Clock,
) -> Result<Option<Arc<Tier>>, StartError> {
    let current = config.load();
    let Some(tier_config) = current.tier.clone().filter(|_| current.roles.is_broker()) else {
        return Ok(None);
    };
    let random = u128::from_be_bytes(*random_uuid().map_err(StartError::Random)?.as_bytes());
    Ok(Some(Tier::new(TierParts {
        node_id: current.node_id,
        bucket: host.open_bucket(&tier_config.bucket)?,
        controller: controller.clone(),
        logs: logs.clone(),
        config: config.clone(),
        tier_config,
        wall_clock: Arc::new(move || clock.read()),
        seed: (random ^ (random >> 64)) as u64,
    })))
}
