//! The reason for which a read-only topic rejects a write.

use controller::MetadataImage;
use controller::features::mirror::image::MirrorState;
use protocol_codec::Uuid;

/// Describes why a topic is read-only.
pub(super) struct ReadOnly {
    /// Whether the topic is about to become writable, so that clients should retry.
    pub(super) is_temporary: bool,
    pub(super) message: String,
}

/// Returns the reason, or `None` if the topic is writable in `image`.
pub(super) fn read_only(image: &MetadataImage, topic_id: Uuid) -> Option<ReadOnly> {
    let topic = image.mirrors.read_only(&topic_id)?;
    let is_temporary =
        matches!(topic.state, MirrorState::Fenced | MirrorState::Draining | MirrorState::Stopping);
    let mirror = &topic.mirror;
    let message = if is_temporary {
        format!("The topic is read-only until the cutover of mirror {mirror} is complete")
    } else if matches!(topic.state, MirrorState::Failed { .. }) {
        format!(
            "The topic is read-only, and mirror {mirror} has failed to copy it: write to the source \
             cluster, or run `barnabas mirror describe {mirror}` for the reason"
        )
    } else {
        format!(
            "The topic is read-only because it belongs to mirror {mirror}: write to the source \
             cluster, or make the topic writable with `barnabas mirror promote`"
        )
    };
    Some(ReadOnly { is_temporary, message })
}
