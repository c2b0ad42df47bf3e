//! The writes that the metadata of a mirror allows for a partition.

use controller::MetadataImage;
use controller::features::mirror::image::{CutoverPoint, MirrorState, PartitionId};
use protocol_codec::LeaderEpoch;

/// The requests that clients may send to a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClientAccess {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Clients cannot read either. A consumer would get a position among records that may be replaced.
    Blocked,
}

/// The writes that the metadata allows for a partition. The default is an ordinary partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteMode {
    pub(crate) access: ClientAccess,
    /// See [`storage::ReplicationView::first_local_epoch`].
    pub(crate) first_local_epoch: LeaderEpoch,
    /// The end of the records that the source has too, until all replicas have removed the later ones.
    pub(crate) common_end: Option<CutoverPoint>,
}

impl WriteMode {
    pub(crate) fn of(image: &MetadataImage, id: PartitionId) -> Self {
        let Some(topic) = image.mirrors.topic(&id.0) else { return Self::default() };
        let partition = image.mirrors.partition(id);
        let is_copying = topic.state.is_copying();
        let first_local = partition.and_then(|it| it.first_local_epoch).unwrap_or_default();
        let access = match image.mirrors.read_only(&id.0) {
            None => ClientAccess::ReadWrite,
            Some(_) if topic.state == MirrorState::Blocked => ClientAccess::Blocked,
            Some(_) => ClientAccess::ReadOnly,
        };
        Self {
            access,
            first_local_epoch: if is_copying { LeaderEpoch(i32::MAX) } else { first_local },
            common_end: partition.and_then(|it| it.truncate_to).filter(|_| is_copying),
        }
    }
}
