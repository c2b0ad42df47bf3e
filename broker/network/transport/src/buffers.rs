//! A pool of request buffers.
//!
//! The first touch of fresh memory costs 1.4 us per 4 KiB on a virtual machine, more than the rest of a small request,
//! so buffers are reused. The pool is bounded, and frees the excess.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use node_common::memory::defaults;
use node_common::sharded::Sharded;
use parking_lot::Mutex;

use super::budget::Reservation;
use crate::budget::SMALL_BUFFER_BYTES;

/// The maximum number of pooled small buffers in each shard.
const SMALL_POOLED_MAX: usize = 32;

/// Buffers larger than this are not pooled.
pub const LARGE_POOLED_EACH_MAX: usize = 8 << 20;

/// Large buffer capacities are rounded up to a multiple of this, so that they can be reused for other sizes.
const LARGE_STEP_BYTES: usize = 128 << 10;

/// The free buffers of a set of connections. The default suits a few connections.
#[derive(Debug)]
pub struct BufferPool {
    small: Sharded<Mutex<Vec<BytesMut>>>,
    large: Mutex<LargePool>,
}

#[derive(Debug, Default)]
struct LargePool {
    free: Vec<BytesMut>,
    bytes: usize,
}

/// A buffer for one large frame, with its budget reservations. After [`FrameBuffer::freeze`], dropping the last slice
/// of the [`Bytes`] returns the buffer to the pool and releases the reservations.
#[derive(Debug)]
pub struct FrameBuffer {
    pub bytes: BytesMut,
    pool: Arc<BufferPool>,
    /// One reservation for each part of the frame.
    pub reservations: Vec<Reservation>,
}

impl Default for BufferPool {
    fn default() -> Self {
        Self { small: Sharded::new(1), large: Mutex::default() }
    }
}

impl BufferPool {
    /// Creates a pool for connections that keep all cores busy. It keeps more small buffers on a large node.
    pub fn for_all_cores() -> Self {
        Self { small: Sharded::default(), large: Mutex::default() }
    }

    /// Returns an empty buffer of [`SMALL_BUFFER_BYTES`].
    pub fn take_small(&self) -> BytesMut {
        let pooled = self.small.local().lock().pop();
        pooled.unwrap_or_else(|| BytesMut::with_capacity(SMALL_BUFFER_BYTES))
    }

    /// Returns a small buffer to the pool, unless slices of it are still in use or the pool is full.
    pub fn release_small(&self, mut buffer: BytesMut) {
        buffer.clear();
        if !buffer.try_reclaim(SMALL_BUFFER_BYTES) {
            return;
        }
        let mut free = self.small.local().lock();
        if free.len() < SMALL_POOLED_MAX {
            free.push(buffer);
        }
    }

    /// Returns a buffer with a capacity of at least `len` bytes.
    pub fn take_large(self: &Arc<Self>, len: usize) -> FrameBuffer {
        let bytes = self.large.lock().take(len);
        let bytes = bytes
            .unwrap_or_else(|| BytesMut::with_capacity(len.next_multiple_of(LARGE_STEP_BYTES)));
        FrameBuffer { bytes, pool: self.clone(), reservations: Vec::new() }
    }
}

impl LargePool {
    fn take(&mut self, len: usize) -> Option<BytesMut> {
        let fits = |buffer: &BytesMut| {
            buffer.capacity() >= len && buffer.capacity() <= 2 * len.max(LARGE_STEP_BYTES)
        };
        let index = self.free.iter().rposition(fits)?;
        let buffer = self.free.swap_remove(index);
        self.bytes -= buffer.capacity();
        Some(buffer)
    }

    fn release(&mut self, mut buffer: BytesMut) {
        buffer.clear();
        let capacity = buffer.capacity();
        if capacity > LARGE_POOLED_EACH_MAX {
            return;
        }
        // Evict the oldest first, so that sizes that are no longer used leave the pool.
        while self.bytes + capacity > defaults::BUFFER_POOL.bytes() && !self.free.is_empty() {
            self.bytes -= self.free.remove(0).capacity();
        }
        self.bytes += capacity;
        self.free.push(buffer);
    }
}

impl FrameBuffer {
    /// Converts the buffer into shareable bytes.
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for FrameBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for FrameBuffer {
    fn drop(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        self.pool.large.lock().release(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_buffer_returns_when_its_last_slice_is_dropped() {
        let pool = Arc::new(BufferPool::default());
        let mut buffer = pool.take_large(200_000);
        buffer.bytes.extend_from_slice(&[7; 200_000]);
        let address = buffer.bytes.as_ptr();
        let frame = buffer.freeze();
        let slice = frame.slice(10..20);
        drop(frame);
        assert_ne!(pool.take_large(200_000).bytes.as_ptr(), address);
        assert_eq!(&slice[..], &[7; 10]);
        drop(slice);
        let again = pool.take_large(190_000);
        assert_eq!(again.bytes.as_ptr(), address);
        assert!(again.bytes.is_empty());
    }

    #[test]
    fn a_small_buffer_in_use_is_not_pooled() {
        let pool = BufferPool::default();
        let mut buffer = pool.take_small();
        let address = buffer.as_ptr();
        buffer.extend_from_slice(b"request");
        let slice = buffer.split_to(7).freeze();
        pool.release_small(buffer);
        assert_ne!(pool.take_small().as_ptr(), address);
        assert_eq!(&slice[..], b"request");

        let mut buffer = pool.take_small();
        let address = buffer.as_ptr();
        buffer.extend_from_slice(b"request");
        drop(buffer.split_to(7).freeze());
        pool.release_small(buffer);
        let again = pool.take_small();
        assert_eq!((again.as_ptr(), again.capacity()), (address, SMALL_BUFFER_BYTES));
    }

    #[test]
    fn the_pool_is_bounded() {
        let pool = Arc::new(BufferPool::default());
        let buffers: Vec<_> = (0..40).map(|_| pool.take_large(1 << 20)).collect();
        drop(buffers);
        assert!(pool.large.lock().bytes <= defaults::BUFFER_POOL.bytes());
    }
}
