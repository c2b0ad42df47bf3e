//! A cached block, which responses refer to as a file without a descriptor.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;

use bytes::Bytes;
use parking_lot::Mutex;
use protocol_codec::Offset;
use protocol_codec::records::{BatchError, BatchView};
use storage::fs::File;

use super::entries::Cached;
use super::pool::Held;

/// Whole batches with a verified checksum. The block is empty once it has been evicted.
pub(super) struct BlockData(Mutex<Bytes>);

impl std::fmt::Debug for BlockData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockData").finish_non_exhaustive()
    }
}

impl BlockData {
    /// Copies the block out of a larger download, so that its eviction frees its memory.
    pub(super) fn copy_from(bytes: &[u8]) -> Self {
        Self(Mutex::new(Bytes::copy_from_slice(bytes)))
    }

    pub(super) fn contents(&self) -> Bytes {
        self.0.lock().clone()
    }
}

impl Cached for BlockData {
    fn bytes(&self) -> u64 {
        self.0.lock().len() as u64
    }

    fn revoke(&self) {
        *self.0.lock() = Bytes::new();
    }
}

impl File for Held<BlockData> {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let contents = self.contents();
        if contents.is_empty() {
            return Err(io::Error::other(
                "the client read its response too slowly, and other readers needed the memory of its remote records \
                 (barnabas.tier.cache.bytes)",
            ));
        }
        let rest = contents.get(position as usize..).unwrap_or_default();
        io::Read::read(&mut &*rest, buf)
    }

    fn write_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(Cached::bytes(&**self))
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

/// Selects the batches of a block that have offsets in `offsets` and fit into `max_bytes`. The first one may exceed the
/// limit if `min_one_batch` is true. Returns their byte range and the offset after them, or `None` if there are none.
pub(super) fn select(
    block: &[u8],
    offsets: Range<Offset>,
    max_bytes: usize,
    min_one_batch: bool,
) -> Result<Option<(Range<usize>, Offset)>, BatchError> {
    let mut selected = 0..0;
    let mut next_offset = None;
    while let Some(rest @ [_, ..]) = block.get(selected.end..) {
        let header = *BatchView::read(rest)?.header();
        let end = selected.end + header.size();
        if Offset(header.last_offset()) < offsets.start {
            selected = end..end;
            continue;
        }
        let fits = end - selected.start <= max_bytes || min_one_batch && selected.is_empty();
        if !fits || Offset(header.last_offset()) >= offsets.end {
            break;
        }
        selected.end = end;
        next_offset = Some(Offset(header.next_offset()));
    }
    Ok(next_offset.map(|offset| (selected, offset)))
}
