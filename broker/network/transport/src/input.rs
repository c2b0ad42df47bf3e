//! Reads request frames from a connection.
//!
//! Small frames are sliced out of one shared buffer. A larger frame gets its own buffer, which grows as bytes arrive,
//! so announcing a large size costs almost nothing. An idle connection holds no buffer.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::Instant;

use super::budget::SMALL_BUFFER_BYTES;
use super::budget::{MemoryBudget, Reservation};
use super::buffer_permits::BufferPermit;
use super::buffers::{BufferPool, FrameBuffer};

/// The size of the length prefix of a frame.
const LENGTH_BYTES: usize = 4;

/// Frames up to this size, including the prefix, are read into the shared buffer.
const SMALL_FRAME_BYTES_MAX: usize = 80 << 10;

/// An invalid frame length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("Invalid receive (size = {0})")]
    Negative(i32),
    #[error(
        "Invalid receive (size = {size} larger than {max}, socket.request.max.bytes or, before authentication, sasl.server.max.receive.size)"
    )]
    TooLarge { size: usize, max: usize },
}

/// The receiving side of one connection.
#[derive(Debug)]
pub struct Input {
    pool: Arc<BufferPool>,
    budget: MemoryBudget,
    frame_bytes_max: usize,
    small: Option<(BytesMut, Held)>,
    large: Option<LargeFrame>,
}

/// The part of the memory budget that the small buffer holds.
#[derive(Debug)]
enum Held {
    Buffer {
        _permit: BufferPermit,
    },
    /// A reservation for exactly the buffered bytes.
    Bytes {
        _reservation: Reservation,
    },
    /// The connection is waiting for memory for a large frame, or has switched to another budget.
    Nothing,
}

/// The memory that must be acquired before reading can continue.
#[derive(Clone, Copy, Debug)]
enum Missing {
    Buffer,
    /// This many bytes for a large frame.
    Capacity(usize),
}

#[derive(Debug)]
struct LargeFrame {
    buffer: FrameBuffer,
    len: usize,
    /// The number of bytes reserved so far.
    reserved: usize,
    /// When the frame began to exceed the capacity of the budget.
    overcommitted_at: Option<Instant>,
}

impl Input {
    /// Creates an input that takes memory from `budget` and rejects frames above `frame_bytes_max`.
    pub fn new(pool: Arc<BufferPool>, budget: MemoryBudget, frame_bytes_max: usize) -> Self {
        Self { pool, budget, frame_bytes_max, small: None, large: None }
    }

    /// Switches to another budget and frame size limit. A partial large frame keeps its reservations.
    pub fn set_limits(&mut self, budget: MemoryBudget, frame_bytes_max: usize) {
        self.frame_bytes_max = frame_bytes_max;
        self.budget = budget;
        if let Some((_, held)) = &mut self.small {
            // Release the old permit now, or a busy connection would keep it forever. The next read acquires a new one.
            *held = Held::Nothing;
        }
    }

    /// Returns whether any connection is waiting for memory from this connection's budget.
    pub fn has_memory_waiters(&self) -> bool {
        self.budget.has_waiters()
    }

    /// Returns whether the current frame has held memory for too long that another principal waits for.
    pub fn must_give_way(&self) -> bool {
        self.large.as_ref().is_some_and(|large| {
            large.overcommitted_at.is_some_and(|since| self.budget.must_give_way(large.len, since))
        })
    }

    /// Returns the next frame without its length prefix, if it is complete.
    ///
    /// # Errors
    /// The frame length is negative or too large.
    pub fn peek_frame(&self) -> Result<Option<&[u8]>, FrameError> {
        if let Some(large) = &self.large {
            return Ok((large.buffer.bytes.len() == large.len).then_some(&large.buffer.bytes));
        }
        let Some(len) = self.announced()? else { return Ok(None) };
        let Some((small, _)) = &self.small else { return Ok(None) };
        Ok(small.get(LENGTH_BYTES..LENGTH_BYTES + len))
    }

