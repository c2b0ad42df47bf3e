//! Reads remote segments directly from the bucket, without the cache and the quota.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

use broker_bucket::Bucket;
use bytes::Bytes;
use controller::features::tier::image::IncompleteTransaction;
use futures_util::future::try_join_all;
use node_common::blocking;
use node_common::memory::defaults;
use protocol_codec::Uuid;
use storage::UploadedTransaction;
use storage::producer_state::snapshot;
use storage::remote::{Block, Footer, RemoteSegment, part_ranges};

use super::error::RemoteReadError;

/// A remote segment and its partition, which together determine the keys of its objects.
#[derive(Clone, Copy, Debug)]
pub struct SegmentLocation {
    pub topic_id: Uuid,
    pub partition: i32,
    pub segment: RemoteSegment,
}

impl SegmentLocation {
    fn part_key(&self, part: u32) -> String {
        self.segment.id.part_key(self.topic_id, self.partition, part)
    }

    /// Returns the error for invalid bytes in `range`. It names each part that the range overlaps.
    pub(crate) fn corrupt(&self, range: Range<u64>, cause: impl Display) -> RemoteReadError {
        let keys: Vec<String> = part_ranges(range).map(|part| self.part_key(part.part)).collect();
        let RemoteSegment { base_offset, end_offset, .. } = self.segment;
        let cause =
            format!("{cause} (in the segment with offsets {base_offset} to {})", end_offset - 1);
        RemoteReadError::Corrupt { object: keys.join(" or "), cause }
    }

    /// Returns the bytes of `block` if its checksum is correct. `bytes` starts at `position` of the segment.
    pub(super) fn verified<'a>(
        &self,
        block: &Block,
        position: u64,
        bytes: &'a [u8],
    ) -> Result<&'a [u8], RemoteReadError> {
        let start = block.position.saturating_sub(position) as usize;
        let bytes = bytes.get(start..start + block.size as usize).unwrap_or_default();
        let verified = block.verify(bytes).map(|()| bytes);
        verified.map_err(|error| self.corrupt(block.range(), error))
    }
}

/// Returns the byte range of consecutive blocks.
pub(super) fn range_of(blocks: &[Block]) -> Range<u64> {
    let start = blocks.first().map_or(0, |block| block.position);
    start..blocks.last().map_or(start, |block| block.range().end)
}

/// Downloads a byte range of a segment with one concurrent request per part. The bytes are not verified.
///
/// # Errors
/// A request failed, or a part is missing or truncated.
pub async fn read_range(
    bucket: &Bucket,
    location: &SegmentLocation,
    range: Range<u64>,
) -> Result<Bytes, RemoteReadError> {
    let requests = part_ranges(range).map(|part| async move {
        let key = location.part_key(part.part);
        let response = bucket.get_range(&key, part.range).await;
        response.map_err(|error| RemoteReadError::from_bucket(key, &error))
    });
    Ok(match try_join_all(requests).await?.as_slice() {
        [only] => only.clone(),
        parts => parts.concat().into(),
    })
}

/// Downloads and verifies the footer of a segment, without the producer snapshot.
///
/// # Errors
/// A request failed, or the object is missing or corrupt.
pub async fn read_footer(
    bucket: &Bucket,
    location: &SegmentLocation,
) -> Result<Footer, RemoteReadError> {
    let range = location.segment.index_range();
    let bytes = read_range(bucket, location, range.clone()).await?;
    Footer::decode(&location.segment, &bytes).map_err(|error| location.corrupt(range, error))
}

/// Returns the producer snapshot at the end of a segment, and the transactions that are open there.
///
/// # Errors
/// As for [`read_footer`].
pub(crate) async fn read_producers(
    bucket: &Bucket,
    location: &SegmentLocation,
) -> Result<(Bytes, Vec<UploadedTransaction>), RemoteReadError> {
    let segment = &location.segment;
    let end_offset = location.segment.end_offset;
    let corrupt = |cause: String| location.corrupt(segment.snapshot_range(), cause);
    let bytes = read_range(bucket, location, segment.snapshot_range()).await?;
    let file = segment.decode_snapshot(&bytes).map_err(|error| corrupt(error.to_string()))?;
    let entries = snapshot::decode(file).map_err(|error| corrupt(error.to_string()))?;
    // A snapshot has an entry for each retained batch of a producer.
    let open: BTreeMap<_, _> = entries
        .iter()
        .filter_map(|entry| Some((entry.producer_id(), entry.current_txn_first_offset()?)))
        .collect();
    let mut aborted = BTreeSet::new();
    if !open.is_empty() {
        let listed = read_footer(bucket, location).await?.aborted_between(end_offset, end_offset);
        aborted.extend(listed.iter().map(|txn| txn.producer_id));
    }
    let transactions = open.into_iter().map(|(producer_id, first_offset)| UploadedTransaction {
        producer_id,
        first_offset,
        is_committed: !aborted.contains(&producer_id),
    });
    Ok((bytes.slice_ref(file), transactions.collect()))
}

/// Returns the committed transactions that begin before the end of a segment, and have their marker after it.
///
/// # Errors
/// As for [`read_footer`].
pub async fn read_open_transactions(
    bucket: &Bucket,
    location: &SegmentLocation,
) -> Result<BTreeSet<IncompleteTransaction>, RemoteReadError> {
    let (_, open) = read_producers(bucket, location).await?;
    let incomplete = open.iter().filter(|txn| txn.is_committed).map(|txn| IncompleteTransaction {
        producer_id: txn.producer_id,
        first_offset: txn.first_offset,
        end_offset: location.segment.end_offset,
    });
    Ok(incomplete.collect())
}

/// Reads all batches of a remote segment in verified chunks.
#[derive(Debug)]
pub struct SegmentStream {
    bucket: Bucket,
    location: SegmentLocation,
    footer: Footer,
    /// The index of the first block of the next chunk.
    next: usize,
}

impl SegmentStream {
    /// Downloads the footer of the segment.
    ///
    /// # Errors
    /// As for [`read_footer`].
    pub async fn open(bucket: &Bucket, location: SegmentLocation) -> Result<Self, RemoteReadError> {
        let footer = read_footer(bucket, &location).await?;
        Ok(Self { bucket: bucket.clone(), location, footer, next: 0 })
    }

    /// Returns the verified footer.
    pub fn footer(&self) -> &Footer {
        &self.footer
    }

    /// Returns whole batches of about [`defaults::TIER_CHUNK`], or `None` at the end of the segment.
    ///
    /// # Errors
    /// A request failed, or an object is missing or corrupt. The next call reads the same chunk again.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, RemoteReadError> {
        let rest = self.footer.blocks().get(self.next..).unwrap_or_default();
        let Some(first) = rest.first() else { return Ok(None) };
        let end = first.position + defaults::TIER_CHUNK.bytes() as u64;
        let fits = |block: &Block| block.range().end <= end;
        let (blocks, _) = rest.split_at(rest.partition_point(fits).max(1));
        let bytes = read_range(&self.bucket, &self.location, range_of(blocks)).await?;
        let verify = |block| self.location.verified(block, first.position, &bytes).map(drop);
        blocking::allow(|| blocks.iter().try_for_each(verify))?;
        self.next += blocks.len();
        Ok(Some(bytes))
    }
}
