//! The components of a broker that backups and restores use.

use std::fmt;
use std::sync::Arc;

use broker_client::Client;
use broker_client::json_api::tier::TierRequest;
use broker_client::json_api::{decode_response, encode_request};
use broker_component::TopicBackup;
use broker_config::describe::{Overrides, topic_subset};
use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::key::ShareKey;
use broker_replication::transport::ReplicationTransport;
use broker_schedule::Scheduler;
use broker_tier::Tier;
use controller::BoxFuture;
use protocol_codec::{BrokerId, ErrorCode};

use crate::format::TopicDefaults;

/// The topic configs that delete records. A cluster with other defaults for them could delete the restored history.
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// The maximum number of concurrent object store requests of a backup or a restore.
pub(crate) const CONCURRENT_REQUESTS_MAX: usize = 128;

type ShareChange = BoxFuture<Result<(), ErrorCode>>;

/// The broker that runs a restore.
pub struct Node<'a> {
    pub tier: &'a Arc<Tier>,
    pub transport: &'a dyn ReplicationTransport,
    pub groups: &'a GroupCoordinator,
    pub scheduler: &'a Scheduler,
    pub features: Vec<Arc<dyn TopicBackup>>,
    /// Returns the connection to another broker.
    pub client_for: Box<dyn Fn(BrokerId) -> Option<Client> + Send + Sync + 'a>,
    /// Sends a request to the coordinator of a share partition.
    pub change_share: Box<dyn Fn(ShareKey, StateRequest) -> ShareChange + Send + Sync + 'a>,
    /// Starts creating an internal topic.
    pub create_topic: Box<dyn Fn(&str) + Send + Sync + 'a>,
}

impl Node<'_> {
    /// Sends a request with a boolean result to another broker.
    pub(crate) async fn query(&self, id: BrokerId, request: &TierRequest) -> Result<bool, String> {
        let client =
            (self.client_for)(id).ok_or_else(|| format!("broker {id} is not registered"))?;
        let request = encode_request(request).map_err(|error| error.to_string())?;
        let response = client.call(0, &request).await.map_err(|error| error.to_string())?;
        decode_response(&response).map_err(|error| error.to_string())
    }
}

impl fmt::Debug for Node<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.tier.node_id()).finish_non_exhaustive()
    }
}

/// Returns this broker's current defaults for retention and compaction.
pub(crate) fn topic_defaults(tier: &Tier) -> TopicDefaults {
    let is_requested = |name: &str| RETENTION_KEYS.contains(&name);
    let entries = topic_subset(&tier.config(), &Overrides::new(), &is_requested);
    entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect()
}

/// Returns the time for the key of a backup.
pub(crate) fn time_ms(tier: &Tier) -> u64 {
    u64::try_from(tier.wall_ms()).unwrap_or(0)
}