    /// Removes and returns the next frame without its length prefix, if it is complete.
    ///
    /// # Errors
    /// The frame length is negative or too large.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(len) = self.peek_frame()?.map(<[u8]>::len) else { return Ok(None) };
        if let Some(large) = self.large.take() {
            return Ok(Some(large.buffer.freeze()));
        }
        let Some((small, _)) = &mut self.small else { return Ok(None) };
        let frame = small.split_to(LENGTH_BYTES + len).freeze();
        Ok(Some(frame.slice(LENGTH_BYTES..)))
    }

    /// Returns whether a partial or complete frame is buffered.
    pub fn is_within_frame(&self) -> bool {
        self.large.is_some() || self.small.as_ref().is_some_and(|(small, _)| !small.is_empty())
    }

    /// Returns the bytes received so far of the current large frame.
    pub fn large_frame_bytes(&self) -> Option<usize> {
        self.large.as_ref().map(|large| large.buffer.bytes.len())
    }

    /// Returns whether the next read needs memory for a large frame.
    pub fn needs_capacity(&self) -> bool {
        matches!(self.missing(), Ok(Some(Missing::Capacity(_))))
    }

    /// Returns the first four unparsed bytes.
    pub fn first_bytes(&self) -> Option<[u8; LENGTH_BYTES]> {
        let (small, _) = self.small.as_ref()?;
        small.first_chunk().copied()
    }

    /// Acquires the memory for the next read, waiting for the budget if necessary.
    ///
    /// # Errors
    /// The frame length is negative or too large.
    pub async fn prepare(&mut self) -> Result<(), FrameError> {
        while let Some(missing) = self.missing()? {
            match missing {
                Missing::Buffer => {
                    let permit = self.budget.buffer().await;
                    self.hold_buffer(permit);
                }
                Missing::Capacity(bytes) => {
                    // Release the buffer permit, so that this wait does not block small requests.
                    if let Some((_, held)) = &mut self.small {
                        *held = Held::Nothing;
                    }
                    let frame_bytes = match &self.large {
                        Some(large) => large.len,
                        None => self.announced()?.unwrap_or(bytes),
                    };
                    let reservation = self.budget.reserve(bytes, frame_bytes).await;
                    self.grow(bytes, reservation);
                }
            }
        }
        self.reclaim_space();
        Ok(())
    }

    /// Like [`Input::prepare`], but returns `false` instead of waiting.
    ///
    /// # Errors
    /// The frame length is negative or too large.
    pub fn try_prepare(&mut self) -> Result<bool, FrameError> {
        while let Some(missing) = self.missing()? {
            match missing {
                Missing::Buffer => {
                    let Some(permit) = self.budget.try_buffer() else { return Ok(false) };
                    self.hold_buffer(permit);
                }
                Missing::Capacity(bytes) => {
                    let Some(reservation) = self.budget.try_reserve(bytes) else {
                        return Ok(false);
                    };
                    self.grow(bytes, reservation);
                }
            }
        }
        self.reclaim_space();
        Ok(true)
    }

    fn missing(&self) -> Result<Option<Missing>, FrameError> {
        if let Some(LargeFrame { buffer, len, reserved, .. }) = &self.large {
            let arrived = buffer.bytes.len();
            let is_full = arrived == *reserved && arrived < *len;
            let next = || Missing::Capacity(self.budget.next_part(arrived, len - arrived));
            return Ok(is_full.then(next));
        }
        let Some((small, held)) = &self.small else { return Ok(Some(Missing::Buffer)) };
        if let Some(len) = self.announced()?
            && len + LENGTH_BYTES > SMALL_FRAME_BYTES_MAX
            && small.len() >= SMALL_FRAME_BYTES_MAX
        {
            // Reserve space for the bytes received so far, and as many again.
            return Ok(Some(Missing::Capacity(self.budget.next_part(2 * small.len(), len))));
        }
        Ok((!matches!(held, Held::Buffer { .. })).then_some(Missing::Buffer))
    }

    fn hold_buffer(&mut self, permit: BufferPermit) {
        let held = Held::Buffer { _permit: permit };
        match &mut self.small {
            Some((_, before)) => *before = held,
            None => self.small = Some((self.pool.take_small(), held)),
        }
    }

    /// Grows the buffer of the current large frame by `bytes`, or creates it.
    fn grow(&mut self, bytes: usize, reservation: Reservation) {
        let is_overcommitted = reservation.is_overcommitted;
        let since = is_overcommitted.then(Instant::now);
        if let Some(LargeFrame { buffer, len, reserved, overcommitted_at }) = &mut self.large {
            *overcommitted_at = since;
            *reserved = if is_overcommitted { *len } else { *reserved + bytes };
            buffer.bytes.reserve(*reserved - buffer.bytes.len());
            buffer.reservations.push(reservation);
            return;
        }
        let Some(len) = self.announced().ok().flatten() else { return };
        let Some((small, _)) = &mut self.small else { return };
        let reserved = if is_overcommitted { len } else { bytes };
        let mut buffer = self.pool.take_large(reserved);
        buffer.reservations.push(reservation);
        // Bytes after this frame stay in the small buffer.
        small.advance(LENGTH_BYTES);
        let head = small.split_to(small.len().min(len));
        buffer.bytes.extend_from_slice(&head);
        drop(head);
        self.large = Some(LargeFrame { buffer, len, reserved, overcommitted_at: since });
        self.release_if_empty();
    }

    fn reclaim_space(&mut self) {
        if self.large.is_some() {
            return;
        }
        let needed = self.announced().ok().flatten().unwrap_or(0) + LENGTH_BYTES;
        let Some((small, _)) = &mut self.small else { return };
        if needed > SMALL_FRAME_BYTES_MAX || small.capacity() < needed.max(SMALL_BUFFER_BYTES / 2) {
            ensure_capacity(small, SMALL_BUFFER_BYTES, &self.pool);
        }
    }

    /// Reads into the space that [`Input::prepare`] acquired. Returns 0 if the client has closed its side.
    ///
    /// # Errors
    /// The read fails.
    pub async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        if let Some(LargeFrame { buffer, reserved, .. }) = &mut self.large {
            let missing = *reserved - buffer.bytes.len();
            return stream.read_buf(&mut (&mut buffer.bytes).limit(missing)).await;
        }
        let Some((small, _)) = &mut self.small else {
            // Nothing was prepared.
            return std::future::pending().await;
        };
        // Do not grow the small buffer. The rest of a large frame is read directly into its own buffer.
        let free = small.capacity() - small.len();
        stream.read_buf(&mut small.limit(free)).await
    }

    /// Releases an empty buffer before a wait. If buffers are scarce, remaining bytes move to an allocation of their
    /// size.
    pub fn release(&mut self) {
        self.release_if_empty();
        let Some((small, held @ Held::Buffer { .. })) = &mut self.small else { return };
        if self.budget.is_low_on_buffers()
            && let Some(reservation) = self.budget.try_reserve(small.len())
        {
            let bytes = BytesMut::from(&small[..]);
            *held = Held::Bytes { _reservation: reservation };
            self.pool.release_small(std::mem::replace(small, bytes));
        }
    }

    fn release_if_empty(&mut self) {
        if let Some((small, _held)) = self.small.take_if(|(small, _)| small.is_empty()) {
            self.pool.release_small(small);
        }
    }

    /// Discards the buffered input, because the partial frame will never be completed.
    pub fn abandon(&mut self) {
        self.large = None;
        if let Some((small, _held)) = self.small.take() {
            self.pool.release_small(small);
        }
    }

    /// Returns the length of the next frame, if its prefix has arrived.
    fn announced(&self) -> Result<Option<usize>, FrameError> {
        let Some(first) = self.first_bytes() else { return Ok(None) };
        let size = i32::from_be_bytes(first);
        let len = usize::try_from(size).map_err(|_| FrameError::Negative(size))?;
        if len > self.frame_bytes_max {
            return Err(FrameError::TooLarge { size: len, max: self.frame_bytes_max });
        }
        Ok(Some(len))
    }
}

