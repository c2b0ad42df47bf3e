//! What a node starts from: its newest snapshot, or the first one of a new cluster.
//!
//! Every log begins with a snapshot that says who votes, the same on all first voters. So an empty node
//! can only be filled with a snapshot too, and never takes part under voters that it guessed.

use std::sync::Arc;

use super::node::{NodeError, check_cluster, replay_entry};
use super::snapshot;
use super::store::RaftStore;
use crate::config::ControllerConfig;
use crate::image::voters::VoterSet;
use crate::image::{LogPosition, MetadataImage};

/// Where the log of a new cluster begins. It must not be 0, which is where an empty node's log ends.
const FIRST: LogPosition = LogPosition { index: 1, term: 1 };

/// The image to go on from, with the size of its snapshot.
pub(super) fn start_image(
    store: &mut dyn RaftStore,
    config: &ControllerConfig,
) -> Result<(MetadataImage, u64), NodeError> {
    let newest = store.read_snapshot()?;
    let bytes = newest.as_ref().map_or(0, |(_, bytes)| bytes.len() as u64);
    let image = match newest {
        Some((at, bytes)) => {
            let image = snapshot::decode(&bytes)?;
            // The stop may have come between the snapshot and this.
            store.compact(at, config.entries_kept(&image.voters))?;
            image
        }
        None if store.last().index == 0 && config.voters.contains(&config.me) => {
            let image = MetadataImage {
                cluster_id: config.cluster_id.clone(),
                voters: Arc::new(VoterSet::of(config.voters.clone())),
                ..MetadataImage::default()
            };
            return install(store, image, FIRST);
        }
        None => MetadataImage::default(),
    };
    if !is_mine_alone(&image.voters, config) || store.last().index == 0 {
        return Ok((image, bytes));
    }
    let mut image = replay_all(store)?;
    if !is_mine_alone(&image.voters, config) {
        return Ok((image, bytes));
    }
    check_cluster(&image, config)?;
    image.voters = Arc::new(VoterSet::of(vec![config.me]));
    let at = image.last_applied;
    install(store, image, at)
}

/// Whether the voters are to be written anew: a release that knew none has made this metadata, for
/// its only voter; or the only voter's directory has got another id, which concerns nobody else.
fn is_mine_alone(stored: &VoterSet, config: &ControllerConfig) -> bool {
    let mut members = stored.members();
    match (members.next(), members.next()) {
        (None, _) => true,
        (Some(only), None) => only.node_id == config.me.node_id && *only != config.me,
        (Some(_), Some(_)) => false,
    }
}

pub(super) fn install(
    store: &mut dyn RaftStore,
    mut image: MetadataImage,
    at: LogPosition,
) -> Result<(MetadataImage, u64), NodeError> {
    image.last_applied = at;
    let bytes = snapshot::encode(&image);
    store.install_snapshot(at, &bytes)?;
    Ok((image, bytes.len() as u64))
}

/// An image that says which cluster this is: as old as it may be, since that never changes. `None`
/// where the node has not heard of any.
pub(crate) fn newest_with_cluster(
    store: &dyn RaftStore,
) -> Result<Option<MetadataImage>, NodeError> {
    if let Some((_, bytes)) = store.read_snapshot()? {
        return Ok(Some(snapshot::decode(&bytes)?));
    }
    // Without a snapshot only a release that named no voters has written entries.
    let image = replay_all(store)?;
    Ok(image.cluster_id.is_some().then_some(image))
}

/// The image after the whole log, which is all committed where there is one voter.
pub(super) fn replay_all(store: &dyn RaftStore) -> Result<MetadataImage, NodeError> {
    let mut image = match store.read_snapshot()? {
        Some((_, bytes)) => snapshot::decode(&bytes)?,
        None => MetadataImage::default(),
    };
    // One at a time: what is replayed need not be in memory.
    while image.last_applied < store.last() {
        let next = image.last_applied.index + 1;
        for entry in store.entries(next, next + 1, u64::MAX)? {
            replay_entry(&mut image, &entry)?;
        }
    }
    Ok(image)
}
