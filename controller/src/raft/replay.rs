//! Replays committed entries into an image and validates the result. Voters and observers share this code.

use raft::eraftpb::{Entry, EntryType};

use super::node_error::RaftNodeError;
use crate::config::ControllerConfig;
use crate::encoding;
use crate::image::{LogPosition, MetadataImage};
use crate::state::features;

/// Applies one log entry to an image that includes all earlier entries.
pub(crate) fn replay_entry(image: &mut MetadataImage, entry: &Entry) -> Result<(), RaftNodeError> {
    let index = entry.index;
    let decode_error = |source| RaftNodeError::Record { index, source };
    if entry.get_entry_type() != EntryType::EntryNormal {
        image.voters = encoding::decode_voters_entry(&entry.context).map_err(decode_error)?;
        image.last_applied = LogPosition { index, term: entry.term };
        return Ok(());
    }
    // A new leader's first entry has no data.
    let records = if entry.data.is_empty() {
        Vec::new()
    } else {
        encoding::decode_entry(&entry.data).map_err(decode_error)?
    };
    for record in &records {
        image.replay(record).map_err(|source| RaftNodeError::Apply { index, source })?;
    }
    image.last_applied = LogPosition { index, term: entry.term };
    Ok(())
}

/// Checks that the image has the configured cluster ID and only supported feature levels.
pub(crate) fn check_cluster(
    image: &MetadataImage,
    config: &ControllerConfig,
) -> Result<(), RaftNodeError> {
    if let (Some(stored), Some(given)) = (&image.cluster_id, &config.cluster_id)
        && stored != given
    {
        return Err(RaftNodeError::ClusterId { stored: stored.clone(), given: given.clone() });
    }
    for (name, level) in image.features.iter() {
        let supported = features::supported_level(name);
        if level > supported {
            return Err(RaftNodeError::Feature { name: name.clone(), level, supported });
        }
    }
    Ok(())
}