/// Ensures that `buffer` has `capacity` bytes. If slices of it are still in use, its contents move to another buffer.
fn ensure_capacity(buffer: &mut BytesMut, capacity: usize, pool: &BufferPool) {
    if buffer.capacity() >= capacity || buffer.try_reclaim(capacity - buffer.len()) {
        return;
    }
    let mut fresh = pool.take_small();
    fresh.extend_from_slice(buffer);
    pool.release_small(std::mem::replace(buffer, fresh));
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;
    use tokio::net::TcpStream;

    async fn pair() -> (TcpStream, TcpStream) {
        // These tests hold more connections than the default limit of macOS allows.
        node_common::rlimit::raise_open_files();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap());
        let (client, server) = tokio::join!(client, listener.accept());
        (client.unwrap(), server.unwrap().0)
    }

    fn input(frame_bytes_max: usize) -> Input {
        Input::new(Arc::default(), MemoryBudget::new(32 << 20), frame_bytes_max)
    }

    async fn receive(input: &mut Input, stream: &mut TcpStream) -> Result<Bytes, FrameError> {
        loop {
            if let Some(frame) = input.next_frame()? {
                return Ok(frame);
            }
            input.prepare().await?;
            assert_ne!(input.read(stream).await.unwrap(), 0, "closed");
        }
    }

    #[tokio::test]
    async fn reads_frames_of_all_sizes() {
        let (mut client, mut server) = pair().await;
        let sizes = [0, 1, 5, 70_000, 79_000, 81_919, 81_920, 200_000, 3, 3_000_000, 9, 100_000];
        let frames: Vec<Vec<u8>> = (0_u8..)
            .zip(sizes)
            .map(|(seed, size)| (0..size).map(|i| seed.wrapping_add((i % 251) as u8)).collect())
            .collect();
        let sent = frames.clone();
        let writer = tokio::spawn(async move {
            for frame in &sent {
                client.write_all(&(frame.len() as u32).to_be_bytes()).await.unwrap();
                client.write_all(frame).await.unwrap();
            }
            client
        });
        let mut input = input(4 << 20);
        // Keep some frames, so that their buffers cannot be reused.
        let mut kept = Vec::new();
        for frame in &frames {
            let received = receive(&mut input, &mut server).await.unwrap();
            assert!(received == frame, "frame of {} bytes", frame.len());
            if kept.len() < 6 {
                kept.push(received);
            }
        }
        for (kept, frame) in kept.iter().zip(&frames) {
            assert!(kept == frame);
        }
        writer.await.unwrap();
        input.release();
        assert!(input.small.is_none());
        drop(kept);
        assert_eq!(input.budget.used_bytes(), 0);
    }

    #[tokio::test]
    async fn frames_as_large_as_the_whole_budget_get_through() {
        let budget = MemoryBudget::new(16 << 20);
        let frame_bytes = (16 << 20) + 1;
        let receive_one = async || {
            let (mut client, mut server) = pair().await;
            let writer = tokio::spawn(async move {
                client.write_all(&(frame_bytes as u32).to_be_bytes()).await.unwrap();
                client.write_all(&vec![7; frame_bytes]).await.unwrap();
                client.write_all(&[0, 0, 0, 1, 9]).await.unwrap();
                client
            });
            let mut input = Input::new(Arc::default(), budget.clone(), 32 << 20);
            assert_eq!(receive(&mut input, &mut server).await.unwrap().len(), frame_bytes);
            assert_eq!(receive(&mut input, &mut server).await.unwrap(), [9][..]);
            writer.await.unwrap();
        };
        // Both frames need the whole budget at the same time, and each holds a part of it.
        let both = async { tokio::join!(receive_one(), receive_one()) };
        tokio::time::timeout(std::time::Duration::from_secs(60), both).await.unwrap();
        assert_eq!(budget.used_bytes(), 0);
    }

    /// Returns a connection whose client has sent only `bytes`.
    async fn send_partial(budget: &MemoryBudget, bytes: &[u8]) -> (TcpStream, Input) {
        let (mut client, mut server) = pair().await;
        client.write_all(bytes).await.unwrap();
        let mut input = Input::new(Arc::default(), budget.clone(), 100 << 20);
        let mut left = bytes.len();
        while left > 0 {
            server.readable().await.unwrap();
            assert!(input.try_prepare().unwrap(), "no memory is left");
            left -= input.read(&mut server).await.unwrap();
        }
        input.release();
        (client, input)
    }

    #[tokio::test]
    async fn partial_frames_leave_memory_for_others() {
        let budget = MemoryBudget::new(16 << 20);
        let mut announced = (100_u32 << 20).to_be_bytes().to_vec();
        announced.resize(90_000, 0);
        let mut held = Vec::new();
        for _ in 0..30 {
            held.push(send_partial(&budget, &announced).await);
        }
        for _ in 0..300 {
            held.push(send_partial(&budget, &[0, 0, 1]).await);
        }
        assert!(budget.try_buffer().is_some());
        drop(held);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[tokio::test]
    async fn authentication_releases_unauthenticated_budget() {
        let unauth = MemoryBudget::new(16 << 20);
        let budget = MemoryBudget::new(16 << 20);
        let (mut client, mut input) = send_partial(&unauth, &[0, 0, 0]).await;
        assert_ne!(unauth.used_bytes(), 0);
        input.set_limits(budget.clone(), 1 << 20);
        assert_eq!(unauth.used_bytes(), 0);
        assert!(input.try_prepare().unwrap());
        assert_ne!(budget.used_bytes(), 0);
        client.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn rejects_invalid_lengths_before_allocating() {
        for (length, error) in [
            (-1, FrameError::Negative(-1)),
            (i32::MIN, FrameError::Negative(i32::MIN)),
            (1001, FrameError::TooLarge { size: 1001, max: 1000 }),
            (i32::MAX, FrameError::TooLarge { size: i32::MAX as usize, max: 1000 }),
        ] {
            let (mut client, mut server) = pair().await;
            client.write_all(&length.to_be_bytes()).await.unwrap();
            let mut input = input(1000);
            assert_eq!(receive(&mut input, &mut server).await.unwrap_err(), error);
        }
    }
}
