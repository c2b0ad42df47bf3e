//! Hand-encoded frames. Requests are built as bytes, and responses are read field by field.

use std::io::{Read, Write};
use std::ops::Range;

use crate::load::stream::Stream;

/// Size of the send buffer. Larger frames are written directly.
const SEND_BUFFER_BYTES: usize = 16 * 1024;

/// Initial size of the receive buffer. It grows to the size of the largest response.
const RECEIVE_BUFFER_BYTES: usize = 4096;

/// Writes the protocol's primitive types.
#[derive(Debug, Default)]
pub struct FrameWriter(pub Vec<u8>);

impl FrameWriter {
    /// Starts a frame with a length placeholder and a version 1 request header with correlation ID 0.
    #[must_use]
    pub fn request(api_key: i16, version: i16) -> Self {
        Self::request_by("load", api_key, version)
    }

    /// Like [`FrameWriter::request`], with this client ID.
    #[must_use]
    pub fn request_by(client_id: &str, api_key: i16, version: i16) -> Self {
        let mut out = Self(vec![0; 4]);
        out.i16(api_key);
        out.i16(version);
        out.i32(0);
        out.string(client_id);
        out
    }

    pub fn i8(&mut self, value: i8) {
        self.0.extend(value.to_be_bytes());
    }

    pub fn i16(&mut self, value: i16) {
        self.0.extend(value.to_be_bytes());
    }

    pub fn i32(&mut self, value: i32) {
        self.0.extend(value.to_be_bytes());
    }

    pub fn i64(&mut self, value: i64) {
        self.0.extend(value.to_be_bytes());
    }

    /// Writes an array length or another small number.
    pub fn count(&mut self, value: usize) {
        self.i32(i32::try_from(value).expect("a small number"));
    }

    pub fn string(&mut self, value: &str) {
        self.i16(i16::try_from(value.len()).expect("a short string"));
        self.0.extend(value.as_bytes());
    }

    pub fn bytes(&mut self, value: &[u8]) {
        self.i32(i32::try_from(value.len()).expect("a small blob"));
        self.0.extend(value);
    }

    /// Fills in the length and returns the frame.
    #[must_use]
    pub fn frame(mut self) -> Vec<u8> {
        let length = i32::try_from(self.0.len() - 4).expect("a small frame");
        self.0[..4].copy_from_slice(&length.to_be_bytes());
        self.0
    }
}

/// A connection that reads responses into one reused buffer. Like pipelining clients, it batches its requests until all
/// available responses are consumed. Otherwise the client's system calls would dominate the load.
#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    to_send: Vec<u8>,
    received: Vec<u8>,
    /// The part of `received` that has been read from the socket but not returned yet.
    unread: Range<usize>,
}

impl Connection {
    /// Connects to `host:port` or `ssl://host:port`.
    ///
    /// # Panics
    /// If the connection fails.
    #[must_use]
    pub fn open(bootstrap: &str) -> Self {
        Self {
            stream: Stream::open(bootstrap),
            to_send: Vec::new(),
            received: vec![0; RECEIVE_BUFFER_BYTES],
            unread: 0..0,
        }
    }

    /// Queues a frame. It is sent no later than the next wait for a response.
    pub fn send(&mut self, frame: &[u8]) {
        if self.to_send.len() + frame.len() > SEND_BUFFER_BYTES {
            self.flush();
        }
        if frame.len() >= SEND_BUFFER_BYTES {
            self.stream.write_all(frame).expect("the broker reads");
        } else {
            self.to_send.extend(frame);
        }
    }

    fn flush(&mut self) {
        if !self.to_send.is_empty() {
            self.stream.write_all(&self.to_send).expect("the broker reads");
            self.to_send.clear();
        }
    }

    /// Reads one response and returns the bytes after the correlation ID.
    pub fn receive(&mut self) -> FrameReader<'_> {
        let length = usize::try_from(FrameReader(self.read(4)).i32()).expect("a length");
        FrameReader(&self.read(length)[4..])
    }

    /// Returns the next `count` bytes of the stream, without copying them.
    fn read(&mut self, count: usize) -> &[u8] {
        if self.unread.len() < count {
            self.flush();
            self.received.copy_within(self.unread.clone(), 0);
            self.unread = 0..self.unread.len();
            if self.received.len() < count {
                self.received.resize(count, 0);
            }
        }
        while self.unread.len() < count {
            // A length is read with little of its response, so that the copy above stays small.
            let end = count.max(RECEIVE_BUFFER_BYTES);
            let read = self.stream.read(&mut self.received[self.unread.end..end]);
            let read = read.expect("failed to read a response");
            assert!(read > 0, "the broker closed the connection");
            self.unread.end += read;
        }
        self.unread.start += count;
        &self.received[self.unread.start - count..self.unread.start]
    }

    /// Sends a frame and reads its response.
    pub fn call(&mut self, frame: &[u8]) -> FrameReader<'_> {
        self.send(frame);
        self.receive()
    }
}

/// Reads the protocol's primitive types.
#[derive(Debug)]
pub struct FrameReader<'a>(pub &'a [u8]);

impl<'a> FrameReader<'a> {
    pub fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count);
        self.0 = rest;
        taken
    }

    pub fn i16(&mut self) -> i16 {
        i16::from_be_bytes(self.take(2).try_into().expect("two bytes"))
    }

    pub fn i32(&mut self) -> i32 {
        i32::from_be_bytes(self.take(4).try_into().expect("four bytes"))
    }

    pub fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.take(8).try_into().expect("eight bytes"))
    }

    pub fn bytes(&mut self) -> &'a [u8] {
        let length = usize::try_from(self.i32()).unwrap_or(0);
        self.take(length)
    }

    pub fn string(&mut self) -> &'a [u8] {
        let length = usize::try_from(self.i16()).unwrap_or(0);
        self.take(length)
    }
}
