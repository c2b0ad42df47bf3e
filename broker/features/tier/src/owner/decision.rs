//! Decides from the metadata and the markers in a bucket whether the cluster owns it, or how to continue its claim.

use controller::MetadataImage;
use controller::features::tier::image::BucketOwner;
use protocol_codec::BrokerId;

use super::{OwnerState, marker_key};

/// The state of the bucket, or the next step of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Is(OwnerState),
    /// Record a claim by this broker. `None` if the cluster needs a new random ID.
    Claim(Option<BucketOwner>),
    WriteMarker(BucketOwner),
    Confirm(BucketOwner),
}

/// Returns the decision of broker `node_id` on the bucket at `url`. `markers` is ascending.
pub(super) fn assess(
    image: &MetadataImage,
    node_id: BrokerId,
    url: &str,
    markers: &[BucketOwner],
) -> Decision {
    let tier = &image.tier;
    let rejected = |message| Decision::Is(OwnerState::Rejected(message));
    let unverified = |reason| Decision::Is(OwnerState::Unverified(reason));
    if tier.restoring.is_some() {
        return unverified("a restore is in progress; if it has failed, run it again".to_owned());
    }
    if tier.is_read_only {
        return Decision::Is(OwnerState::ReadOnly);
    }
    let Some(own) = tier.owner else {
        return if markers.is_empty() { Decision::Claim(None) } else { Decision::Is(foreign(url)) };
    };
    if markers.contains(&own) {
        return match markers.iter().rfind(|marker| **marker != own) {
            Some(&BucketOwner { generation, .. }) if generation > own.generation => {
                Decision::Is(OwnerState::Fenced { generation })
            }
            // A competing claim sees the confirmed marker too, so it is never confirmed.
            _ if tier.claimant.is_none() => Decision::Is(OwnerState::Owned(own)),
            None => Decision::Confirm(own),
            Some(other) => rejected(format!(
                "another cluster claimed {url} at the same time: give each cluster its own \
                 barnabas.tier.url. If the other cluster no longer uses this URL, delete {}",
                marker_key(*other)
            )),
        };
    }
    if tier.has_manifests() {
        return rejected(format!(
            "{url} lacks this cluster's marker {}, although the cluster has uploaded records: set \
             barnabas.tier.url to the bucket that has them, which must be the same on all brokers",
            marker_key(own)
        ));
    }
    if markers.iter().any(|marker| marker.id == own.id) {
        return rejected(format!(
            "this cluster used {url} earlier, but a broker has since claimed another bucket: set \
             the same barnabas.tier.url on all brokers. To use this URL again, delete its objects"
        ));
    }
    if !markers.is_empty() {
        return Decision::Is(foreign(url));
    }
    // Only one broker writes the marker, so brokers with different buckets cannot all find it.
    match tier.claimant {
        Some(claimant) if claimant == node_id => Decision::WriteMarker(own),
        Some(claimant) if image.brokers.is_active(claimant) => {
            unverified(format!("broker {claimant} is claiming the bucket"))
        }
        Some(_) => Decision::Claim(Some(own)),
        None if image.has_bucket_transport() => rejected(format!(
            "{url} lacks this cluster's marker {}, although topics are replicated through the bucket: set the \
             same barnabas.tier.url on all brokers. To use a new or emptied bucket, set \
             barnabas.replication.transport=direct on all topics until it is claimed",
            marker_key(own)
        )),
        // The URL has changed before any upload. The new generation invalidates the marker in the previous bucket.
        None => Decision::Claim(Some(BucketOwner { generation: own.generation + 1, ..own })),
    }
}

/// Returns the state of a bucket that another cluster has written to.
pub(super) fn foreign(url: &str) -> OwnerState {
    OwnerState::Rejected(format!(
        "{url} belongs to another cluster: set barnabas.tier.url to an empty bucket or prefix. To \
         recover that cluster's topics here instead, run barnabas restore {url}"
    ))
}
