//! Uploads the backups of a broker that cannot reach the bucket through another broker.
//!
//! Only the coordinator has the committed offsets in memory, and only the leader backs up a schedule partition, so no other
//! broker can take over by itself.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_client::Client;
use broker_client::json_api::tier::{RelayedBackup, TierRequest};
use broker_client::json_api::{decode_response, encode_request};
use broker_tier::backup::schedule::ScheduleKey;
use broker_tier::backup::{OffsetsKey, list_offsets};
use broker_tier::{Tier, brokers_with_bucket};
use controller::features::tier::image::BucketOwner;
use protocol_codec::BrokerId;
use serde::de::DeserializeOwned;

use super::{Snapshot, Uploaded, last_sequence, upload, verify};
use crate::error::RestoreError;

/// The number of random brokers that one pass tries. It bounds the requests during an outage of the whole store.
const PEERS_MAX: usize = 2;

/// Returns a connection to another broker. Its requests can wait for the store, so no other task may share it.
pub(crate) type Peers = Arc<dyn Fn(BrokerId) -> Option<Client> + Send + Sync>;

/// Returns whether other brokers have uploaded all `snapshots`.
pub(super) async fn send_all(
    tier: &Tier,
    peers: &Peers,
    owner: BucketOwner,
    mut snapshots: Vec<Snapshot>,
    uploaded: &mut Uploaded,
) -> bool {
    for (id, client) in choose(tier, peers) {
        while let Some(new) = snapshots.last() {
            // A failed request may have been applied.
            uploaded.offsets.remove(&new.series);
            if let Err(error) = send(&client, owner, new, uploaded).await {
                tracing::debug!(broker = id.0, %error, "Failed to relay a backup of offsets");
                break;
            }
            uploaded.offsets.insert(new.series.clone(), (new.epoch, new.hash));
            snapshots.pop();
        }
    }
    snapshots.is_empty()
}

/// Sends a request to other brokers until one succeeds, and returns its response.
pub(crate) async fn call_any<T: DeserializeOwned>(
    tier: &Tier,
    peers: &Peers,
    request: &TierRequest,
) -> Option<T> {
    for (id, client) in choose(tier, peers) {
        match call(&client, request).await {
            Ok(response) => return Some(response),
            Err(error) => tracing::debug!(broker = id.0, %error, "Failed to relay a backup"),
        }
    }
    None
}

/// Returns the request that uploads an object.
pub(crate) fn store_request(key: String, bytes: &[u8], is_empty: bool) -> TierRequest {
    TierRequest::StoreBackup(RelayedBackup { key, contents: STANDARD.encode(bytes), is_empty })
}

fn choose(tier: &Tier, peers: &Peers) -> Vec<(BrokerId, Client)> {
    let mut ids: Vec<BrokerId> =
        brokers_with_bucket(&tier.image()).filter(|id| *id != tier.node_id()).collect();
    ids.sort_by_cached_key(|_| tier.random());
    ids.into_iter().take(PEERS_MAX).filter_map(|id| Some((id, peers(id)?))).collect()
}

async fn send(
    client: &Client,
    owner: BucketOwner,
    new: &Snapshot,
    uploaded: &mut Uploaded,
) -> Result<(), String> {
    let Snapshot { epoch, is_empty, .. } = *new;
    let mut listed = 0;
    // This broker cannot list the series, so its first sequence may be in use.
    for _ in 0..2 {
        let series = new.series.clone();
        let sequence = uploaded.next_sequence(&new.series, listed);
        let key = OffsetsKey { generation: owner.generation, series, epoch, sequence, time_ms: 0 };
        match call(client, &store_request(key.to_string(), &new.bytes, is_empty)).await? {
            Some(last) => listed = last,
            None => return Ok(()),
        }
    }
    Err(format!("a concurrent upload has reached sequence {listed}"))
}

async fn call<T: DeserializeOwned>(client: &Client, request: &TierRequest) -> Result<T, String> {
    let request = encode_request(request).map_err(|error| error.to_string())?;
    let response = client.call(0, &request).await.map_err(|error| error.to_string())?;
    decode_response(&response).map_err(|error| error.to_string())
}

/// Uploads the backup of another broker under the key of a schedule partition, or as the newest one of its series.
/// If the series has reached the backup's sequence, this uploads nothing and returns the last sequence.
///
/// # Errors
/// The backup is malformed, this cluster does not own the bucket with its generation, or a request failed.
pub(crate) async fn store_backup(
    tier: &Arc<Tier>,
    backup: RelayedBackup,
) -> Result<Option<u64>, RestoreError> {
    let invalid = || RestoreError::Internal("the backup has an invalid key or encoding".to_owned());
    let bytes = STANDARD.decode(&backup.contents).map_err(|_| invalid())?;
    if ScheduleKey::parse(&backup.key).is_some() {
        tier.check_owner()?;
        tier.bucket().put(&backup.key, bytes.into()).await?;
        return Ok(None);
    }
    let key = OffsetsKey::parse(&backup.key).ok_or_else(invalid)?;
    let OffsetsKey { generation, series, epoch, sequence, .. } = key;
    let owner = BucketOwner { generation, ..tier.check_owner()? };
    let new = Snapshot { series, epoch, bytes: bytes.into(), hash: 0, is_empty: backup.is_empty };
    let keys = list_offsets(tier.bucket()).await?;
    verify(tier, owner).await?;
    match last_sequence(&keys, generation, &new.series) {
        last if last >= sequence => Ok(Some(last)),
        _ => upload(tier, owner, &keys, &new, sequence).await.map(|()| None),
    }
}
